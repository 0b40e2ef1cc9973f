"""Foresee the last round that a schedule covers, by stepping it ahead as a pass has stepped it."""

import copy
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, Final, NamedTuple

from torch.optim import lr_scheduler

from fedjob_client.script._optimizers import optimizers_in, parts_of

ENDLESS_SCHEDULES: Final = (
    lr_scheduler.ConstantLR,
    lr_scheduler.CosineAnnealingWarmRestarts,
    lr_scheduler.CyclicLR,
    lr_scheduler.ExponentialLR,
    lr_scheduler.MultiStepLR,
    lr_scheduler.ReduceLROnPlateau,
    lr_scheduler.StepLR,
)
MAX_STEPS: Final = 1_000_000
"""The most that are foreseen. They take some seconds."""


class Pace(NamedTuple):
    """The calls by which a pass steps a schedule."""

    steps: int = 0
    """The calls of ``step()``."""
    offset: int | None = None
    """For a call such as ``step(epoch + 1)``: its argument minus the round."""
    positions: Mapping[str, tuple[float, float]] = {}
    """The first and the last argument of ``step`` and ``step_update``, if the script passes its own counters."""


def is_of_timm(schedule: Any) -> bool:
    """Return whether a schedule is a function of the epoch or update that the script passes to it."""
    return hasattr(type(schedule), "step_update")


def is_over(schedule: Any) -> bool:
    """Return whether a schedule has run out: all rates are 0, or its cosine rises again."""
    cosines = [part for part in parts_of(schedule) if isinstance(part, lr_scheduler.CosineAnnealingLR)]
    has_rate = any(group.get("lr") is None or group["lr"] > 0 for group in _groups(schedule))
    return not has_rate or any(part.last_epoch > part.T_max for part in cosines)


def last_covered(schedule: Any, pace: Pace, number: int, last_round: int) -> int | None:
    """Return the last of the rounds after ``number`` that has a step before the schedule `is_over`, if there is one."""
    covered = None
    # Some raise beyond their end, as OneCycleLR does.
    with _undone(schedule), suppress(ValueError, IndexError, ZeroDivisionError):
        for ahead in range(1, last_round - number + 1):
            is_covered = False
            for _ in _steps(schedule, pace, number, ahead):
                is_covered = is_covered or not is_over(schedule)
            covered = number + ahead if is_covered else covered
    return covered


def can_end(schedule: Any, pace: Pace, rounds: int) -> bool:
    """Return whether a schedule may end, and so many rounds of it can be foreseen."""
    if is_of_timm(schedule):
        follows_metric = any(isinstance(part, lr_scheduler.ReduceLROnPlateau) for part in parts_of(schedule))
        return bool(pace.positions) and not follows_metric and rounds <= MAX_STEPS
    has_steps = hasattr(schedule, "last_epoch") and not isinstance(schedule, ENDLESS_SCHEDULES)
    return has_steps and 0 < (pace.steps or pace.offset is not None) * max(rounds, 1) <= MAX_STEPS


def _steps(schedule: Any, pace: Pace, number: int, ahead: int) -> Iterator[None]:
    """Step a schedule through one round, and yield while it has rates that this round would use."""
    if not is_of_timm(schedule):
        # A pass may take more steps than the average one, as when it catches up.
        for _ in range(max(min(pace.steps, schedule.last_epoch // (number + ahead - 1)), 1)):
            yield
            schedule.step()
        return
    for share in (0, 0.5):
        for method, (first, last) in pace.positions.items():
            getattr(schedule, method)(last + int((ahead - 1 + share) * (int(last - first) + 1)))
        yield


@contextmanager
def _undone(schedule: Any) -> Iterator[None]:
    state = copy.deepcopy(schedule.state_dict())
    groups = _groups(schedule)
    saved = [dict(group) for group in groups]
    for group in groups:  # a rate may be a tensor, which changes in place
        group.update(copy.deepcopy({key: value for key, value in group.items() if key != "params"}))
    try:
        yield
    finally:
        schedule.load_state_dict(state)
        for group, settings in zip(groups, saved, strict=True):
            group.update(settings)


def _groups(schedule: Any) -> list[dict[str, Any]]:
    return [group for optimizer in optimizers_in(schedule) for group in optimizer.param_groups]
