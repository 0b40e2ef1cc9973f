"""What a file says besides its values: labels, merged cells, units, totals. Each is read rightly, or named."""

import datetime as dt
import gzip
import io
import lzma
import re
import tracemalloc
import zipfile
from pathlib import Path

import numpy as np
import openpyxl
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pyreadstat
import pytest

from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import read_table
from tests.unit.client.datasets.test_reading import CLEAN, CONTENT, content_of, parquet, read, values, workbook

LABELS = {"sex": {1: "male", 2: "female"}, "smokes": {1: "No", 2: "Yes"}, "age": {999: "not asked"}}
CODES = {"sex": [1, 2, 2], "smokes": [1, 2, 1], "age": [50, 999, 70]}
HEAD = ["name", "age", "weight"]
BODY = [[f"P{row}", 30 + row * 7 % 41, 60.5 + row * 5 % 23] for row in range(31)]
NUMBERS = np.array([row[1:] for row in BODY])
MEANS, SDS, SUMS = (each.tolist() for each in (NUMBERS.mean(0), NUMBERS.std(0, ddof=1), NUMBERS.sum(0)))


def written(folder, form, columns, **options):
    getattr(pyreadstat, f"write_{form}")(pd.DataFrame(columns), folder / "table", **options)
    return (folder / "table").read_bytes()


def edited(rows, change):
    book, file = openpyxl.load_workbook(io.BytesIO(workbook(rows))), io.BytesIO()
    change(book["year 0"])
    book.save(file)
    return file.getvalue()


def as_csv(rows):
    return "\n".join(",".join("" if cell is None else str(cell) for cell in row) for row in rows)


@pytest.mark.parametrize("form", ["sav", "por", "dta", "xport", "sas7bdat"])
def test_a_statisticians_file_has_its_values_titles_and_dates(tmp_path, form):
    columns = {"KG": [70.5, None], "WARD": ["a", "b"], "SEEN": [dt.date(1970, 1, 11), dt.date(1969, 12, 31)]}
    content = written(tmp_path, form, columns, column_labels={"KG": "Body weight"})
    kg, ward, seen = read(content, Wanted(dates=frozenset({"seen"}))).columns.values()
    assert (values(kg), kg.title, values(ward), [*seen.days]) == ([70.5, None], "Body weight", ["a", "b"], [10, -1])
    with pytest.raises(DataError, match="cannot be read as a file of S"):
        read(content[:250])


@pytest.mark.parametrize("form", ["sav", "dta"])
def test_labels_match_a_csv_of_words_or_of_codes(tmp_path, form):
    content = written(tmp_path, form, CODES, variable_value_labels=LABELS)
    words = read("sex,smokes,age\nmale,no,50\nfemale,yes,999\nfemale,no,70\n")
    assert content_of(read(content)) == content_of(words)
    assert "column 'age' has labels for only some values" in read(content).notes[0]
    assert content_of(read(content, recode={name: {"codes": True} for name in CODES})) == CODES
    assert content_of(read(content, Wanted(numeric=frozenset(CODES)))) == CODES | {"smokes": [0, 1, 0]}
    rules = {
        "sex": {"values": {1: "m", "female": "w"}},
        "smokes": {"missing": [True]},
        "age": {"missing": ["not asked"]},
    }
    assert [*content_of(read(content, recode=rules)).values()] == [["m", "w", "w"], [0, None, 0], [50, None, 70]]


def test_labelled_answers_are_1_and_0_also_beside_another_label(tmp_path):
    labels = {"x": {1: "Yes", 2: "No", 9: "Unknown"}}
    content = written(tmp_path, "sav", {"x": [1, 2, 9]}, variable_value_labels=labels)
    assert content_of(read(content, Wanted(numeric=frozenset("x")))) == {"x": [1, 0, None]}


def test_declared_missing_codes_are_gaps(tmp_path):
    missing = {"a": [-1, {"lo": 90, "hi": 99}], "b": ["zz"]}
    content = written(tmp_path, "sav", {"a": [5, -1, 95], "b": ["zz", "u", "v"]}, missing_ranges=missing, compress=True)
    assert content_of(read(content)) == {"a": [5, None, None], "b": [None, "u", "v"]}


def test_labelled_names_are_not_released_as_codes(tmp_path):
    content = written(
        tmp_path, "dta", {"x": range(20)}, variable_value_labels={"x": {at: f"K{at}" for at in range(20)}}
    )
    with pytest.raises(RefusedError, match="has identifiers"):
        read(content, Wanted(numeric=frozenset("x"), released=frozenset()))


def test_a_missing_or_damaged_catalogue_is_named(tmp_path):
    path = tmp_path / "north.sas7bdat"
    path.write_bytes(written(tmp_path, "sas7bdat", CODES, variable_format={"sex": "SEXF"}))
    (note,) = read_table(path, FileFormat(), Wanted()).notes
    assert "column 'sex' has a format that is in no catalogue" in note
    (tmp_path / "formats.sas7bcat").write_text("cut")
    with pytest.raises(DataError, match=r"catalogue formats\.sas7bcat cannot be read"):
        read_table(path, FileFormat(), Wanted())


def test_an_npy_file_is_not_taken_for_damaged_text():
    file = io.BytesIO()
    np.save(file, np.zeros((3, 2)))
    with pytest.raises(DataError, match="is an npy file; save the array as npz"):
        read(file.getvalue())


def test_packed_files_are_read_within_a_limit():
    assert content_of(read(gzip.compress(CLEAN.encode()))) == CONTENT
    with pytest.raises(DataError, match="bytes or more unpacked"):
        read(gzip.compress(bytes(1 << 20)) * 65)
    for pack in (gzip.compress, lzma.compress):
        with pytest.raises(DataError, match=r"rda or rds.*write\.csv"):
            read(pack(b"RDX3\nX\n"))


@pytest.mark.parametrize("encoding", ["PLAIN", "DELTA_LENGTH_BYTE_ARRAY", "DELTA_BYTE_ARRAY"])
def test_parquet_is_read_in_each_encoding(encoding):
    columns, file = {"a": ["u", None], "b": [3, 4], "c": [0.5, 1.5]}, io.BytesIO()
    encodings = {"a": encoding, "b": "DELTA_BINARY_PACKED", "c": "BYTE_STREAM_SPLIT"}
    table = pa.table(columns | {"__null_dask_index__": [0, 1]})
    pq.write_table(table, file, use_dictionary=False, column_encoding=encodings)
    assert content_of(read(file.getvalue())) == columns


def test_a_folder_of_parquet_files_is_one_table(tmp_path):
    pq.write_to_dataset(pa.table({"x": [1, 2, 3], "arm": [None, "a/b", "c"]}), tmp_path, partition_cols=["arm"])
    (tmp_path / "_SUCCESS").write_text("{}")
    assert content_of(read_table(tmp_path, FileFormat(), Wanted())) == {"x": [1, 2, 3], "arm": [None, "a/b", "c"]}
    for name, content, message in (
        ("other.parquet", parquet({"x": [4]}), "only one of .* has the column 'arm'"),
        ("more.csv", b"x\n4\n", "more.csv is not parquet"),
        ("_delta_log", b"", "deleted rows"),
    ):
        (tmp_path / name).write_bytes(content)
        with pytest.raises(DataError, match=message):
            read_table(tmp_path, FileFormat(), Wanted())


def test_durations_are_days():
    stays = [dt.timedelta(days=3), dt.timedelta(hours=6)]
    files = [parquet({"stay": pa.array(stays, pa.duration(unit))}) for unit in ("s", "ms", "us", "ns")]
    for table in map(read, [*files, workbook([["stay"], *zip(stays)])]):
        assert content_of(table) == {"stay": [3, 0.25]}
        assert "read in days" in table.notes[0]


def test_merged_cells_count_for_their_rows_and_hidden_rows_are_named():
    def change(sheet):
        for cells in ("A1:A2", "A3:A4", "A5:A6", "B5:B6"):
            sheet.merge_cells(cells)
        sheet.row_dimensions[4].hidden = True

    table = read(edited([["arm", "dose"], [None, "mg"], ["u", 1], [None, 2], ["v", 3], [], [None, 4]], change))
    assert content_of(table) == {"arm": ["u", "u", "v", None], "dose": [1, 2, 3, 4]}
    assert all(word in note for word, note in zip(("merged", "hidden", "units"), table.notes, strict=True))


def test_xls_is_read_with_its_merged_cells():
    path = Path(__file__).parents[3] / "data/merged.xls"  # written by xlwt: B2:C4, with B3:B4 merged
    assert content_of(read_table(path, FileFormat(), Wanted())) == {"arm": ["u", "u"], "dose": [1, 2.5]}
    with pytest.raises(DataError, match="for a prediction, save it as plain xlsx"):
        read(path.read_bytes())


def ods(*rows):
    body = "".join(f"<table:table-row {more}>{cells}</table:table-row>" for more, cells in rows)
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest:manifest/>")
        archive.writestr(
            "content.xml", f'<office:body><table:table table:name="all">{body}</table:table></office:body>'
        )
    return file.getvalue()


def test_ods_is_read_with_its_merged_and_repeated_cells():
    cell = '<table:table-cell office:value-type="float" office:value="{}" {}/>'.format
    many = 'table:number-rows-repeated="100000000"'
    first = ("", cell(7, 'table:number-rows-spanned="2"') + cell(1, ""))
    second = ('table:visibility="filter"', "<table:covered-table-cell/>" + cell(2, ""))
    table = read(ods(first, second, (many, "<table:table-cell/>"), ("", cell(3, 'table:number-columns-repeated="2"'))))
    assert (content_of(table), table.line_of(2)) == ({"0": [7, 7, 3], "1": [1, 2, 3]}, 100_000_003)
    assert "hidden" in table.notes[-1]
    with pytest.raises(DataError, match="has 100,000,000 cells"):
        read(ods((many, cell(1, ""))))


def test_formulas_without_results_are_refused_where_they_are_needed():
    bare = workbook([["a", "b"], [1, "=A2-1"], [2, "=A3-1"]])

    def with_results(*results):
        file, left = io.BytesIO(), iter(results)
        with zipfile.ZipFile(io.BytesIO(bare)) as old, zipfile.ZipFile(file, "w") as new:
            for name in old.namelist():
                new.writestr(name, re.sub(rb"<v ?/>|<v></v>", lambda _: b"<v>%d</v>" % next(left), old.read(name)))
        return file.getvalue()

    for content in (bare, with_results(0, 0)):  # as openpyxl and XlsxWriter save them
        with pytest.raises(DataError, match=r"line 2: .* column b is a formula without a saved result"):
            read(content)
        assert content_of(read(content, Wanted(ignored=frozenset("b")))) == {"a": [1, 2]}
    assert content_of(read(with_results(0, 1)))["b"] == [0, 1]


def test_the_empty_range_of_a_sheet_takes_no_memory():
    def change(sheet):
        sheet["XFD1048576"] = " "
        sheet.merge_cells("B4:B5")

    content = edited([[], [], [None, "arm", "dose"], [None, "u", 1], [None, None, 2]], change)
    read(workbook([HEAD, *BODY]))  # imports
    tracemalloc.start()
    try:
        table, peak = read(content), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert (content_of(table), table.line_of(1)) == ({"arm": ["u", "u"], "dose": [1, 2]}, 5)
    assert peak < 5e6


@pytest.mark.parametrize("save", [as_csv, workbook])
@pytest.mark.parametrize(
    "closing",
    [
        [[], ["Mean", *MEANS], ["SD", *SDS]],
        [["Total:", None, SUMS[1]], ["Source: ward book", None, None]],
        [["n", 31, 31], ["Average", *np.round(MEANS, 1).tolist()]],
    ],
)
def test_units_and_confirmed_totals_are_no_examples(save, closing):
    table = read(save([HEAD, [None, "years", "[kg]"], *BODY, *closing]))
    assert content_of(table) == content_of(read(save([HEAD, *BODY])))
    assert (table.columns["weight"].title, table.line_of(0), len(table.notes)) == ("kg", 3, 2)


@pytest.mark.parametrize("closing", [[[None, *SUMS]], [[None, *MEANS], [None, *SDS]], [["Mean", 1, 2], ["SD", 3, 4]]])
def test_likely_totals_are_refused_until_the_footer_is_set(closing):
    content = as_csv([HEAD, *BODY, *closing])
    with pytest.raises(DataError, match=f"line 33: .* totals; .*footer to {len(closing)}"):
        read(content)
    assert (read(content, footer=len(closing)).rows, read(content, footer=0).rows) == (31, 31 + len(closing))


@pytest.mark.parametrize("save", [as_csv, workbook])
def test_subtotals_are_refused_but_not_a_patient_with_such_a_word(save):
    with pytest.raises(DataError, match=r"Ward A total.* marks a row of totals"):
        read(save([HEAD, *BODY[:10], ["Ward A total", *NUMBERS[:10].sum(0).tolist()], *BODY[10:]]))
    assert read(save([HEAD, *BODY[:10], ["subtotal", 50, 70], *BODY[10:]])).rows == len(BODY) + 1


@pytest.mark.parametrize("last", [["Max", *NUMBERS.max(0)], ["SD", 41, 70], ["P31", MEANS[0], 61.5], [None, 999, 999]])
def test_an_odd_last_patient_stays(last):
    table = read(as_csv([HEAD, *BODY, last]))
    assert (table.rows, table.notes, table.columns["age"].kind) == (32, (), Kind.NUMBER)
