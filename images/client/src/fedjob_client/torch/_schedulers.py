"""Keep the schedulers among a trainer's attributes at the job's round, although they count only the client's steps."""

from collections.abc import Iterator
from contextlib import contextmanager

from torch.optim.lr_scheduler import LRScheduler, ReduceLROnPlateau

from fedjob_client.errors import _MisuseError


@contextmanager
def following_round(trainer: object, number: int) -> Iterator[None]:
    """Step each scheduler for the rounds that the client has missed; raise if their length is unknown."""
    found = {id(item): item for item in vars(trainer).values() if isinstance(item, LRScheduler)}
    parts = {id(part) for item in found.values() for part in vars(item).get("_schedulers", ())}
    kept = [item for key, item in found.items() if key not in parts and not isinstance(item, ReduceLROnPlateau)]
    for scheduler in kept:
        # The scheduler itself has the last round and its steps, so that they are stored with it.
        last_round, steps = vars(scheduler).get("_fedjob_pace", (number, 0))
        for _ in range((number - 1 - last_round) * steps):
            scheduler.step()
    starts = [vars(scheduler).get("last_epoch", 0) for scheduler in kept]
    yield
    for scheduler, start in zip(kept, starts, strict=True):
        steps = vars(scheduler).get("last_epoch", 0) - start
        if steps and number > 1 and not start and "_fedjob_pace" not in vars(scheduler):
            raise _MisuseError(
                f"this client first trains in round {number}, but its {type(scheduler).__name__} is at the start; set "
                "training.learningRateSchedule and read config.learning_rate, or create it in fit from config.round"
            )
        vars(scheduler)["_fedjob_pace"] = number, steps
