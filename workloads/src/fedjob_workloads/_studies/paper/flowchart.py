"""Lay out the flow of a study's rows as in a CONSORT diagram, for the macro ``flow`` in ``templates/study.svg``.

The stages stand one below the other on a *trunk*. The rows that leave after a stage are in a box to its right, and the
arms branch off at the bottom. Lengths are in pixels from the top left. A hidden count is shown as its possible range.

The box of the rows that leave is a *loss*.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple

from fedjob_operator._report.document import ArmTable, ProjectSample, RowFlow
from fedjob_operator._report.numerals import count_text
from fedjob_operator._report.templating import wrapped
from fedjob_protocol._codes.errors import shortened
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.labels import Labels

_WIDTH: Final = 720
_TRUNK: Final = _WIDTH // 2
_STAGE_WIDTH: Final = 250
_LOSS_MIDDLE: Final = _TRUNK + 200
_LOSS_WIDTH: Final = 300
_MAX_ARM_DISTANCE: Final = 260
_LINE_HEIGHT: Final = 16
_LETTER_WIDTH: Final = 6.5
_PADDING: Final = 12
_SPACING: Final = 14
_RAIL: Final = 1
_MODEL_WIDTH: Final = 640
_MAX_ARMS: Final = 4
"""The most arms in the diagram. With more, it shows none; Table 1 has them."""
_MAX_VARIABLES: Final = 8
"""The most variables whose missing values are listed."""


class Box(NamedTuple):
    """A frame around lines of text."""

    middle: int
    top: int
    width: int
    height: int
    lines: list[str]


class Arrow(NamedTuple):
    """An arrow that points down or to the right."""

    x: int
    y: int
    to_x: int
    to_y: int


@dataclass(slots=True)
class Flowchart:
    """A diagram, which grows from top to bottom."""

    boxes: list[Box] = field(default_factory=list)
    arrows: list[Arrow] = field(default_factory=list)
    height: int = 1
    rail: str = ""
    """The path down the left margin to the further models of a plan."""

    def add_box(self, middle: int, top: int, width: int, texts: Sequence[str]) -> int:
        """Add a box that is high enough for its texts, and return its bottom."""
        letters = int((width - _PADDING) / _LETTER_WIDTH)
        lines = [line for text in texts for line in wrapped(text, letters)]
        height = _LINE_HEIGHT * len(lines) + _PADDING
        self.boxes.append(Box(middle, top, width, height, lines))
        self.height = max(self.height, top + height)
        return top + height


def flowchart(report: Paper, flow: RowFlow) -> Flowchart:
    """Return the diagram."""
    chart = Flowchart()
    if report.is_further:
        chart.add_box(_TRUNK, chart.height, _MODEL_WIDTH, _model_rows(report))
        return chart
    for stage, loss in _stages(report, flow):
        stage_bottom = chart.add_box(_TRUNK, chart.height, _STAGE_WIDTH, [stage])
        loss_top = stage_bottom + _SPACING
        loss_bottom = chart.add_box(_LOSS_MIDDLE, loss_top, _LOSS_WIDTH, loss)
        chart.height = loss_bottom + _SPACING
        branch = (loss_top + loss_bottom) // 2
        loss_left = _LOSS_MIDDLE - _LOSS_WIDTH // 2
        chart.arrows.append(Arrow(x=_TRUNK, y=stage_bottom, to_x=_TRUNK, to_y=chart.height))
        chart.arrows.append(Arrow(x=_TRUNK, y=branch, to_x=loss_left, to_y=branch))

    analysed = [f"Analysed{' in the main model' if report.models else ''}: {count_text(flow.analysed)}"]
    if flow.events is not None:
        analysed.append(f"Events: {flow.events:,}")
    chart.add_box(_TRUNK, chart.height, _STAGE_WIDTH, analysed)
    if report.baseline and 0 < len(report.baseline.rows.groups) <= _MAX_ARMS:
        _add_arms(chart, report.baseline, report.words)
    if report.models:
        has_outer_stage = report.project and any(_outside_sample(report.project, report.min_cell, report.words))
        _add_models(chart, report.models, origin=chart.boxes[2 if has_outer_stage else 0])
    return chart


def _add_models(chart: Flowchart, models: Mapping[str, Paper], origin: Box) -> None:
    """Add a box for the further models that have the same counts. They take their rows from the ``origin``."""
    names_by_rows: dict[tuple[str, ...], list[str]] = {}
    for name, model in models.items():
        names_by_rows.setdefault(_model_rows(model), []).append(f"“{name}”")
    chart.height += _SPACING
    for texts, names in names_by_rows.items():
        top = chart.height + _SPACING // 2
        heading = f"{'Model' if len(names) == 1 else 'Models'} {', '.join(names)}"
        middle = (top + chart.add_box(_TRUNK, top, _MODEL_WIDTH, [heading, *texts])) // 2
        chart.arrows.append(Arrow(x=_RAIL, y=middle, to_x=_TRUNK - _MODEL_WIDTH // 2, to_y=middle))
    left = origin.middle - origin.width // 2
    chart.rail = f"M{left} {origin.top + origin.height // 2}H{_RAIL}V{chart.arrows[-1].y}"


def _model_rows(model: Paper) -> tuple[str, ...]:
    subset = [f"(subset: {model.model.subset})"] if model.model and model.model.subset else []
    flow = model.flow
    if flow is None:
        return (*subset, "Not fitted")
    counts = ["Analysed: hidden" if flow.analysed is None else f"Analysed: {flow.analysed:,}"]
    if flow.events is not None:
        counts.append(f"events: {flow.events:,}")
    if flow.missing:
        variables = shortened([model.words.noun(variable) for variable in flow.missing], _MAX_VARIABLES)
        counts.append(
            f"left out for missing values of {variables}: {f'{flow.incomplete:,}' if flow.incomplete else 'hidden'}"
        )
    return (*subset, "; ".join(counts))


def _add_arms(chart: Flowchart, table: ArmTable, labels: Labels) -> None:
    arms = table.rows.groups
    by = table.by or ""
    trunk_end = chart.height
    top = trunk_end + 2 * _SPACING
    distance = min(_WIDTH // len(arms), _MAX_ARM_DISTANCE)
    for index, (name, size) in enumerate(arms.items()):
        texts = [f"{labels.noun(by)} = {labels.level(by, name)}", f"Analysed: {count_text(size.count)}"]
        if table.events:
            texts.append(f"Events: {count_text(table.events.groups[name].count)}")
        half_steps = 2 * index + 1 - len(arms)  # from the trunk: -2, 0 and 2 for three arms
        middle = _TRUNK + distance * half_steps // 2
        chart.add_box(middle, top, distance - _SPACING, texts)
        chart.arrows.append(Arrow(x=_TRUNK, y=trunk_end, to_x=middle, to_y=top))


def _stages(report: Paper, flow: RowFlow) -> Iterator[tuple[str, list[str]]]:
    """Yield the text of each stage before the analysis, with the texts on the rows that leave after it."""
    total = partial(_total, report.min_cell)
    if flow.joins_exclusions:
        left_out = [None if flow.offered is None else flow.offered - (flow.analysed or 0)]
    else:
        left_out = [flow.incomplete, flow.outside_subset]
    stage = f"Rows in the files: {total(flow.analysed, *left_out)}"
    if project := report.project:
        before = (project.outside_subset, project.incomplete, project.few_gaps, project.withdrawn)
        if loss := list(_outside_sample(project, report.min_cell, report.words)):
            yield f"Rows at the sites: {total(flow.analysed, *left_out, *before)}", loss
        stage = f"Sample of the project: {total(flow.analysed, *left_out)}"

    if report.model and report.model.subset:
        condition = f"(subset: {report.model.subset})"
        if flow.joins_exclusions:
            yield stage, [f"Not in the subset, or incomplete: {total(*left_out)}", condition]
            return
        if report.is_total_hidden:
            yield "Rows in the files: hidden", ["Not in the subset: hidden", condition]
        else:
            yield stage, [f"Not in the subset: {total(flow.outside_subset)}", condition]
        stage = f"Eligible: {total(flow.analysed, flow.incomplete)}"
    yield stage, [f"Left out for missing values: {total(flow.incomplete)}", *_by_variable(flow.missing, report.words)]


def _outside_sample(project: ProjectSample, min_count: int, labels: Labels) -> Iterator[str]:
    """Yield the texts on the rows that no analysis of a project has."""
    if project.subset:
        yield f"Not in the project's subset: {_total(min_count, project.outside_subset)}"
        yield f"(subset: {project.subset})"
    if project.complete:
        yield f"Without a required value: {_total(min_count, project.incomplete)}"
        if project.missing:
            yield f"({'; '.join(_by_variable(project.missing, labels))})"
    if project.few_gaps != 0:
        yield f"With rare gaps in planned models: {_total(min_count, project.few_gaps)}"
    if project.withdrawn != 0:
        yield f"Withdrawn, or left out to hide that: {_total(min_count, project.withdrawn)}"


def _by_variable(missing: Mapping[str, int | None], labels: Labels) -> Iterator[str]:
    variables = sorted(missing, key=lambda variable: missing[variable] or 0, reverse=True)
    for variable in variables[:_MAX_VARIABLES]:
        rows = missing[variable]
        name = labels.noun(variable)
        yield f"{name}: {rows:,}" if rows else f"{name}: hidden"
    if len(variables) > _MAX_VARIABLES:
        yield f"and {len(variables) - _MAX_VARIABLES} more"


def _total(min_count: int, *counts: int | None) -> str:
    shown = sum(filter(None, counts))
    hidden = counts.count(None)
    if not hidden:
        return f"{shown:,}"
    # Each hidden count is from 1 to min_count - 1.
    fewest = shown + hidden
    most = shown + hidden * (min_count - 1)
    return f"{fewest:,} to {most:,}"
