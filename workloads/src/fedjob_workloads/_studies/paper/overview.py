"""Compare the effect of the exposure across the models of a plan, in one table and in forest plots.

A model's *exposure* is its ``effect``, or else its own ``by``, or else that of the main model. All figures come
from the models' finished reports, so the overview shows nothing that these hide.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from fedjob_operator._report.document import Coefficient
from fedjob_operator._report.numerals import count_text, p_text
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.exhibits import (
    Exhibit,
    Forest,
    ForestLine,
    TableRow,
    TextTable,
    interval_text,
    table_row,
)
from fedjob_workloads._studies.paper.overview_adjustments import adjustment, adjustments_legend
from fedjob_workloads._studies.paper.overview_excerpts import excerpts
from fedjob_workloads._studies.paper.passages import stored_records
from fedjob_workloads._studies.paper.topics.overview import ModelEffect
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.schemas.validation import EXTERNAL
from fedjob_workloads._tables.formula.terms import label

_FAILED: Final = "not fitted"
_MAIN_TITLE: Final = "Main model"
_MAX_EXPONENT: Final = 700
_POPULATIONS: Final = {"ATE": "in treated and untreated", "ATT": "in the treated", "ATO": "in the overlap population"}


def overview(papers: Mapping[str, Paper], words: Mapping[str, Wording]) -> tuple[list[ModelEffect], list[Exhibit]]:
    """Return the records and exhibits. ``words`` lacks the models without any result."""
    records = []
    for name, paper in papers.items():
        model: dict[str, Any] = {"model": name or None}
        if paper.flow:
            outcome = words[name].event_title or words[name].outcome_title
            model |= {"rows": paper.flow.analysed, "events": paper.flow.events, "outcome": outcome}
            validation = words[name].settings.validation
            model["is_refitted"] = validation is not None and validation.method == EXTERNAL
        if paper.failure is None:
            estimates = list(_estimates(paper, words[name], _exposure(words[name], words[MAIN])))
        else:
            estimates = [{"reason": paper.failure}]
        records += [ModelEffect(**model, **estimate) for estimate in estimates or [{}]]
    estimands = {name: each.settings.estimand for name, each in words.items()}
    populations = {name: _POPULATIONS[estimand] for name, estimand in estimands.items() if estimand != "ATE"}
    layout = _Layout([_as_shown(record) for record in records], papers)
    estimated = {record.model or MAIN for record in records if record.measure}
    adjustments = {
        f"“{name}”" if name else _MAIN_TITLE: adjustment(each, _exposure(each, words[MAIN]))
        for name, each in words.items()
        if name in estimated
    }
    return records, [layout.table(adjustments_legend(adjustments)), *layout.forests(), *excerpts(papers, populations)]


def _exposure(words: Wording, main: Wording) -> str:
    first_term = label(main.formula.terms[0]) if main.formula.terms else ""
    own_by = words.by if words.by != main.by else None
    weighted = main.settings.effect if main.settings.propensity else None  # a default, and so not inherited
    return words.names.shown(words.settings.effect or own_by or weighted or main.by or first_term)


def _estimates(paper: Paper, words: Wording, exposure: str) -> Iterator[dict[str, Any]]:
    """Yield a model's marginal effects, and its coefficients of the exposure unless those say the same or less."""
    marginal = [record for record in stored_records(paper, "effects") if record.get("estimate") is not None]
    if not paper.ratio:
        marginal = [record for record in marginal if record["measure"] == "difference"]
    for term in paper.terms:
        if name_key(term.column or "") != name_key(exposure) or not _is_whole_effect(term, words):
            continue
        if not marginal or (paper.ratio and term.column not in paper.conditions):
            span = {"condition": "over all periods"} if words.settings.periods else {}
            estimand = words.settings.estimand if paper.is_weighted else None
            yield _of_coefficient(term, paper) | {"estimand": estimand} | span
    for record in marginal:
        yield _of_marginal_effect(record, words, exposure) | {"estimand": words.settings.estimand}


def _is_whole_effect(term: Coefficient, words: Wording) -> bool:
    """Return whether a coefficient is a comparison, and no other term, such as a square, has the same columns."""
    variables = [parts[0] for parts in words.formula.terms if len(parts) == 1]
    own = [node.columns for node in variables if words.names.shown(label((node,))) == term.column]
    is_alone = sum(node.columns in own for node in variables) == 1
    return is_alone and not term.is_spline and (term.level is None or term.reference is not None)


def _of_coefficient(term: Coefficient, paper: Paper) -> dict[str, Any]:
    figures = term.model_dump(include={"estimate", "low", "high"}, exclude_none=True)
    if paper.ratio:
        figures = {name: math.exp(min(value, _MAX_EXPONENT)) for name, value in figures.items()}
    column = term.column or ""
    difference = "risk difference" if paper.model and paper.model.event else "mean difference"
    return {
        "contrast": f"{paper.words.noun(column)}, {term.contrast}",
        "condition": paper.conditions.get(column),
        "measure": paper.ratio or difference,
        "p": term.p,
        "reason": term.reason,
        **figures,
    }


def _of_marginal_effect(record: Mapping[str, Any], words: Wording, exposure: str) -> dict[str, Any]:
    labels = words.names.labels
    level, reference = (labels.level(exposure, record[key]) for key in ("level", "reference"))
    measure = f"{'risk' if words.event and words.ratio != 'rate ratio' else 'mean'} {record['measure']}"
    if record.get("time") is not None:
        measure += f" at {words.moment(record['time'])}"
    figures = {key: record.get(key) for key in ("estimate", "low", "high", "p")}
    return {"contrast": f"{labels.noun(exposure)}, {level} vs {reference}", "measure": measure, **figures}


def _as_shown(record: ModelEffect) -> ModelEffect:
    """Return a risk difference in percentage points, as the tables of the models have it."""
    if not (record.measure or "").startswith("risk difference"):
        return record
    figures = record.model_dump(include={"estimate", "low", "high"}, exclude_none=True)
    points = {name: 100 * value for name, value in figures.items()}
    return record.model_copy(update={**points, "measure": f"{record.measure}, % points"})


class _Layout:
    """The exhibits of the overview. Whatever all lines share stands in the caption."""

    def __init__(self, records: Sequence[ModelEffect], papers: Mapping[str, Paper]) -> None:
        self._records = records
        self._papers = papers
        self._has_details = any(_details(record, records) for record in records)
        self._has_events = any(paper.model and paper.model.event for paper in papers.values())

    def table(self, adjustments: str) -> TextTable:
        measure = _shared(self._records, "measure")
        legend = "CI: confidence interval. Each model has its own complete rows, and its own section below."
        rows = list(self._rows())
        if any(count_text(None) in row.cells for row in rows):
            legend += " \N{EN DASH} Hidden: it would give a small count away, alone or as a difference between models."
        if any(record.is_refitted and record.measure for record in self._records):
            legend += " Refitted: estimated from the sites' rows, and not the coefficient of the validated model."
        counts = ("Rows", "Events") if self._has_events else ("Rows",)
        texts = ("Model", "Effect") if self._has_details else ("Model",)
        return TextTable(
            caption=_caption(self._records),
            columns=(*texts, *counts, f"{_capitalised(measure or 'estimate')} (95 % CI)", "p"),
            rows=tuple(rows),
            legend=f"{legend} {adjustments}".strip(),
            text_columns=len(texts),
            is_printed=True,
        )

    def _rows(self) -> Iterator[TableRow]:
        """Yield the lines; below a heading for each outcome, if there are several."""
        has_headings = _shared(self._records, "outcome") is None
        by_outcome: dict[str | None, list[ModelEffect]] = {}
        for record in self._records:
            by_outcome.setdefault(record.outcome if has_headings else None, []).append(record)
        for outcome, records in by_outcome.items():
            if outcome:
                yield table_row(f"Outcome: {outcome}")
            for index, record in enumerate(records):
                name, *counts = self._model_cells(record)
                if index and records[index - 1].model == record.model:
                    name = ""
                    counts = [""] * len(counts)
                details = [_details(record, self._records)] if self._has_details else []
                cells = (name, *details, *counts, self._figures(record), p_text(record.p))
                yield table_row(*cells, is_indented=bool(outcome))

    def _model_cells(self, record: ModelEffect) -> Iterator[str]:
        paper = self._papers[record.model or MAIN]
        yield record.model or _MAIN_TITLE
        yield count_text(record.rows) if paper.flow else ""
        if self._has_events:
            yield count_text(record.events) if paper.model and paper.model.event else ""

    def _figures(self, record: ModelEffect) -> str:
        if record.measure:
            return interval_text(record.estimate, record.low, record.high)
        return _FAILED if record.reason else "no single estimate"

    def forests(self) -> Iterator[Forest]:
        """Yield a plot for each measure that several models have. Means of different outcomes share no axis."""
        groups: dict[tuple[str, str | None], list[ModelEffect]] = {}
        for record in self._records:
            if record.measure:
                outcome = record.outcome if record.measure == "mean difference" else None
                groups.setdefault((record.measure, outcome), []).append(record)
        comparable = [(measure, own) for (measure, _), own in groups.items() if len({each.model for each in own}) > 1]
        for number, (measure, records) in enumerate(comparable, 1):
            is_ratio = "ratio" in measure.split()
            axis = ", on a logarithmic axis" if is_ratio else ""
            yield Forest(
                name="overview" if number == 1 else f"overview-{number}",
                caption=f"{_caption(records)}: {measure}. Lines are 95 % confidence intervals{axis}.",
                heading="Model",
                measure=_capitalised(measure),
                lines=tuple(self._line(record, records) for record in records),
                is_ratio=is_ratio,
            )

    def _line(self, record: ModelEffect, records: Sequence[ModelEffect]) -> ForestLine:
        text = ": ".join(filter(None, (_name(record, records), _details(record, records))))
        figures = record.model_dump(include={"estimate", "low", "high"})
        return ForestLine(label=text, text=self._figures(record), **figures)


def _shared(records: Sequence[ModelEffect], field: str) -> str | None:
    """Return the value of a field if all records that have one agree."""
    values = {getattr(record, field) for record in records} - {None}
    return values.pop() if len(values) == 1 else None


def _caption(records: Sequence[ModelEffect]) -> str:
    subject = _shared(records, "contrast") or "Estimates"
    outcome = _shared(records, "outcome")
    return f"{subject}, in each model of {outcome}" if outcome else f"{subject}, in each model"


def _name(record: ModelEffect, records: Sequence[ModelEffect]) -> str:
    name = record.model or _MAIN_TITLE
    return name if _shared(records, "outcome") or not record.outcome else f"{name} \N{EN DASH} {record.outcome}"


def _details(record: ModelEffect, records: Sequence[ModelEffect]) -> str:
    differing = [getattr(record, field) for field in ("contrast", "measure") if not _shared(records, field)]
    has_other_populations = any(each.estimand not in (None, "ATE") for each in records)
    population = _POPULATIONS[record.estimand] if record.estimand and has_other_populations else None
    refitted = "refitted" if record.is_refitted and record.measure else None
    return ", ".join(filter(None, (*differing, population, record.condition, refitted)))


def _capitalised(text: str) -> str:
    return text[0].upper() + text[1:]
