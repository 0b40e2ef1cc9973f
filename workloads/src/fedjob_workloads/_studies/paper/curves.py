"""Copy a study's Kaplan-Meier curves into its report, without the counts that Table 1 by arm hides.

A curve comes with numbers at risk and events. At time 0, the number at risk is the size of the arm, and the events add
up to its total. So each is left out wherever the table hides that figure.

``min_count`` is the smallest count that is shown.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._report.document import ArmRow, ArmTable, AtRisk, CurvePoint, GroupSurvival
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.schemas.result import StudyResult, Survival, TableOne

ALL: Final = "all"
"""The name of the curve of all rows."""


def group_curves(result: StudyResult, arms: ArmTable, names: Names, min_count: int) -> Iterator[GroupSurvival]:
    """Yield each curve. A curve of a few rows would be a list of their times, so it has no points."""
    survival = result.survival or Survival()
    baseline = result.baseline or TableOne()
    true_sizes: dict[str | None, int] = {group.level: group.rows for group in baseline.groups}
    by = arms.by or ""
    curves = {ALL if curve.group is None else names.level_of(by, curve.group): curve for curve in survival.curves}
    has_groups = any(curve.group is not None for curve in survival.curves)
    groups = arms.rows.groups if has_groups else ()
    for name in dict.fromkeys([*groups, *curves]):  # an empty arm looks like a small one
        curve = curves.get(name)
        if curve is None or true_sizes.get(curve.group, result.flow.analysed) < min_count:
            yield GroupSurvival(group=name)
            continue
        is_size_shown = _shown_count(arms.rows, name) is not None
        events = _shown_count(arms.events, name)
        is_shown = {"at_risk": is_size_shown, "events": events is not None}
        hidden_fields = {name for name, shown in is_shown.items() if not shown}
        points = (point.model_dump(by_alias=False, exclude=hidden_fields) for point in curve.points)
        at_risk = zip(survival.ticks, curve.at_risk, strict=False)
        yield GroupSurvival(
            group=name,
            median=curve.median,
            median_low=curve.median_low,
            median_high=curve.median_high,
            events=events,
            time_at_risk=curve.time_at_risk if is_size_shown else None,  # divided by the mean time, it gives the size
            points=tuple(CurvePoint(**fields) for fields in points),
            at_risk=tuple(AtRisk(time=time, count=count if is_size_shown else None) for time, count in at_risk),
        )


def _shown_count(row: ArmRow | None, arm: str) -> int | None:
    """Return an arm's count in a line of the table, or the total for `ALL`; ``None`` if it is hidden."""
    if row is None:
        return None
    return row.groups.get(arm, row.overall).count
