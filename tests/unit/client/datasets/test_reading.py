"""A table as people save it is read like the clean one, or refused with its line."""

import csv
import datetime as dt
import io
import zipfile

import numpy as np
import openpyxl
import pyarrow as pa
import pyarrow.parquet
import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedjob_client.errors import DataError
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import MAX_KEY, Kind
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import read_table, table_of

CLEAN = "age,blood sugar,ward,ill\n61,5.25,Süd,yes\n,-0.5,none,no\n47,1.125,Süd,no\n33,7,,yes\n"
GERMAN = CLEAN.replace(",", ";").replace(".", ",")
NAMES = ["age", "blood sugar", "ward", "ill"]
ROWS = [[61, 5.25, "Süd", True], [None, -0.5, "none", False], [47, 1.125, "Süd", False], [33, 7, None, True]]
CONTENT = {
    "age": [61, None, 47, 33],
    "blood sugar": [5.25, -0.5, 1.125, 7],
    "ward": ["süd", "none", "süd", None],
    "ill": [1, 0, 0, 1],
}


def read(content, wanted=None, **settings):
    raw = content.encode() if isinstance(content, str) else content
    return read_table(raw, FileFormat(**settings), wanted or Wanted(), name="north")


def values(column):
    if column.kind is Kind.CATEGORY:
        return [column.levels[at] if at >= 0 else None for at in column.values]
    return [None if np.isnan(value) else value for value in column.values]


def content_of(table):
    return {key: values(column) for key, column in table.columns.items()}


def column(cells, name="x", wanted=None, **settings):
    text = io.StringIO()
    csv.writer(text).writerows([[name, "other"], *([cell, 1] for cell in cells)])
    return next(iter(read(text.getvalue(), wanted, **settings).columns.values()))


def workbook(*sheets, stray=None):
    book, file = openpyxl.Workbook(), io.BytesIO()
    for number, rows in enumerate(sheets):
        sheet = book.create_sheet(f"year {number}")
        for row in rows:
            sheet.append(row)
        if stray:
            sheet[stray] = 1
    book.save(file)
    return file.getvalue()


def parquet(columns):
    file = io.BytesIO()
    pyarrow.parquet.write_table(pa.table(columns), file)
    return file.getvalue()


SAVED = {
    "clean": CLEAN,
    "tabs": CLEAN.replace(",", "\t"),
    "bars": CLEAN.replace(",", "|"),
    "decimal commas": GERMAN,
    "hint for Excel": "sep=;\r\n" + GERMAN,
    "blanks": CLEAN.replace(" ", "  ").replace(",", " , "),
    "quotes after blanks": CLEAN.replace("Süd", ' "Süd"'),
    "capitals": CLEAN.upper(),
    "decomposed": CLEAN.replace("ü", "u\u0308", 1),
    "carriage returns": CLEAN.replace("\n", "\r"),
    "title": "Ward list, May\n\nExported:,2020-05-01\n" + CLEAN,
    "padded title": "Ward list, May;;;\nYear;2020;;\n;;;\n" + GERMAN,
    "comments": "# one, two, three, four, five\n" + CLEAN,
    "empty rows": CLEAN.replace("\n47", "\n,,,\n\n  \n47") + ",,,\n",
    "margins": "".join(f",{line},,\n" for line in CLEAN.splitlines()),
    "separator after rows": CLEAN.replace("yes", "yes,").replace("no\n", "no,\n"),
    "separator after names": CLEAN.replace("ill", "ill,"),
    "gaps": CLEAN.replace("\n,", "\nN/A,").replace(",,", ",?,"),
    "letters": CLEAN.replace("yes", "Y").replace("no\n", "n\n"),
    "mixed answers": CLEAN.replace("yes", "1.0", 1).replace("no\n", "FALSCH\n"),
    **{name: CLEAN.encode(name) for name in ("utf-8-sig", "utf-16", "utf-32")},
    "workbook": workbook([["Ward list"], [], *([None, *row] for row in [NAMES, *ROWS])]),
    "workbook with typed text": workbook([NAMES, ["61", "5,25", "Süd", "ja"], [], *ROWS[1:]]),
    "parquet": parquet(dict(zip(NAMES, zip(*ROWS, strict=True), strict=True))),
}


@pytest.mark.parametrize("name", SAVED)
def test_a_saved_file_has_the_content_of_the_clean_one(name):
    assert content_of(read(SAVED[name])) == CONTENT


@pytest.mark.parametrize("encoding", ["cp1252", "cp1250", "utf-16-le", "utf-16-be"])
def test_a_file_is_read_in_the_named_encoding(encoding):
    assert content_of(read(CLEAN.encode(encoding), encoding=encoding)) == CONTENT


def test_a_long_file_is_read_like_a_short_one():
    names, rows = GERMAN.split("\n", 1)
    long = f"{names}\n{rows * 20_000}"
    assert content_of(read(long)) == {key: cells * 20_000 for key, cells in CONTENT.items()}
    with pytest.raises(DataError, match="line 80002: 'old' in column age"):
        read(long + "old;high;none;no")


def test_objects_have_the_content_of_a_file():
    rows = [{name.title(): cell for name, cell in zip(NAMES, row, strict=True) if cell is not None} for row in ROWS]
    assert content_of(table_of(rows, FileFormat(), Wanted())) == CONTENT
    with pytest.raises(DataError, match="inputs: line 2 has several values in column 'a'"):
        table_of([{"a": 1}, {"a": [1]}], FileFormat(), Wanted())


def test_each_guess_is_noted_once_unless_it_is_overridden():
    content = "Ward list\n" + GERMAN.replace("\n;", "\n?;").replace(";;", ";?;")
    settings = {"delimiter": ";", "header": 2, "missingValues": ["?"], "decimal": ","}
    assert [note.split("data.parameters.")[1][:-1] for note in read(content).notes] == list(settings)
    assert read(content, **settings).notes == read(CLEAN).notes == ()
    assert content_of(read(content, **settings)) == CONTENT


@pytest.mark.parametrize(
    ("content", "keys", "rows"),
    [
        ("1,?,0\n2,5,1\n3,6,0\n", "0 1 2", 3),
        ("1,red,0\n2,blue,1\n3,green,0\n", "0 1 2", 3),
        ("1,,0\n2,,1\n", "0 1 2", 2),
        ("1,5;2,5;0\n2,5;3,5;1\n", "0 1 2", 2),
        ("  1.5   2 0\n 12.5  13 1\n", "0 1 2", 2),
        ("a,x\nb,x\na,y\n", "0 1", 3),
        ("colour,size\nred,big\n", "colour size", 1),
        ("colour,size\nred,big\nblue,small\n", "colour size", 2),
        ("2019,2020,ill\n1,2,0\n", "2019 2020 ill", 1),
        ("0,1,2,3,4\n5,6,7,8,1\n", "0 1 2 3 4", 1),
        ("0,1,2\n5,6,1\n", "0 1 2", 2),
        ("0-9,10-19,20+\n5,6,1\n", "0-9 10-19 20+", 1),
        ("Na,K\n140,4\n", "na k", 1),
        (",a\n0,5\n1,7\n", "unnamed: 0 a", 2),
        ("blood sugar\n5\n6\n", "blood sugar", 2),
        ("a, in kg;b, in m\n1,5;2,5\n3,5;4,5\n", "a, in kg b, in m", 2),
        ("a,tags\n1,x;y\n2,y;z\n", "a tags", 2),
    ],
)
def test_names_are_told_from_values(content, keys, rows):
    table = read(content)
    assert (" ".join(table.keys), table.rows) == (keys, rows)


def test_given_names_serve_files_without_a_header():
    assert content_of(read(CLEAN.split("\n", 1)[1], columns=NAMES)) == CONTENT
    assert content_of(read(CLEAN, columns=NAMES[::-1])) == CONTENT
    assert read(CLEAN, columns=list("abcd"), header=1).keys == tuple("abcd")


@pytest.mark.parametrize(
    ("cells", "settings", "expected"),
    [
        (["+1.5", ".5", "5.", "1E3", "\u22122"], {}, [1.5, 0.5, 5, 1000, -2]),
        (["1,234.5", "1,234"], {}, [1234.5, 1234]),
        (["1.234,5", "1.234"], {}, [1234.5, 1234]),
        (["1 234,5", "1'234"], {}, [1234.5, 1234]),
        (["1,234", "0,125"], {}, [1.234, 0.125]),
        (["1,234", "5"], {"decimal": ","}, [1.234, 5]),
        (["1,234", "5"], {"decimal": "."}, [1234, 5]),
        (["1.234", "5"], {"decimal": ","}, [1234, 5]),
        (["1.234", "5"], {}, [1.234, 5]),
        (["12.3%", "7 %"], {}, [0.123, 0.07]),
        (["$1,200.50", "-$3"], {}, [1200.5, -3]),
        (["7", "unknown", "None"], {}, [7, None, None]),
        (["7", "-99.0", "UNGÜLTIG"], {"missingValues": [-99, "ungültig"]}, [7, None, None]),
        (["EU", "NA"], {"missingValues": []}, ["eu", "na"]),
        (["yes", "no", "unknown"], {}, ["1", "0", "unknown"]),
        (["+", "-"], {}, ["+", "-"]),
        (["T", "f"], {}, [1, 0]),
        (["F", "F"], {}, ["f", "f"]),
        (["y", "n", "g"], {}, ["y", "n", "g"]),
    ],
)
def test_cells_are_read_as_they_are_meant(cells, settings, expected):
    assert values(column(cells, **settings)) == expected


def test_wanted_kinds_override_the_guess():
    codes = column(["10", "2,0", "2", "2", "?"], wanted=Wanted(categorical=frozenset("x")))
    assert (codes.levels, codes.spellings, list(codes.values)) == (("2", "10"), ("2", "10"), [1, 0, 0, 0, -1])
    assert values(column([7, 8], "id", Wanted(numeric=frozenset({"id"})))) == [7, 8]
    assert values(column(["F"], wanted=Wanted(numeric=frozenset("x")))) == [0]
    table = read("a,a,b\n1,x,2\n", Wanted(ignored=frozenset("a")))
    assert (table.keys, list(table.columns)) == (("a", "a", "b"), ["b"])


@pytest.mark.parametrize(
    ("name", "cell", "kind"),
    [
        ("age", lambda row: 30 + row, Kind.NUMBER),
        ("amount paid", lambda row: 100_000 + row**3, Kind.NUMBER),
        ("cell number", lambda row: row**2, Kind.NUMBER),
        ("NO", lambda row: row / 4, Kind.NUMBER),
        ("PatientID", lambda row: 1000 + row**2, Kind.IDENTIFIER),
        ("Nr.", lambda row: row, Kind.IDENTIFIER),
        ("", lambda row: row, Kind.IDENTIFIER),
        ("x", lambda row: f"K-{row}", Kind.IDENTIFIER),
        ("diagnosis", lambda row: f"K{row % 20}", Kind.CATEGORY),
        ("ward_id", lambda row: "ABC"[row % 3], Kind.CATEGORY),
        ("term", lambda row: f"{12 + row % 3} months", Kind.CATEGORY),
        ("x", lambda row: f"{1 + row % 3}.5.2020", Kind.DATE),
        ("x", lambda row: f"2020-05-01T10:{row:02}:00Z", Kind.DATE),
        ("visit_date", lambda row: 20200501 + row, Kind.DATE),
        ("x", lambda row: f"came back after {row} days", Kind.TEXT),
        ("Remarks", lambda row: "" if row else "moved", Kind.TEXT),
        ("x", lambda row: "?", Kind.EMPTY),
    ],
)
def test_kinds_are_judged_in_thirty_rows(name, cell, kind):
    assert column(map(cell, range(30)), name).kind is kind


def test_typed_cells_keep_their_meaning():
    day = dt.date(2020, 5, 1)
    stored = parquet({"x": [day], "z": pa.array([0.1], pa.float32())})
    for table in (read(stored), read(workbook([["a"]], [["x", "z"], [day, 0.1]]), sheet="Year 1")):
        assert (table.columns["x"].kind, values(table.columns["z"])) == (Kind.DATE, [0.1])


REFUSED = {
    "line 3 has 3 cells, but the header has 2: it goes on after column 'b'": "a,b\n1,2\n1,2,5\n3,4\n",
    "line 2 has 4 cells, but the header has 3": "a,b,c\n1,2,5,0\n1,2,5,1\n",
    "line 2 has 2 cells, but the header has 1": "a\n1,5\n2,5\n",
    "line 3 has 2 cells, .* before column 'c'": "a,b,c\n1,2,3\n1,2\n1,2,3\n",
    "line 3: '5' in column Unnamed: 2 .* a cell too many": "a,b,\n1,2,\n1,2,5\n",
    "line 3: '1,234' in column a may have decimals or thousands; set data.parameters.decimal": "a;b\n5;1\n1,234;0\n",
    "line 2: '1,234' in column a may have": 'a,b\n"1,234",0.5\n2.5,0.5\n',
    "line 2: '1.234' in column a may have": "a;b\n1.234;0,5\n",
    "line 4: '3,5' in column a lacks the decimal mark '.'": "a;b\n1.5;0\n2.5;0\n3,5;1\n",
    "line 7: '<5' in column a is not a number; .*missingValues": 'a,b\n7,"two\nlines"\n\n,\n8,x\n<5,x\n',
    "line 2: '0 kg' in column a is not a number": "a,b\n" + "".join(f"{row} kg,1\n" for row in range(30)),
    "line 3: 'inf' in column a is not finite": "a,b\n1,2\ninf,3\n",
    "line 2: 'mass' in column a is not a number; .*subheader": "a,b\nmass,size\n1,2\n3,4\n",
    "line 4: 'Total' in column id .* totals": "id,b\nK1,2\nK2,3\nTotal,5\n",
    "line 302 opens a quote": "a,b\n" + "1,x\n" * 300 + '2,"x\n3,y\n',
    "the header in line 1 has the name 'AGE' twice, in columns 1 and 3": "age,b,AGE \n1,2,3\n",
    "line 2 is not in UTF-8; .* `encoding: cp1252`": "a,b\n1,Plzeň\n".encode("cp1250"),
    "is not a table .* set data.parameters.encoding to utf-16-le": "a,b\n1,2\n".encode("utf-16-le"),
    "is not a table .* control character in line 3": "a,b\n1,x\n2,y\0\n",
    "line 3 is not in UTF-8": "a,b\n1,ü\n".encode() + "2,ü\n".encode("cp1252"),
    "line 302: .* more than 131,072 bytes|line 302 has a cell": "a,b\n" + "1,x\n" * 300 + "1," + "x" * 200_000,
    "column a has 1,001 different values": "a,b\n" + "".join(f"k{row % 1001},1\n" for row in range(4000)),
    "has 2,001 columns": ",".join("1" * 2001),
    "line 1: 'high' in column 2 is not a number": "63,145,high,1\n41,130,5,0\n52,120,6,0\n",
    "has no example": "a,b\n",
    "is empty": " \n",
    "is not a table": b"\x1f\x8b\x08\x00\x00",
    "has several filled sheets; set data.parameters.sheet": workbook([NAMES, *ROWS], [NAMES, *ROWS]),
    "line 7: 'old' in column age": workbook([[], NAMES, *ROWS, ["old"]]),
    "line 1000: '1.0' .* is beyond the header": workbook([NAMES, *ROWS], stray="XFD1000"),
    "has 9,000,000 cells in a sheet": workbook([[1] * 3000, *[[1]] * 2999]),
    "cannot be read as a workbook": workbook([NAMES])[:500],
    "cannot be read as parquet": parquet({"a": [1]})[:-10],
    "column 'a' has neither numbers nor texts": parquet({"a": [[1, 2]]}),
    "has 100,000,000 bytes unpacked": parquet({"a": pa.DictionaryArray.from_arrays([0] * 1000, ["x" * 100_000])}),
}


@pytest.mark.parametrize("message", REFUSED)
def test_what_is_ambiguous_or_too_large_is_refused(message):
    with pytest.raises(DataError, match=f"^north: ({message})"):
        read(REFUSED[message])


def test_a_workbook_is_measured_before_it_is_unpacked():
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        archive.writestr("xl/workbook.xml", bytes(70_000_000))
    with pytest.raises(DataError, match="has 70,000,000 bytes unpacked"):
        read(file.getvalue())


@given(st.lists(st.sampled_from([*',,;\t\n\n\r" 10.-e%?aü\0\x1c\u200b\ufeff', "yes", "1,234", "inf"]), max_size=30))
def test_any_text_is_read_or_refused_in_one_line(parts):
    try:
        table, message = read("".join(parts)), ""
    except DataError as error:
        table, message = None, str(error)
    assert "\n" not in message
    assert table is None or table.line_of(table.rows - 1) >= table.rows > 0


@given(st.text() | st.text(min_size=1).map(lambda text: text * 300) | st.floats() | st.integers() | st.booleans())
def test_keys_are_short_printable_and_idempotent(cell):
    for key_of in (name_key, value_key):
        key = key_of(cell)
        assert key == key_of(key)
        assert key.isprintable()
        assert len(key) <= MAX_KEY


def test_keys_unite_spellings():
    assert name_key(True) == name_key("Y")  # label: y
    assert {value_key(cell) for cell in (1, 1.0, "1.0", " 01", True, "Oui", "JA")} == {"1"}
    assert [name_key(cell) for cell in (1.0, "1.10", False, " Body\u00a0 MASS")] == ["1", "1.10", "no", "body mass"]
