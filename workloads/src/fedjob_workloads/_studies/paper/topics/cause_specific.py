"""Report a Cox model for the studied event beside one for the competing event, and explain the main ratios.

Only both causes together explain a cumulative incidence: a term that raises the hazard of death lowers the incidence of
relapse, even if it leaves the hazard of relapse alone.
"""

from typing import Final

from fedjob_workloads._studies.paper.by_time import (
    HazardRatio,
    cause_title,
    hazard_cells,
    hazard_fields,
    hazard_title,
    is_spline,
    missing_estimates,
)
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import TextTable, table_row
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.wording import Wording


class CauseRatio(HazardRatio):
    """A coefficient of the Cox model in which the other cause is censored."""

    cause: str
    """The values of `positive`, or those of `competing`."""


_RATIOS: Final = RecordList(
    "cause_specific", CauseRatio, "With `competing`: a record for each cause and coefficient.", keys=("term", "cause")
)
_OF_HAZARDS: Final = "A cause-specific hazard ratio compares the rates among those who have had neither event."
_OF_INCIDENCE: Final = (
    "A subdistribution hazard ratio above 1 means a higher cumulative incidence, which can also result from fewer "
    "competing events."
)


def _write(words: Wording, _report: Paper) -> Passage | None:
    risks = words.result.competing
    if risks is None or not words.formula.terms:
        return None
    event, competing = risks.causes
    ratios = [
        CauseRatio(cause=words.outcome_values(cause.levels, " or "), **hazard_fields(hazard, words))
        for cause in risks.causes
        for hazard in cause.hazards
    ]
    rows = (
        table_row(hazard_title(own, words), *hazard_cells(own, words), *hazard_cells(other, words))
        for own, other in zip(event.hazards, competing.hazards, strict=True)
        if not is_spline(own)
    )
    legend = "Each cause has a Cox model with all terms, in which the other cause is censored."
    table = TextTable(
        caption="Cause-specific hazard ratios (95 % CI)",
        columns=("Term", cause_title(event, words), "p", cause_title(competing, words), "p"),
        rows=tuple(rows),
        legend=" ".join([legend, *missing_estimates([*event.hazards, *competing.hazards], words)]),
        is_printed=True,
    )
    methods = ["The cause-specific hazards of both events were modelled by Cox regressions that censored the other."]
    is_fine_gray = words.family.models_subdistribution
    if is_fine_gray:
        scope = "within each stratum" if words.formula.strata else "of all observations"
        methods.append(
            f"The Fine\N{EN DASH}Gray model was weighted by the Kaplan\N{EN DASH}Meier curve of censoring {scope}, "
            "and its standard errors allow for the estimation of that curve."
        )
    caveat = _OF_INCIDENCE if is_fine_gray else _OF_HAZARDS
    return Passage(records={_RATIOS: ratios}, exhibits=[table] if table.rows else [], methods=methods, caveats=[caveat])


TOPIC: Final = Topic(place=Place.TERMS, lists=(_RATIOS,), write=_write)
