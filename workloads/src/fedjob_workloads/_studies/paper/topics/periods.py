"""Report the hazard ratios of one term in each of the ``periods``, and the test that they are equal."""

from collections.abc import Sequence
from typing import Any, Final

from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_workloads._studies.paper.by_time import (
    HazardRatio,
    hazard_cells,
    hazard_fields,
    hazard_title,
    is_spline,
    missing_estimates,
    outcome_of_test,
    time_text,
)
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Remark, TextTable, table_row
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.wording import Wording


class PeriodRatio(HazardRatio):
    """A coefficient of the model with periods."""

    start: float
    """The time after which it holds."""
    stop: float | None = None
    """The time up to which it holds; `None` for the end of follow-up."""


_RATIOS: Final = RecordList(
    "periods",
    PeriodRatio,
    "With `periods`: a record for each period of the divided term, and then for that model's other terms.",
    keys=("term", "start"),
)
_TEST: Final = RecordList(
    "period_test", HypothesisTest, "With `periods`: one record with the test that they do not differ.", keys=("name",)
)


def _write(words: Wording, _report: Paper) -> Passage | None:
    model = words.result.periods
    if model is None:
        return None
    if model.reason:
        return Passage(exhibits=[Remark(text=f"There are no hazard ratios by period: {model.reason}.")])
    cuts = words.settings.periods
    hazards = sorted(model.coefficients, key=lambda hazard: hazard.period is None)
    ratios = [PeriodRatio(**_limits(cuts, hazard.period), **hazard_fields(hazard, words)) for hazard in hazards]
    variable = words.names.noun(hazards[0].parts[0].variable)
    ratio = words.ratio or "hazard ratio"
    divided = f"the follow-up divided at {', '.join(map(time_text, cuts))}"
    method = f"A further Cox model gave {variable} a {ratio} for each period, with {divided}"
    comparison = "Too few periods have an estimate to test whether they differ."
    if model.test:
        kind = "likelihood-ratio" if model.test.method == "LikelihoodRatio" else "Wald"
        method += f"; the periods were compared by a {kind} test"
        comparison = f"Difference between the periods ({kind} test): {outcome_of_test(model.test)}."
    rows = (
        table_row(hazard_title(hazard, words), _period(record), *hazard_cells(hazard, words))
        for hazard, record in zip(hazards, ratios, strict=True)
        if not is_spline(hazard)
    )
    caveat = "A later period compares only those who have had no event until then."
    table = TextTable(
        caption=f"{ratio.capitalize()}s of {variable} by period",
        columns=("Term", words.time_axis, f"{ratio.capitalize()} (95 % CI)", "p"),
        rows=tuple(rows),
        legend=" ".join([caveat, *missing_estimates(hazards, words)]),
        text_columns=2,
        is_printed=True,
    )
    return Passage(
        records={_RATIOS: ratios, _TEST: [words.names.test(model.test)] if model.test else []},
        exhibits=[table, Remark(text=comparison)],
        methods=[f"{method}."],
        caveats=[f"The {ratio} of {variable} is an average over the periods."],
    )


def _limits(cuts: Sequence[float], period: int | None) -> dict[str, Any]:
    if period is None:
        return {"start": 0.0}
    limits = (0.0, *cuts, None)
    return {"start": limits[period], "stop": limits[period + 1]}


def _period(ratio: PeriodRatio) -> str:
    limits = []
    if ratio.start:
        limits.append(f"after {time_text(ratio.start)}")
    if ratio.stop:
        limits.append(f"up to {time_text(ratio.stop)}")
    return ", ".join(limits) or "all"


TOPIC: Final = Topic(place=Place.TERMS, lists=(_RATIOS, _TEST), write=_write)
