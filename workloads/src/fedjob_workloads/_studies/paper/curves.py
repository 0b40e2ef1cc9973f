"""The survival curves, without the counts that Table 1 hides."""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._report.document import ArmTable, AtRisk, CurvePoint, GroupSurvival
from fedjob_protocol._schemas.study_result import StudyResult, Survival
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.paper.names import Names

ALL: Final = "all"


def group_curves(result: StudyResult, arms: ArmTable, names: Names, least: int) -> Iterator[GroupSurvival]:
    """Yield each curve. That of a few rows would be a list of their times, so it has no points."""
    survival = result.survival or Survival()
    sizes: dict[str | None, int] = {each.level: each.rows for each in result.baseline.groups} if result.baseline else {}
    for curve in survival.curves:
        name = ALL if curve.group is None else names.level(name_key(arms.by or ""), curve.group)
        if sizes.get(curve.group, result.flow.analysed) < least:
            yield GroupSurvival(group=name)
            continue
        rows, events = (row.groups.get(name, row.overall).count if row else None for row in (arms.rows, arms.events))
        hidden = {field for field, count in (("at_risk", rows), ("events", events)) if count is None}
        at_risk = zip(survival.ticks, curve.at_risk, strict=False)
        yield GroupSurvival(
            group=name,
            median=curve.median,
            median_low=curve.median_low,
            median_high=curve.median_high,
            events=events,
            time_at_risk=rows and curve.time_at_risk,  # over the mean time, it gives the rows
            points=tuple(CurvePoint(**point.model_dump(by_alias=False, exclude=hidden)) for point in curve.points),
            at_risk=tuple(AtRisk(time=time, count=rows and count) for time, count in at_risk),
        )
