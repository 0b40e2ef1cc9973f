"""Draw each spline of a model as a curve with its confidence band, since its single coefficients have no meaning."""

from collections.abc import Iterator
from typing import Final

from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Chart, ChartPoint, Series
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.treatment_effects import DIFFERENCE, plain_figures, ratio_figures
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.effects import EstimatedCurve, Spline
from fedjob_workloads._tables.schemas.estimates import Effect


class SplinePoint(Answer):
    """The comparison of one value of a spline's variable with the reference."""

    variable: str
    """The variable along the axis."""
    group: str | None
    """The values of the variables that interact with the spline."""
    value: float
    """The value of the variable."""
    reference: float
    """The value that it is compared with, which is the middle knot."""
    measure: str
    """`difference`, or the model's ratio, such as `odds ratio`."""
    estimate: float
    """On the natural scale, so a ratio is not its logarithm."""
    standard_error: float
    """On the same scale."""
    low: float
    """The lower limit of the 95 % interval."""
    high: float
    """Its upper limit."""


SPLINES: Final = RecordList(
    "splines",
    SplinePoint,
    "With `ns()` in the formula: the points of each spline's curve.",
    keys=("variable", "group", "value"),
)
_METHODS: Final = "Natural cubic splines are shown between their boundary knots, relative to their middle knot."


def _write(words: Wording, paper: Paper) -> Passage | None:
    splines = words.result.splines
    fit = words.result.regression
    if not splines or fit is None:
        return None
    drawn = [spline for spline in splines if spline.curves]
    terms = {spline.term for spline in drawn}
    replaced = {
        words.names.term(each.parts) for each in fit.coefficients if any(p.variable in terms for p in each.parts)
    }
    coefficients = tuple(
        coefficient.model_copy(update={"contrast": "curve"}) if coefficient.term in replaced else coefficient
        for coefficient in paper.coefficients
    )
    points = [point for spline in drawn for curve in spline.curves for point in _points(words, spline, curve)]
    return Passage(
        records={SPLINES: points},
        exhibits=[_chart(words, spline, number) for number, spline in enumerate(drawn, 1)],
        methods=[_METHODS] if drawn else (),
        notes=[f"the spline of {spline.variable} has no curve: {spline.reason}" for spline in splines if spline.reason],
        fields={"coefficients": coefficients},
    )


def _points(words: Wording, spline: Spline, curve: EstimatedCurve) -> Iterator[SplinePoint]:
    for value, estimate, error in zip(curve.x, curve.estimates, curve.standard_errors, strict=True):
        effect = Effect(estimate=estimate, standard_error=error, degrees_of_freedom=spline.degrees_of_freedom)
        yield SplinePoint(
            variable=words.names.shown(spline.variable),
            group=words.names.term(curve.group) if curve.group else None,
            value=value,
            reference=spline.reference,
            measure=words.ratio or DIFFERENCE,
            **(ratio_figures(effect) if words.ratio else plain_figures(effect)),
        )


def _chart(words: Wording, spline: Spline, number: int) -> Chart:
    names = words.names
    series = []
    for curve in spline.curves:
        points = (
            ChartPoint(x=at.value, y=at.estimate, low=at.low, high=at.high) for at in _points(words, spline, curve)
        )
        name = ", ".join(names.value(part.variable, part.level or "") for part in curve.group)
        series.append(Series(name=name, points=tuple(points)))
    measure = words.ratio.capitalize() if words.ratio else f"Difference in {names.title(words.result.outcome.variable)}"
    scope = ""
    if len(series) > 1:
        scope = " in the same group"
    elif series[0].name:
        scope = f" at {series[0].name}"
    return Chart(
        name=f"spline-{number}",
        caption=(
            f"{measure} by {names.noun(spline.variable)}, compared with {spline.reference:.12g}{scope}, "
            "with the other variables fixed. The band has pointwise 95 % confidence intervals."
        ),
        x_label=names.title(spline.variable),
        y_label=measure,
        series=tuple(series),
        is_ratio=bool(words.ratio),
        guide=1 if words.ratio else 0,
    )


TOPIC: Final = Topic(place=Place.TERMS, lists=(SPLINES,), write=_write)
