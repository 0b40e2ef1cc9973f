"""The results of a study as lines of text, for `fedjob run` and ``print(report)``."""

from collections.abc import Iterable, Iterator

from fedjob_operator._report.algorithm_results import indented
from fedjob_protocol._storage.text_table import aligned
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Exhibit, Remark, TextTable


def printed_lines(paper: Paper) -> Iterator[str]:
    """Yield the lines that follow the table of coefficients."""
    yield from _medians(paper)
    yield from _exhibit_lines(placed.exhibit for placed in paper.exhibits if placed.place != Place.OVERVIEW)
    yield from _exhibit_lines(paper.exhibits_at(Place.OVERVIEW))


def _medians(paper: Paper) -> Iterator[str]:
    by = paper.baseline.by if paper.baseline else None
    for curve in paper.survival:
        if curve.points:
            median = "not reached" if curve.median is None else f"{curve.median:g} {paper.words.unit(paper.time)}"
            group = f"{paper.words.noun(by)} = {paper.level_title(by, curve.group)}" if by else curve.group
            yield f"median survival ({group}): {median}".rstrip()


def _exhibit_lines(exhibits: Iterable[Exhibit]) -> Iterator[str]:
    for exhibit in exhibits:
        if isinstance(exhibit, Remark):
            yield f"note: {exhibit.text}"
        elif isinstance(exhibit, TextTable) and exhibit.is_printed:
            yield exhibit.caption
            yield from indented(_table_lines(exhibit))


def _table_lines(table: TextTable) -> list[str]:
    rows = [table.columns]
    for row in table.rows:
        name, *cells = row.cells
        empty = [""] * (len(table.columns) - len(row.cells))
        rows.append((f"  {name}" if row.is_indented else name, *cells, *empty))
    return [line.replace("\N{MINUS SIGN}", "-") for line in aligned(rows, text_columns=table.text_columns)]
