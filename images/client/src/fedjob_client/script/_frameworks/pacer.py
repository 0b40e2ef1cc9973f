"""Count the epochs and steps of a library's loop, and move to the next round when one is complete."""

import logging
import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol, TypeAlias

from fedjob_client._instrumentation.step_meter import StepMeter, meter_of
from fedjob_client.errors import ScriptFaultError, _MisuseError
from fedjob_client.randomness import privacy_source
from fedjob_client.script._context import launch
from fedjob_client.script._frameworks.loaders import continue_epoch, order_epoch, replace_own_seeds
from fedjob_client.script._frameworks.schedule import Horizon
from fedjob_client.script._frameworks.streams import Place, Stream, is_stream
from fedjob_client.script._round import Round
from fedjob_client.script._schedules import without_steps
from fedjob_protocol.training import TrainingConfig

log = logging.getLogger(__name__)

StartRounds: TypeAlias = Callable[[Any, list[Any], Callable[[], dict[str, Any]] | None, Sequence[Any]], Iterator[Round]]
"""Calls `script.rounds` with a trainer's model, state, evaluation and loaders, and with the options of the script."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingData:
    """The data of one epoch."""

    loaders: Sequence[Any]
    examples: int | None
    """``None`` for streams without a length."""
    batches: int
    accumulation: int
    """The batches of a step."""
    processes: int

    @property
    def steps(self) -> int:
        """The steps of the optimizer."""
        return math.ceil(self.batches / self.accumulation)


@dataclass(kw_only=True)
class Position:
    """A client's place in its data and in the job, which is a part of its state."""

    epoch: int = 0
    """Finished passes over the data."""
    step: int = 0
    """Finished steps of the current pass."""
    seed: int = 0
    """The seed of the current pass's order."""
    round: int | None = 0
    """The last round that the client has begun; ``None`` if its state does not tell."""
    missed: int = 0
    """The steps of the rounds in which the client has not trained."""
    streams: tuple[tuple[int, ...], ...] = ()
    """For streamed data: the `Place` in each loader. Their passes are not the library's epochs."""


class Loop(Protocol):
    """The loop of a library's trainer."""

    position: Position

    def horizons(self) -> list[Horizon]:
        """Return the ends of the script's schedules, for the trainer's current counters."""

    def catch_up(self, steps: int, epochs: int, /) -> None:
        """Move the counters and the schedules on, as if the client had trained."""


@dataclass(slots=True, kw_only=True)
class _Tally:
    """The progress within one round."""

    round: Round
    meter: StepMeter
    epochs: int = 0
    """Epochs that have begun."""
    steps: int = 0
    steps_before_epoch: int = 0
    streamed: Counter[Stream] = field(default_factory=Counter)
    """The examples that the steps have taken from each stream."""
    rate: float | None = None
    """The highest learning rate of a step, if the optimizer has one."""
    loss_sum: Any = 0.0
    loss_weight: int = 0


class Pacer:
    """Divides an endless training loop into rounds. A round always begins with an epoch of the library.

    If the last round has ended within a pass over the data, that epoch has only the rest of the pass.

    Args:
        rounds: The result of `script.rounds`.
        data: The training data.
        optimizers: The optimizers whose learning rates are watched.
        loop: The library's loop.
    """

    def __init__(self, rounds: Iterator[Round], data: TrainingData, optimizers: Sequence[Any], loop: Loop) -> None:
        if data.steps == 0:
            raise _MisuseError("the training data give no batch; add examples, or lower the script's batch size")
        self._rounds = rounds
        self._data = data
        self._optimizers = optimizers
        self._loop = loop
        self._streams: list[Stream] = []
        self._tally = self._begin_round()

    @property
    def steps_left(self) -> int | None:
        """The steps that remain in this round; ``None`` if it is measured in epochs."""
        local_steps = self._tally.round.config.local_steps
        return None if local_steps is None else local_steps - self._tally.steps

    @property
    def is_cut(self) -> bool:
        """True if the round is complete within a pass over the data."""
        return self.steps_left == 0 and self._loop.position.step < self._data.steps

    @property
    def ends_epoch(self) -> bool:
        """True if the round or the pass over the data is complete."""
        return self.steps_left == 0 or self._loop.position.step >= self._data.steps

    @property
    def _is_complete(self) -> bool:
        if self.steps_left is None:
            return self._tally.epochs >= self._tally.round.config.epochs
        return self.steps_left <= 0

    def end_epoch(self) -> None:
        """If the round is complete, hand it in and wait for the next. That may set back all kept state."""
        if self._tally.steps == self._tally.steps_before_epoch:
            raise _MisuseError("an epoch of the script took no step; check that its data can be read more than once")
        if not self.is_cut:
            self._end_pass()
        if self._is_complete:
            self._report()
            self._tally = self._begin_round()

    def begin_epoch(self) -> None:
        """Order the data for an epoch."""
        tally = self._tally
        position = self._loop.position
        loaders = self._data.loaders
        if position.step >= self._data.steps:  # the data have shrunk since the last round
            self._end_pass()
        seed = tally.round.seed + tally.epochs * len(loaders)
        is_secret = privacy_source() is not None  # such a seed must not reach the disk
        if not position.step and not position.streams and not is_secret:
            position.seed = seed
        is_cutting = position.step or (tally.round.config.local_steps or 0) % self._data.steps
        tally.epochs += 1
        tally.steps_before_epoch = tally.steps
        is_streamed = self._streams or position.streams or self._data.examples is None
        if is_streamed or (is_cutting and any(map(is_stream, loaders))):
            self._continue_streams()
            return
        for place, loader in enumerate(loaders):
            order_epoch(loader, position.epoch, seed + place)
            if launch().has_origin:  # the earlier job has used the script's own orders
                replace_own_seeds(loader, position.seed + place)
            if is_cutting:
                continue_epoch(loader, (position.seed or seed) + place, position.step * self._data.accumulation)

    def _continue_streams(self) -> None:
        position = self._loop.position
        loaders = self._data.loaders
        if not all(map(is_stream, loaders)):
            raise _MisuseError(
                "a round can continue streamed data only if each training loader is a DataLoader over an "
                "IterableDataset; make all of them so, or none"
            )
        if not self._streams:
            self._streams = [Stream(loader, self._data.processes) for loader in loaders]
        places = position.streams or [()] * len(loaders)
        for number, (stream, place) in enumerate(zip(self._streams, places, strict=True)):
            stream.move_to(Place(*place), position.seed + number)

    def begin_step(self) -> None:
        """Count a step of the optimizer, before the schedule moves on."""
        tally = self._tally
        tally.steps += 1
        position = self._loop.position
        batches_left = self._data.batches - position.step * self._data.accumulation
        for stream in self._streams:
            tally.streamed[stream] += stream.use(min(self._data.accumulation, batches_left))
        position.streams = tuple(tuple(stream.place) for stream in self._streams)
        position.step += 1
        rate = self._rate()
        if rate is not None:
            tally.rate = max(rate, tally.rate or 0.0)

    def add_loss(self, loss: Any, weight: int = 1) -> None:
        """Add to the round's mean loss. A tensor stays on its device until the round ends."""
        self._tally.loss_sum += loss * weight
        self._tally.loss_weight += weight

    def sample_loss(self, unlogged: Any = 0.0, weight: int = 0) -> None:
        """Show the round's mean loss in the status, with a sum of further losses that have not been added yet."""
        tally = self._tally
        tally.meter.sample_loss(tally.loss_sum + unlogged if weight else tally.loss_sum, tally.loss_weight + weight)

    def _begin_round(self) -> _Tally:
        current = next(self._rounds)
        steps = self._steps_of(current.config)
        plan = current._plan  # noqa: SLF001 - not for scripts
        rounds_left = max((plan.last_round or 0) - current.number, 0) + 1
        position = self._loop.position
        missed = 0 if position.round is None else (current.number - 1 - position.round) * steps
        for horizon in self._loop.horizons():
            replace(horizon, used=horizon.used + missed).check(
                self._steps_of(plan.training or current.config), rounds_left
            )
        if missed:
            epochs = (position.missed % self._data.steps + missed) // self._data.steps
            position.missed += missed
            with without_steps():
                self._loop.catch_up(missed, epochs)
        position.round = current.number
        meter = meter_of(current.config)
        meter.planned_steps = steps
        return _Tally(round=current, meter=meter)

    def _steps_of(self, training: TrainingConfig) -> int:
        if self._data.examples is None and not training.local_steps:
            raise _MisuseError(
                "the training data are a stream without a length, so a round cannot be measured in epochs; "
                "set training.localSteps in the manifest"
            )
        return training.local_steps or training.epochs * self._data.steps

    def _end_pass(self) -> None:
        self._loop.position.epoch += 1
        self._loop.position.step = 0

    def _report(self) -> None:
        tally = self._tally
        metrics = {}
        if tally.loss_weight:
            metrics["loss"] = float(tally.loss_sum) / tally.loss_weight
        if tally.rate is not None:
            metrics["learning_rate"] = tally.rate
        if tally.rate == 0:
            self._check_warm_up()
        # Only the first process has to read a stream, and only its figures count.
        streamed = max(sum(stream.distinct(examples) for stream, examples in tally.streamed.items()), 1)
        examples = streamed if self._data.examples is None else self._data.examples
        tally.round.report(num_examples=examples, metrics=metrics)

    def _check_warm_up(self) -> None:
        """Accept a round at the rate 0 only if the rate rises afterwards."""
        found = f"the script's learning rate was not above 0 in any step of round {self._tally.round.number}"
        if (self._rate() or 0) <= 0:
            raise ScriptFaultError(f"{found}; lengthen its schedule so that it covers all rounds, or lower spec.rounds")
        log.warning("%s; it rises in the next", found)

    def _rate(self) -> float | None:
        rates = [group.get("lr") for optimizer in self._optimizers for group in optimizer.param_groups]
        return max((float(rate) for rate in rates if rate is not None), default=None)
