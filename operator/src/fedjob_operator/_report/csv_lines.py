"""Turn parts of a report into the lines of its spreadsheet, each of which has one figure.

For example, ``table1, sex, female, north, count, 41`` says that 41 rows at the site north have the value female. The
common sections and those of workloads are built from these functions.
"""

from collections.abc import Iterator, Mapping
from typing import Final, TypeAlias

from fedjob_protocol.wire import Answer

HEADER: Final = ("section", "name", "level", "site", "measure", "value")
Line: TypeAlias = tuple[str, str, str, str, str, str | float]
"""The cells of a line, as in `HEADER`. Those that do not apply are empty; a total has no site."""


def measure_lines(
    measures: Mapping[str, str | float], section: str, name: str, level: str = "", site: str = ""
) -> Iterator[Line]:
    """Yield a line for each measure."""
    for measure, value in measures.items():
        yield section, name, level, site, measure, value


def field_lines(part: Answer, section: str, name: str, level: str = "", site: str = "") -> Iterator[Line]:
    """Yield a line for each field of a pydantic model that has one number or text, except fields that only name it."""
    fields = part.model_dump(by_alias=True, exclude={"term", "name", "group", "column"})
    measures = {measure: value for measure, value in fields.items() if isinstance(value, str | int | float)}
    return measure_lines(measures, section, name, level, site)


def cell_lines(cells: Mapping[str, Answer], overall: Answer, section: str, name: str, level: str) -> Iterator[Line]:
    """Yield the figures in one row of a table: its cells by site, then the overall one, which has no site."""
    for site, cell in (*cells.items(), ("", overall)):
        measures = cell.model_dump(by_alias=True, exclude_defaults=True) or {"isHidden": True}
        yield from measure_lines(measures, section, name, level, site)


def text_line(text: str, section: str, name: str) -> Line:
    """Return the line of a sentence or a paragraph."""
    return section, name, "", "", "text", text
