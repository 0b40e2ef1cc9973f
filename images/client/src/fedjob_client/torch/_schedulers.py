"""Keep the schedulers among a trainer's attributes at the job's round, although they count only the client's steps."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from torch.optim.lr_scheduler import LRScheduler, ReduceLROnPlateau

from fedjob_client.errors import _MisuseError

_PACE: Final = "_fedjob_pace"
"""The attribute with a scheduler's last round and its steps in that round. They are thus stored with it."""


def _outer_schedulers(trainer: object) -> list[LRScheduler]:
    """Return the schedulers that count steps, without those that another one steps, as ``SequentialLR`` does."""
    found = {id(item): item for item in vars(trainer).values() if isinstance(item, LRScheduler)}
    inner = {id(part) for item in found.values() for part in vars(item).get("_schedulers", ())}
    return [item for key, item in found.items() if key not in inner and not isinstance(item, ReduceLROnPlateau)]


@contextmanager
def following_round(trainer: object, number: int) -> Iterator[None]:
    """Step each scheduler for the rounds that the client has missed; raise if their length is unknown."""
    schedulers = _outer_schedulers(trainer)
    for scheduler in schedulers:
        last_round, steps = vars(scheduler).get(_PACE, (number, 0))
        for _ in range((number - 1 - last_round) * steps):
            scheduler.step()
    starts = [vars(scheduler).get("last_epoch", 0) for scheduler in schedulers]
    yield
    for scheduler, start in zip(schedulers, starts, strict=True):
        steps = vars(scheduler).get("last_epoch", 0) - start
        if steps and number > 1 and not start and _PACE not in vars(scheduler):
            raise _MisuseError(
                f"this client first trains in round {number}, but its {type(scheduler).__name__} is at the start; set "
                "training.learningRateSchedule and read config.learning_rate, or create it in fit from config.round"
            )
        vars(scheduler)[_PACE] = number, steps
