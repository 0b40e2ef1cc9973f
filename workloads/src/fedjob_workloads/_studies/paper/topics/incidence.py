"""Report the cumulative incidence of the studied event and of the competing one, with Gray's tests.

Each of these two causes has a figure, in the place of the Kaplan-Meier curves, and a table of the stated ``times``.
"""

from collections.abc import Sequence
from typing import Final

from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.by_time import CurveGroups, Probability, cause_title, outcome_of_test
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Chart, ChartPoint, Exhibit, Remark, Series, step_series
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.survival import IncidenceCurve

_METHOD: Final = "Aalen\N{EN DASH}Johansen"


class Incidence(Probability):
    """The probability that a cause has occurred by a time."""

    cause: str
    """The values of `positive`, or those of `competing`."""


_KEYS: Final = ("cause", "group", "time")
_CURVES: Final = RecordList(
    "incidence", Incidence, "With `competing`: a record for each step of each cumulative incidence curve.", keys=_KEYS
)
_STATED: Final = RecordList(
    "incidence_at", Incidence, "With `competing` and `times`: the cumulative incidence at these times.", keys=_KEYS
)
_TESTS: Final = RecordList(
    "gray_tests", HypothesisTest, "With `competing` and `by`: Gray's test, named after each cause.", keys=("name",)
)


def _write(words: Wording, report: Paper) -> Passage | None:
    risks = words.result.competing
    if risks is None:
        return None
    groups = CurveGroups(words, report)
    records: dict[RecordList, list[Answer]] = {_CURVES: [], _STATED: [], _TESTS: []}
    exhibits: list[Exhibit] = []
    points = (point for cause in risks.causes for curve in cause.curves for point in curve.points)
    has_errors = any(point.standard_error is not None for point in points)
    intervals = ", with pointwise 95 % confidence intervals" if has_errors else ""
    for figure, cause in zip(("incidence", "incidence-competing"), risks.causes, strict=True):
        name = words.outcome_values(cause.levels, " or ")
        subject = f"Cumulative incidence of {cause_title(cause, words)}"
        if curves := [curve for curve in cause.curves if groups.is_shown(curve.group)]:
            records[_CURVES] += [
                Incidence(cause=name, group=groups.name(curve.group), **point.model_dump(by_alias=False))
                for curve in curves
                for point in curve.points
            ]
            chart = Chart(
                name=figure,
                caption=f"{subject}: {_METHOD} estimates{intervals}.",
                x_label=words.time_axis,
                y_label="Cumulative incidence",
                series=tuple(_series(curve, risks.ticks, groups) for curve in curves),
                x_ticks=risks.ticks,
            )
            exhibits.append(chart)
        if stated := [each for each in cause.stated if groups.is_shown(each.group)]:
            records[_STATED] += [Incidence(cause=name, **groups.fields(each)) for each in stated]
            exhibits.append(groups.table(subject, stated, f"Unadjusted {_METHOD} estimates."))
        if cause.gray:
            records[_TESTS].append(cause.gray.model_copy(update={"name": name}))
            compared = f"{cause_title(cause, words)}, by {words.names.noun(cause.gray.name)}"
            exhibits.append(Remark(text=f"Gray's test of {compared}: {outcome_of_test(cause.gray)}."))
    _, competing = risks.causes
    methods = [f"The competing event was {cause_title(competing, words)}; times without either event were censored."]
    if records[_CURVES]:
        comparison = ", and compared by Gray's test" if records[_TESTS] else ""
        methods.append(f"Cumulative incidence was estimated by the {_METHOD} method{comparison}.")
    return Passage(records=records, exhibits=exhibits, methods=methods)


def _series(curve: IncidenceCurve, ticks: Sequence[float], groups: CurveGroups) -> Series:
    at_risk = tuple(groups.at_risk(curve.group, count) for count in curve.at_risk)
    points = [ChartPoint(x=0, y=0, low=0, high=0)]
    points += [ChartPoint(x=point.time, y=point.estimate, low=point.low, high=point.high) for point in curve.points]
    return step_series(groups.title(curve.group), points, ticks, at_risk)


TOPIC: Final = Topic(place=Place.OUTCOMES, lists=(_CURVES, _STATED, _TESTS), write=_write)
