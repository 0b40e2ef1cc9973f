"""Report the standardised means or risks of each arm, their difference and ratio, and a Cox model's adjusted curves.

*Standardised* figures are the model's average predictions if all rows had one arm of the treatment.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._report.numerals import p_text
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Chart, ChartPoint, Exhibit, Remark, Series, TextTable, table_row
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.treatment_effects import (
    RATIO,
    ArmFigure,
    ShownEffects,
    missing_legend,
    risk_figures,
)
from fedjob_workloads._studies.paper.weighted_arms import arm_titles
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._tables.schemas.estimates import Effect


class AdjustedPoint(Answer):
    """A point of an adjusted survival curve."""

    group: str
    """The arm."""
    time: float
    """A round time."""
    survival: float
    """One minus the standardised risk."""
    standard_error: float
    """Its standard error."""
    low: float
    """The lower limit of the 95 % interval."""
    high: float
    """Its upper limit."""


EFFECTS: Final = RecordList(
    "effects",
    ArmFigure,
    "With `effect`: the difference and the ratio of standardised means or risks, for each arm against the reference.",
    keys=("term", "measure", "time"),
    aliased=("standard_error",),
)
MEANS: Final = RecordList(
    "means",
    ArmFigure,
    "With `effect`: the standardised mean or risk of each arm.",
    keys=("term", "time"),
    aliased=("standard_error",),
)
CURVES: Final = RecordList(
    "adjusted_survival",
    AdjustedPoint,
    "With `effect` in a Cox model: the points of each arm's standardised survival curve.",
    keys=("group", "time"),
)
_POPULATIONS: Final = {"ATE": "all analysed rows", "ATT": "the treated rows", "ATO": "all rows with their weights"}


def _write(words: Wording, paper: Paper) -> Passage | None:
    stored = words.result.effects
    if stored is None:
        return None
    shown = ShownEffects(stored, words, paper)
    figures = [figure for comparison in stored.overall for figure in shown.figures(comparison)]
    curves = [] if shown.has_small_arm else list(_curves(shown))
    exhibits: list[Exhibit] = []
    notes = []
    if figures:
        exhibits.append(_table(shown, figures))
    if curves:
        exhibits.append(_chart(shown, curves))
    elif stored.curves:
        notes.append("the adjusted curves are hidden, since an arm has few rows")
    if stored.curves and not figures:
        notes.append("for standardised risks with their difference and ratio, state times")
    if stored.reason:
        absence = words.names.text(f"no standardised {shown.quantity}s by {shown.treatment}: {stored.reason}")
        if words.settings.propensity or words.settings.periods:  # effect then has another purpose
            notes.append(f"there are {absence}")
        else:
            exhibits.append(Remark(text=f"There are {absence}."))
    return Passage(
        records={
            EFFECTS: [figure for figure in figures if figure.reference is not None],
            MEANS: [figure for figure in figures if figure.reference is None],
            CURVES: [point for curve in curves for point in curve],
        },
        exhibits=exhibits,
        methods=list(_methods(shown)) if figures or curves else (),
        notes=notes,
    )


def _table(shown: ShownEffects, figures: list[ArmFigure]) -> TextTable:
    words = shown.words
    levels = (words.names.level_of(shown.stored.treatment.variable, arm) for arm in shown.stored.arms)
    arms = dict(zip(levels, shown.arms, strict=True))
    # A measurement such as a change of weight seldom has a meaningful ratio. The records keep it.
    figures = [figure for figure in figures if figure.measure != RATIO or shown.has_risks or shown.paper.ratio]
    rows = []
    time = None
    for figure in figures:
        if figure.time is not None and figure.time != time:
            time = figure.time
            rows.append(table_row(f"At {words.moment(time)}"))
        compared = arms[figure.level] + ("" if figure.reference is None else f" vs {arms[figure.reference]}")
        cells = (shown.heading(figure.measure), compared, shown.text(figure), p_text(figure.p))
        rows.append(table_row(*cells, is_indented=time is not None))
    population = _population(words)
    return TextTable(
        caption=f"Standardised {shown.quantity}s by {shown.treatment}",
        columns=("Measure", "Group", "Estimate (95 % CI)", "p"),
        rows=tuple(rows),
        legend=f"The model's average predictions for {population}, if all were in one group.{missing_legend(figures)}",
        text_columns=2,
        is_printed=True,
    )


def _population(words: Wording) -> str:
    population = _POPULATIONS[words.settings.estimand]
    if words.settings.estimand == "ATT" and words.result.propensity:  # the alphabet may have chosen that arm
        _, treated = arm_titles(words, words.result.propensity)
        return f"{population} ({treated})"
    return population


def _curves(shown: ShownEffects) -> Iterator[list[AdjustedPoint]]:
    stored = shown.stored
    for arm, curve in zip(stored.arms, stored.curves, strict=False):
        group = shown.words.names.level_of(stored.treatment.variable, arm)
        points = []
        for time, risk, error in zip(curve.x, curve.estimates, curve.standard_errors, strict=True):
            figures = risk_figures(Effect(estimate=1 - risk, standard_error=error))
            limits = {name: figures[name] for name in ("low", "high")}
            points.append(AdjustedPoint(group=group, time=time, survival=1 - risk, standard_error=error, **limits))
        yield points


def _chart(shown: ShownEffects, curves: list[list[AdjustedPoint]]) -> Chart:
    series = []
    for arm, curve in zip(shown.arms, curves, strict=True):
        points = (ChartPoint(x=point.time, y=point.survival, low=point.low, high=point.high) for point in curve)
        series.append(Series(name=arm, points=tuple(points)))
    return Chart(
        name="adjusted-survival",
        caption=(
            f"Standardised survival by {shown.treatment} from the Cox model, with pointwise 95 % confidence bands. "
            "The lines join estimates at round times."
        ),
        x_label=shown.words.time_axis,
        y_label="Adjusted probability of no event",
        series=tuple(series),
        y_ticks=(0, 0.25, 0.5, 0.75, 1),
    )


def _methods(shown: ShownEffects) -> Iterator[str]:
    words = shown.words
    values = " and ".join(shown.stored.arms) if shown.stored.is_measured else "each of its values"
    offsets = " and its own offset" if words.formula.offsets else ""
    yield (
        f"For standardised estimates, each row was predicted with {shown.treatment} set to {values}{offsets}, "
        f"and the predictions were averaged over {_population(words)}."
    )
    baseline = ", and allow for the estimated baseline hazard" if words.is_survival else ""
    yield f"The errors of standardised estimates are from the delta method with the covariates fixed{baseline}."
    if shown.has_risks and shown.paper.ratio:
        yield "The intervals of standardised risks are from their log odds, and those of ratios from their logarithms."


TOPIC: Final = Topic(place=Place.EFFECTS, lists=(EFFECTS, MEANS, CURVES), write=_write)
