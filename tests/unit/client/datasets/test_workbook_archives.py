"""Workbooks whose archive is not laid out as Excel's is."""

import datetime as dt
import io
import zipfile

import pytest

from fedjob_client.errors import DataError
from fedjob_workloads._tables.reading.options import Wanted
from tests.unit.client.datasets.test_reading import read, values, workbook

ROWS = [["kg", "ward", "seen"], [70.5, "east", dt.date(1970, 1, 11)], [81, "west", dt.date(1970, 1, 3)]]


def renamed(content, replacements):
    """Replace texts in the names of the parts, and in the links to them."""

    def replaced(text):
        for old, new in replacements.items():
            text = text.replace(old, new)
        return text

    file = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(content)) as archive, zipfile.ZipFile(file, "w") as packed:
        for name in archive.namelist():
            part = archive.read(name)
            packed.writestr(replaced(name), replaced(part.decode()) if name.endswith(".rels") else part)
    return file.getvalue()


def with_other_times(content):
    """Change the time in each part's own header, but not in the archive's directory."""
    changed = bytearray(content)
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        for part in archive.infolist():
            changed[part.header_offset + 10] ^= 1
    return bytes(changed)


@pytest.mark.parametrize("has_other_times", [False, True])
@pytest.mark.parametrize(
    "replacements",
    [
        {},
        {"xl/": "", "worksheets/": ""},
        {"xl/": "Export/Book/", "workbook.xml": "main.xml", "styles.xml": "s.xml", "sharedStrings.xml": "t.xml"},
        {"xl/": "xl\\"},
    ],
)
def test_numbers_words_and_dates_are_read(replacements, has_other_times):
    content = renamed(workbook(ROWS), replacements)
    if has_other_times:
        content = with_other_times(content)
    kg, ward, seen = read(content, Wanted(dates=frozenset({"seen"}))).columns.values()
    assert (values(kg), values(ward), [*seen.days]) == ([70.5, 81], ["east", "west"], [10, 2])


@pytest.mark.parametrize("replacements", [{}, {"xl/": ""}])
def test_a_damaged_cell_is_refused(replacements):
    content = with_other_times(renamed(workbook(ROWS), replacements))
    with pytest.raises(DataError, match="cannot be read as a workbook"):
        read(content.replace(b"70.5", b"90.5"))


def test_formulas_without_results_are_found_in_moved_sheets():
    with pytest.raises(DataError, match="formula without a saved result"):
        read(renamed(workbook([*ROWS, ["=1+1", "east", None]]), {"xl/": ""}))


def test_a_document_without_sheets_is_no_table():
    with pytest.raises(DataError, match="not in a zip archive"):
        read(renamed(workbook(ROWS), {"xl/": "word/", 'relationships/worksheet"': 'relationships/footer"'}))
