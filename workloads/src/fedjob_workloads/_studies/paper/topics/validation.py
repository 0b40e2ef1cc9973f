"""Show how well a model predicts: a table of measures, one by left-out site, and a calibration plot.

Nearly every measure follows from the events and the rows. So they are hidden together if either count is small, or if
another part of the report hides it. The plot joins neighbouring tenths of risk until no count is small.
"""

import math
from collections.abc import Iterator, Sequence
from typing import Final

from fedjob_operator._report.numerals import number_text, short_text
from fedjob_operator._report.suppression import is_revealing
from fedjob_protocol._numerics.distributions import critical_value
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.calibration import CalibrationPoint, calibration_points
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Chart, ChartPoint, Exhibit, Remark, Series, TextTable, table_row
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.validation import (
    APPARENT,
    EXTERNAL,
    LEAVE_SITE_OUT,
    Measure,
    Performance,
    RecalibratedRisk,
)


class ValidationMeasure(Answer):
    """One figure of a model's performance."""

    measure: str
    """Its name, such as `auc`, `concordanceWithinSites`, `brier`, `observedOverExpected`, `intercept` or `slope`."""
    site: str | None
    """The site that was left out of the fit; `None` for all sites."""
    time: float | None
    """The time at which a Cox model is assessed."""
    estimate: float | None
    """The figure."""
    standard_error: float | None
    """Its standard error, which takes the model as given."""
    low: float | None
    """The lower limit of the 95 % confidence interval."""
    high: float | None
    """The upper limit."""
    is_exact: bool
    """False if patients of different sites were compared by rounded risks."""
    reason: str | None
    """Why there is no estimate."""


VALIDATION: Final = RecordList(
    "validation",
    ValidationMeasure,
    "With `validation`: a record for each measure of discrimination and calibration.",
    keys=("measure", "site", "time"),
)
CALIBRATION: Final = RecordList(
    "risk_groups", CalibrationPoint, "With `validation`: a record for each point of the calibration plot."
)
CURVE: Final = RecordList(
    "calibration_curve", RecalibratedRisk, "With `validation`: the curve that is drawn if sites send no groups of risk."
)
_TITLES: Final = {
    "auc": "AUC",
    "aucWithinSites": "AUC within sites",
    "concordance": "Harrell's C",
    "concordanceWithinSites": "Harrell's C within sites",
    "brier": "Brier score",
    "scaledBrier": "Scaled Brier score",
    "meanSquaredError": "Mean squared error",
    "rSquared": "R²",
    "observed": "Observed {}",
    "expected": "Mean prediction",
    "observedOverExpected": "Observed/expected",
    "intercept": "Calibration intercept",
    "slope": "Calibration slope",
}
EXTERNAL_CAPTION: Final = "External validation of the given model"
_CAPTIONS: Final = {
    APPARENT: "Apparent performance of the fitted model",
    EXTERNAL: EXTERNAL_CAPTION,
    LEAVE_SITE_OUT: "Performance with each site predicted by the others",
}
_DESIGNS: Final = {
    APPARENT: "Performance was assessed in the rows that the model was fitted to, without a correction for optimism.",
    EXTERNAL: "A given model was validated with its coefficients unchanged; its formula was also fitted again.",
    LEAVE_SITE_OUT: (
        "In an internal\N{EN DASH}external cross-validation, each site's rows were predicted by the model of all "
        "other sites; the overall figures pool these predictions."
    ),
}
_LEGENDS: Final = {
    APPARENT: "These figures are optimistic: in its own rows, a model is well calibrated by construction.",
    EXTERNAL: "With a perfect calibration, the intercept is 0, and the slope is 1.",
    LEAVE_SITE_OUT: "The intervals do not allow for differences between the sites.",
}
_REFITTED: Final = (
    "The estimated coefficients were fitted to the sites' rows. They are not those of the validated model."
)
_HIDDEN: Final = "its figures would reveal a small count"


def _write(words: Wording, report: Paper) -> Passage | None:
    stated = words.settings.validation
    if stated is None or not words.result.validation:
        return None
    results = _publishable(words.result.validation, words, report)
    records = [_record(measure, result, words) for result in results for measure in result.measures]
    has_events = bool(words.result.events)
    points = [point for result in results for point in calibration_points(result, report.min_cell, is_risk=has_events)]
    exhibits: list[Exhibit] = []
    for overall in (result for result in results if result.client is None):
        caption = _CAPTIONS[stated.method] + _at_time(overall.time, words)
        if overall.reason:
            exhibits.append(Remark(text=f"{caption}: no result, since {words.names.text(overall.reason)}."))
            continue
        exhibits.append(_overall_table(overall, caption, _LEGENDS[stated.method], words))
        if by_site := [result for result in results if result.client is not None and result.time == overall.time]:
            exhibits.append(_site_table(by_site, words))
    if points:
        exhibits.append(_plot(points, words))
    exhibits += [_curve(result, words) for result in results if result.curve]
    if stated.method == EXTERNAL:
        exhibits.append(_given_model(words))
    notes = []
    if words.settings.robust:
        notes.append("robust does not apply to the validation, whose intercept and slope have model-based errors")
    if not points and any(result.groups for result in results):
        notes.append("the validation has no calibration plot, since the patients or events are too few for two groups")
    if len(results) < len(words.result.validation):
        notes.append("the validation lacks figures by site, which would reveal a small count")
    return Passage(
        records={VALIDATION: records, CALIBRATION: points, CURVE: [point for each in results for point in each.curve]},
        exhibits=exhibits,
        methods=[_DESIGNS[stated.method], *_sentences(records, words, has_plot=bool(points))] if records else (),
        caveats=[_REFITTED] if stated.method == EXTERNAL else (),
        warnings=[f"no validation{_at_time(each.time, words)}: {each.reason}" for each in results if each.reason],
        notes=notes,
    )


def _publishable(results: Sequence[Performance], words: Wording, report: Paper) -> list[Performance]:
    """Hide the results with a small count. Sites are hidden together, or one would follow from the others."""

    def has_small_count(result: Performance) -> bool:
        counts = (round(result.total.events), round(result.total.others)) if result.total else ()
        return is_revealing(counts, report.min_cell)

    flow = report.flow
    hides_totals = flow is None or flow.analysed is None or (bool(words.result.events) and flow.events is None)
    outcomes = [variable for variable in report.table1 if name_key(variable.name) in words.formula.outcome.columns]
    hides_sites = hides_totals or any(map(has_small_count, results)) or any(each.hidden_sites for each in outcomes)
    shown = []
    for result in results:
        if result.client is not None and hides_sites:
            continue
        is_hidden = result.total is not None and (hides_totals or has_small_count(result))
        shown.append(Performance(time=result.time, reason=_HIDDEN) if is_hidden else result)
    return shown


def _record(measure: Measure, result: Performance, words: Wording) -> ValidationMeasure:
    low, high = _interval(measure, has_events=bool(words.result.events))
    return ValidationMeasure(
        measure=measure.name,
        site=None if result.client is None else words.names.site(result.client),
        time=result.time,
        low=low,
        high=high,
        **measure.model_dump(by_alias=False, exclude={"name"}),
    )


def _interval(measure: Measure, *, has_events: bool) -> tuple[float | None, float | None]:
    estimate = measure.estimate
    if estimate is None or measure.standard_error is None:
        return None, None
    margin = critical_value(degrees=None) * measure.standard_error
    if measure.name == "observedOverExpected":
        factor = math.exp(margin / estimate)
        return estimate / factor, estimate * factor
    if has_events and measure.name not in ("intercept", "slope"):  # a probability
        return max(estimate - margin, 0), min(estimate + margin, 1)
    return estimate - margin, estimate + margin


def _cell(measure: Measure, words: Wording, decimals: int) -> str:
    if measure.estimate is None:
        return "not estimable"
    low, high = _interval(measure, has_events=bool(words.result.events))
    text = number_text(round(measure.estimate, 9) + 0.0, decimals)  # an apparent intercept is 0 but for rounding
    if low is None or high is None:
        return text
    return f"{text} ({number_text(low, decimals)} to {number_text(high, decimals)})"


def _title(measure: Measure, words: Wording) -> str:
    title = _TITLES[measure.name].format(_quantity(words))
    return title if measure.is_exact else f"{title}, approximate"


def _quantity(words: Wording) -> str:
    return "risk" if words.result.events else "mean"


def _at_time(time: float | None, words: Wording) -> str:
    return "" if time is None else f" at {words.moment(time)}"


def _overall_table(result: Performance, caption: str, legend: str, words: Wording) -> TextTable:
    reasons = [f"{_title(measure, words)}: {measure.reason}." for measure in result.measures if measure.reason]
    return TextTable(
        caption=caption,
        columns=("Measure", "Estimate (95 % CI)"),
        rows=tuple(table_row(_title(measure, words), _cell(measure, words, 3)) for measure in result.measures),
        legend=" ".join([legend, *reasons]),
        is_printed=True,
    )


def _site_table(results: Sequence[Performance], words: Wording) -> TextTable:
    if words.is_survival:
        first = "concordance"
    elif words.result.events:
        first = "auc"
    else:
        first = "meanSquaredError"
    names = (first, "intercept" if words.family.is_linear else "observedOverExpected", "slope")
    rows = []
    for result in results:
        assert result.client is not None
        cells: dict[str, str] = {measure.name: _cell(measure, words, 2) for measure in result.measures}
        rows.append(table_row(words.names.site(result.client), *(cells.get(name, "") for name in names)))
    return TextTable(
        caption=f"Performance at each site of the model without it{_at_time(results[0].time, words)}",
        columns=("Site", *(_TITLES[name] for name in names)),
        rows=tuple(rows),
        legend="Estimates with 95 % confidence intervals.",
        is_printed=True,
    )


def _plot(points: Sequence[CalibrationPoint], words: Wording) -> Chart:
    drawn = (ChartPoint(x=point.predicted, y=point.observed, low=point.low, high=point.high) for point in points)
    at_time = _at_time(points[0].time, words)
    return Chart(
        name="calibration",
        caption=f"Calibration{at_time} in {len(points)} groups of predictions, with 95 % confidence intervals.",
        x_label=f"Predicted {_quantity(words)}",
        y_label=f"Observed {_quantity(words)}",
        series=(Series(points=tuple(drawn), shape="Points"),),
        guide="Diagonal",
    )


def _curve(result: Performance, words: Wording) -> Chart:
    drawn = (ChartPoint(x=point.predicted, y=point.observed, low=point.low, high=point.high) for point in result.curve)
    band = "" if words.is_survival else ", with 95 % confidence intervals"
    caption = (
        f"Calibration{_at_time(result.time, words)} from a regression on the linear predictor, within about two "
        f"standard deviations of its mean{band}. It cannot show a misfit in only some range of predictions."
    )
    return Chart(
        name="calibration",
        caption=caption,
        x_label=f"Predicted {_quantity(words)}",
        y_label=f"Recalibrated {_quantity(words)}",
        series=(Series(points=tuple(drawn)),),
        guide="Diagonal",
    )


def _given_model(words: Wording) -> TextTable:
    stated = words.settings.validation
    assert stated is not None
    rows = [table_row(name, short_text(value)) for name, value in sorted(stated.coefficients.items())]
    for time, survival in stated.survival_by_time(words.settings.times).items():
        rows.append(table_row(f"Baseline survival{_at_time(time, words)}", short_text(survival)))
    return TextTable(caption="The validated model", columns=("Term", "Given value"), rows=tuple(rows))


def _sentences(records: Sequence[ValidationMeasure], words: Wording, *, has_plot: bool) -> Iterator[str]:
    if any(record.measure.endswith("WithinSites") for record in records):
        yield "Discrimination within sites compares only patients of the same site."
    if not all(record.is_exact for record in records):
        yield "The overall AUC is approximate, since patients of different sites were compared by grouped risks."
    if words.result.events:
        yield "The standard errors of discrimination are those of the infinitesimal jackknife."
    if words.is_survival:
        yield (
            "For the validation, follow-up was cut off at the stated time. The observed risk, the Brier score and the "
            "AUC at that time were weighted by the inverse of each site's Kaplan\N{EN DASH}Meier probability of being "
            "uncensored."
        )
    regression = "a Cox regression stratified by site" if words.is_survival else "a regression of the outcome on it"
    yield (
        "The calibration intercept is the shift of the linear predictor that makes the expected outcomes equal the "
        f"observed ones, and the slope is its coefficient in {regression}."
    )
    if has_plot:
        yield "The calibration plot pools each site's tenths of the predictions, joined where counts were small."


TOPIC: Final = Topic(place=Place.CHECKS, lists=(VALIDATION, CALIBRATION, CURVE), write=_write)
