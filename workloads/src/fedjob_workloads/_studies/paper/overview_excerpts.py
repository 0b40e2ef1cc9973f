"""Repeat in a plan's overview the results for which a further model exists: subgroups, or an external validation.

A trial examines each factor in a model of its own, but publishes one table and one forest plot of all subgroups. These
are joined from the models' finished exhibits, so they show nothing that those hide.
"""

from collections.abc import Iterator, Mapping
from typing import TypeVar

from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.exhibits import Exhibit, Forest, ForestLine, TableRow, TextTable, table_row
from fedjob_workloads._studies.paper.topics.subgroups import SUBGROUPS_CAPTION
from fedjob_workloads._studies.paper.topics.validation import EXTERNAL_CAPTION
from fedjob_workloads._studies.schemas.plan import MAIN

_Captioned = TypeVar("_Captioned", TextTable, Forest)


def excerpts(papers: Mapping[str, Paper], populations: Mapping[str, str]) -> Iterator[Exhibit]:
    """Yield the exhibits, given the report of each model by its name, and its population unless that is all rows."""
    scopes = {name: ", ".join(filter(None, (paper.outcome, populations.get(name)))) for name, paper in papers.items()}
    yield from _subgroup_tables(papers, scopes)
    yield from _subgroup_forests(papers, scopes)
    for name, table in _found(papers, TextTable, EXTERNAL_CAPTION):
        if name != MAIN:
            yield table.model_copy(update={"caption": _with_model(table.caption, name)})


def _subgroup_tables(papers: Mapping[str, Paper], scopes: Mapping[str, str]) -> Iterator[TextTable]:
    comparable: dict[tuple[str, tuple[str, ...]], dict[str, TextTable]] = {}
    for name, table in _found(papers, TextTable, SUBGROUPS_CAPTION):
        caption = f"{table.caption}; outcome: {scopes[name]}"
        comparable.setdefault((caption, table.columns), {})[name] = table
    for (caption, columns), tables in comparable.items():
        if tables.keys() != {MAIN}:
            rows = tuple(_row(row, name) for name, table in tables.items() for row in table.rows)
            legend = " ".join(dict.fromkeys(table.legend for table in tables.values()))
            yield TextTable(caption=caption, columns=columns, rows=rows, legend=legend, is_printed=True)


def _subgroup_forests(papers: Mapping[str, Paper], scopes: Mapping[str, str]) -> Iterator[Forest]:
    comparable: dict[tuple[str, str], dict[str, Forest]] = {}
    for name, forest in _found(papers, Forest, SUBGROUPS_CAPTION):
        caption = f"{forest.caption} Outcome: {scopes[name]}."
        comparable.setdefault((caption, forest.measure), {})[name] = forest
    shared = [(caption, forests) for (caption, _), forests in comparable.items() if len(forests) > 1]
    for number, (caption, forests) in enumerate(shared, 1):
        fields = {
            "name": "overview-subgroups" if number == 1 else f"overview-subgroups-{number}",
            "caption": caption,
            "lines": tuple(_line(line, name) for name, forest in forests.items() for line in forest.lines),
        }
        yield next(iter(forests.values())).model_copy(update=fields)


def _found(papers: Mapping[str, Paper], kind: type[_Captioned], caption: str) -> Iterator[tuple[str, _Captioned]]:
    for name, paper in papers.items():
        for placed in paper.exhibits:
            if isinstance(placed.exhibit, kind) and placed.exhibit.caption.startswith(caption):
                yield name, placed.exhibit


def _row(row: TableRow, model: str) -> TableRow:
    return row if row.is_indented else table_row(_with_model(row.cells[0], model), *row.cells[1:])


def _line(line: ForestLine, model: str) -> ForestLine:
    is_heading = line.estimate is None and not line.text
    return ForestLine(label=_with_model(line.label, model)) if is_heading else line


def _with_model(text: str, model: str) -> str:
    return f"{text} ({model or 'main model'})"
