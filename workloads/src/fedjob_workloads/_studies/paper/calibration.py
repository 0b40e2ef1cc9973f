"""Turn the sums of the tenths of risk into the points of a calibration plot, none of which has a small count."""

import math
from collections.abc import Sequence

from fedjob_protocol._numerics.distributions import critical_value
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.schemas.validation import Performance, RiskGroup


class CalibrationPoint(Answer):
    """A group of rows with similar predictions."""

    time: float | None
    """The time at which a Cox model is assessed."""
    rows: int
    """The size of the group."""
    predicted: float
    """The mean of its predictions."""
    observed: float
    """The mean of its outcomes, for a Cox model weighted for censoring."""
    low: float
    """The lower limit of the 95% confidence interval, for a risk Wilson's."""
    high: float
    """The upper limit."""


def calibration_points(result: Performance, min_count: int, *, is_risk: bool) -> list[CalibrationPoint]:
    """Return the points from the lowest predictions up; none if the rows give only one."""
    runs: list[list[RiskGroup]] = []
    pending: list[RiskGroup] = []
    for tenth in result.groups:
        pending.append(tenth)
        joined = _joined(pending)
        if min(joined.events, joined.others) >= min_count:
            runs.append(pending)
            pending = []
    if len(runs) < 2:
        return []
    runs[-1] += pending
    points = [_point(_joined(run), result.time, is_risk=is_risk) for run in runs]
    return sorted(points, key=lambda point: point.predicted)


def _joined(groups: Sequence[RiskGroup]) -> RiskGroup:
    return RiskGroup(**{name: sum(getattr(group, name) for group in groups) for name in RiskGroup.model_fields})


def _point(group: RiskGroup, time: float | None, *, is_risk: bool) -> CalibrationPoint:
    z = critical_value(degrees=None)
    size = group.weights**2 / group.squared_weights
    mean = group.outcomes / group.weights
    variance = max(group.squared_outcomes / group.weights - mean**2, 0)
    added = z**2 if is_risk else 0.0  # Wilson's interval adds that many rows, half of them with the event
    centre = (size * mean + added / 2) / (size + added)
    margin = z * math.sqrt(size * variance + added / 4) / (size + added)
    return CalibrationPoint(
        time=time,
        rows=round(group.rows),
        predicted=group.predicted / group.rows,
        observed=mean,
        low=centre - margin,
        high=centre + margin,
    )
