"""Report the median follow-up, survival at the stated ``times``, and the stratified log-rank test."""

from collections.abc import Sequence
from typing import Final

from fedjob_operator._report.numerals import short_text
from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.by_time import CurveGroups, Probability, outcome_of_test
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Exhibit, Remark
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.survival import MedianFollowUp
from fedjob_workloads._tables.formula.terms import label


class FollowUpTime(Answer):
    """The median follow-up of all rows, by the reverse Kaplan-Meier method."""

    median: float | None = None
    """`None` if it is not reached, or if only its bounds are known. With `times` or `competing`, it is exact."""
    at_least: float | None = None
    """Its lower bound; `None` if it is not reached."""
    at_most: float | None = None
    """Its upper bound, if one is known."""


_FOLLOW_UP: Final = RecordList("follow_up", FollowUpTime, "With curves: one record with the median follow-up.")
_STATED: Final = RecordList(
    "survival_at", Probability, "With `times`: each group's survival at these times.", keys=("group", "time")
)
_LOG_RANK: Final = RecordList(
    "stratified_log_rank",
    HypothesisTest,
    "With strata, `by`, and `times` or `periods`: one record with the log-rank test within the strata.",
    keys=("name",),
)


def _write(words: Wording, report: Paper) -> Passage | None:
    summary = words.result.survival_summary
    groups = CurveGroups(words, report)
    if summary is None or not groups.is_shown(None):
        return None
    records: dict[RecordList, Sequence[Answer]] = {}
    exhibits: list[Exhibit] = []
    methods = []
    if follow_up := summary.follow_up:
        records[_FOLLOW_UP] = [FollowUpTime(**follow_up.model_dump(by_alias=False))]
        exhibits.append(Remark(text=f"The median follow-up was {_median(follow_up, words)}."))
        methods.append("The median follow-up was estimated by the reverse Kaplan\N{EN DASH}Meier method.")
    if test := summary.stratified_log_rank:
        strata = " and ".join(map(words.name_of, words.formula.strata))
        records[_LOG_RANK] = [test]
        exhibits.append(Remark(text=f"Log-rank test, stratified by {strata}: {outcome_of_test(test)}."))
        methods.append(f"Groups were compared by the log-rank test stratified by {strata}.")
    if stated := [each for each in summary.stated if groups.is_shown(each.group)]:
        records[_STATED] = [Probability(**groups.fields(each)) for each in stated]
        kind = "Weighted" if words.settings.propensity else "Unadjusted"
        exhibits.append(groups.table("Probability of no event", stated, f"{kind} Kaplan\N{EN DASH}Meier estimates."))
    return Passage(records=records, exhibits=exhibits, methods=methods)


def _median(follow_up: MedianFollowUp, words: Wording) -> str:
    if follow_up.at_least is None:
        return "not reached, since too few observations were censored"
    assert words.formula.time is not None
    unit = words.names.unit(label((words.formula.time,))) or f"(in the unit of {words.time})"
    at_least = short_text(follow_up.at_least)
    if follow_up.at_most is None:
        return f"at least {at_least} {unit}"
    at_most = short_text(follow_up.at_most)
    return f"{at_least} {unit}" if at_least == at_most else f"between {at_least} and {at_most} {unit}"


TOPIC: Final = Topic(place=Place.OUTCOMES, lists=(_FOLLOW_UP, _STATED, _LOG_RANK), write=_write)
