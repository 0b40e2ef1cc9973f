"""Report how the arms overlap by their mean log odds of treatment, which need no consent to a histogram.

Such a mean combines the means in the table of balance. If that hides any, only a coarse difference is shown here.
"""

from typing import Final

from fedjob_operator._report.numerals import count_text, number_text
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import TextTable, table_row
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.topics.propensity_balance import shows_all_means
from fedjob_workloads._studies.paper.weighted_arms import arm_titles
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.propensity.log_odds import FAR_APART


class ScoreDistance(Answer):
    """The arms' scores before weighting. Figures are rounded, and absent if they could reveal a small count."""

    measure: str = "log odds"
    """The scale of the propensity score."""
    untreated: float | None = None
    """The mean of the untreated."""
    treated: float | None = None
    """That of the treated."""
    deviation: float | None = None
    """The pooled standard deviation within the arms."""
    difference: float
    """The treated mean less the untreated one, in those deviations."""


SUMMARY: Final = RecordList(
    "overlap_summary", ScoreDistance, "With `propensity`: how far the arms' scores lie apart.", keys=("measure",)
)


def _write(words: Wording, report: Paper) -> Passage | None:
    stored = words.result.propensity
    if stored is None:
        return None
    odds = stored.log_odds
    if odds is None:
        return Passage(notes=["there is no table of overlap, since some patients' log odds of treatment are infinite"])
    legend = (
        "SD: standard deviation within the arms. SMD: the treated mean less the untreated one, divided by it. "
        f"Above {FAR_APART}, the overlap is poor; a smaller SMD does not rule out single extreme scores."
    )
    if shows_all_means(words, stored, report):
        decimals = 2
        untreated, treated, deviation = (round(figure, decimals) for figure in (*odds.means, odds.deviation))
        difference = round(odds.difference, decimals)
        record = ScoreDistance(untreated=untreated, treated=treated, deviation=deviation, difference=difference)
    else:
        decimals = 1
        record = ScoreDistance(difference=round(odds.difference, decimals))
        legend += " Figures that could reveal a small count are left out."
    figures = (record.untreated, record.treated, record.deviation, record.difference)
    cells = (count_text(None) if figure is None else number_text(figure, decimals) for figure in figures)
    table = TextTable(
        caption="Overlap of the propensity scores before weighting",
        columns=("Scale", *(f"{arm}, mean" for arm in arm_titles(words, stored)), "Pooled SD", "SMD"),
        rows=(table_row("Log odds", *cells),),
        legend=legend,
        is_printed=True,
    )
    methods = ["Overlap was assessed by the standardised difference of the log odds of the propensity score."]
    return Passage(records={SUMMARY: [record]}, exhibits=[table], methods=methods)


TOPIC: Final = Topic(place=Place.DESIGN, lists=(SUMMARY,), write=_write)
