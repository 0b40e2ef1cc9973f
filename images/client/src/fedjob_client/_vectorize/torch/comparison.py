"""Compare replayed steps with the trainer's own, on other batches, clients and weights than those recorded.

PyTorch reads some values without an operation, as in ``torch.tensor([x.sum()])``. A recording then holds them as
constants, which neither it nor a walk through the code can see.

This is the safety net of ``training.vectorize``, which records one step of a PyTorch trainer and replays it. It checks
the first batches before any training, and a sample of the later ones. One difference refuses vectorizing for all
clients of the process.
"""

import math
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final

import torch

from fedjob_client._vectorize.torch.batches import copied, described, watched_epoch
from fedjob_client._vectorize.torch.captured_state import Reach
from fedjob_client._vectorize.torch.layout import BlockLayout
from fedjob_client._vectorize.torch.program import Ref, block_of
from fedjob_client._vectorize.torch.recording import Library, Recording, generators_restored, step_of
from fedjob_client._vectorize.torch.replay import Replay
from fedjob_client.torch._batches import on_device
from fedjob_client.torch._loop import values_restored
from fedjob_client.torch._trainer import _NOTHING_TO_SHUFFLE

TRIAL_BATCHES: Final = 4
ROUNDING: Final = 1e-5
"""Up to this relative difference, a replay counts as equal to the real step."""
TOLERANCE: Final = 0.02
"""The relative difference that is allowed if a second recording shows the same operations.

A GPU may compute convolutions with 10 bits in one run, and with 23 in the other.
"""
VANISHING: Final = 1e-5
"""The absolute difference that is allowed in addition: a gradient that is zero in theory is all rounding error."""
RELATIVE_MOVE: Final = 0.1
ABSOLUTE_MOVE: Final = 0.01
"""Standard deviations by which weights are moved for a comparison. The second also moves zeros."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Outcome:
    gradients: Mapping[int, Any]
    written: Mapping[int, Any]
    """The model's tensors that the step changes itself, such as the statistics of BatchNorm."""
    metrics: Mapping[str, float]

    def equals(self, other: "_Outcome") -> bool:
        """Return whether all values are equal up to their last bits."""
        if self.metrics.keys() != other.metrics.keys() or self.gradients.keys() != other.gradients.keys():
            return False
        for name, value in self.metrics.items():
            if not math.isclose(value, other.metrics[name], rel_tol=ROUNDING):
                return False
        return _are_equal(self.gradients, other.gradients) and _are_equal(self.written, other.written)

    def is_far_from(self, other: "_Outcome") -> bool:
        """Return whether loss or gradients differ by more than a different choice of kernels explains.

        Other metrics are not compared: where two classes nearly tie, rounding alone changes the accuracy.
        """
        if self.gradients.keys() != other.gradients.keys():
            return True
        # Both comparisons are false for NaN, as intended: a model that has diverged is reported elsewhere.
        loss = other.metrics["loss"]
        if abs(self.metrics["loss"] - loss) > TOLERANCE * abs(loss) + VANISHING:
            return True
        return _distance(self.gradients, other.gradients) > TOLERANCE * _length(other.gradients) + VANISHING


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayComparison:
    """A recording, and a batch for which it is to stand in. Comparing changes neither trainer nor generators."""

    trainer: Any
    layout: BlockLayout
    library: Library
    reach: Reach
    recording: Recording
    batch: Any
    rows: int

    def check(self, *, moves_weights: bool) -> None:
        """Raise `SettingsError` if the replay differs, with the round's weights or with others near them."""
        self.layout.check_loaded(self.trainer.model)
        self._judge(self._real(), self._replayed(has_moved_weights=False))
        if not moves_weights:
            return
        with self._moved_weights():
            try:
                real = self._real()
            except (RuntimeError, ValueError):  # the weights may have a range, as a probability has
                return
            self._judge(real, self._replayed(has_moved_weights=True))

    def _judge(self, real: _Outcome, replayed: _Outcome) -> None:
        if replayed.equals(real):
            return
        # If a value of the batch was recorded as a constant, a second recording differs from the first.
        # Mere rounding leaves the two equal.
        again = self.library.record(self.trainer, self.layout, self.reach, self.batch, self.rows)
        if again.program.key != self.recording.program.key:
            raise self.library.reject(
                "a recorded step differs from the trainer's own on another batch, client or model, since forward, loss "
                "or metrics takes numbers out of a tensor, as torch.tensor([x.sum()]) does",
                "keep them in tensors, as with torch.stack",
            )
        if replayed.is_far_from(real):
            raise self.library.reject("a recorded step gives another loss or other gradients than the trainer's own")

    def _real(self) -> _Outcome:
        trainer = self.trainer
        program = self.recording.program
        state = self.layout.tensors(trainer.model)
        slots = self._written_slots()
        changing = [*trainer.model.buffers(), *(state[slot] for slot in slots)]
        with generators_restored(trainer.device), values_restored(changing):
            gradients, loss, measure = step_of(trainer, [state[slot] for slot in self.layout.learned], self.batch)
            metrics = {"loss": loss, **measure()}
            by_slot = zip(self.layout.learned, gradients, strict=True)
            with torch.no_grad():
                return _Outcome(
                    gradients={slot: gradient for slot, gradient in by_slot if gradient is not None},
                    written={slot: state[slot].clone() for slot in slots},
                    metrics={name: float(value) for name, value in metrics.items() if name in program.metrics},
                )

    def _replayed(self, *, has_moved_weights: bool) -> _Outcome:
        program = self.recording.program
        inputs: list[Any] = []
        described(self.batch, tensors=inputs)  # appends the batch's tensors
        inputs += [self.reach.tensors[number] for number in self.recording.constants]
        if program.draws:
            with generators_restored(self.trainer.device), torch.no_grad():
                inputs += [draw.ref.empty().copy_(draw.run()) for draw in program.draws]
        replay = Replay.of(program, self.layout.refs, is_wide=False, descends=False)
        with torch.inference_mode():
            if has_moved_weights or self._written_slots():
                state = [tensor.detach() for tensor in self.layout.tensors(self.trainer.model)]
                written = {slot: state[slot].clone() for slot in self._written_slots()}
                bound = replay.bind([written.get(slot, tensor) for slot, tensor in enumerate(state)])
            else:  # all clients of the round have the same weights
                written = {}
                bound = self.layout.bound_at_start(replay)
            gradients, tensors = replay.run(bound, list(map(block_of, inputs)), rate=0.0)
            computed = iter(map(float, tensors))
            metrics = {
                name: next(computed) if isinstance(value, Ref) else value for name, value in program.metrics.items()
            }
        refs = self.layout.refs
        shaped = {slot: block.as_strided(refs[slot].shape, refs[slot].strides) for slot, block in gradients.items()}
        return _Outcome(gradients=shaped, written=written, metrics=metrics)

    def _written_slots(self) -> set[int]:
        """Return the model's tensors that the step changes."""
        replay = Replay.of(self.recording.program, self.layout.refs, is_wide=False, descends=False)
        return replay.written_model_slots

    @contextmanager
    def _moved_weights(self) -> Iterator[None]:
        state = self.layout.tensors(self.trainer.model)
        generator = torch.Generator().manual_seed(0)
        try:
            for slot in self.layout.learned:
                weights = state[slot].detach()
                noise = torch.randn(weights.shape, generator=generator, device="cpu").to(weights.device)
                weights += noise * (RELATIVE_MOVE * weights.abs() + ABSOLUTE_MOVE)
            yield
        finally:
            self.layout.load(self.trainer.model)


def compare_first_batches(trainer: Any, layout: BlockLayout, library: Library, batch_size: int) -> bool:
    """Raise `SettingsError` if the first batches of a trainer are replayed wrongly. Return whether it has any."""
    has_compared = False
    with generators_restored(trainer.device):
        for loaded in _first_batches(trainer, batch_size):
            layout.check_loaded(trainer.model)
            trainer.model.train()
            rows = trainer.count(loaded)
            batch = copied(on_device(trainer.device, loaded))
            reach = library.code.reach(trainer)
            shelf = library.shelf(reach)
            is_single_row = rows == 1  # BatchNorm may refuse such a batch, so it is recorded separately
            description = described(batch, tensors=[]), is_single_row
            if description not in shelf or not shelf[description].fits(reach):
                shelf[description] = library.record(trainer, layout, reach, batch, rows)
                again = library.record(trainer, layout, reach, batch, rows)
                if again.program.key != shelf[description].program.key:
                    raise library.reject(
                        "forward, loss or metrics does something else in each call with the same batch"
                    )
            recording = shelf[description]
            if recording.program.is_skipped:
                continue
            comparison = ReplayComparison(
                trainer=trainer,
                layout=layout,
                library=library,
                reach=reach,
                recording=recording,
                batch=batch,
                rows=rows,
            )
            comparison.check(moves_weights=True)
            has_compared = True
    return has_compared


def _first_batches(trainer: Any, batch_size: int) -> Iterator[Any]:
    try:
        loader = trainer.make_loader("train", batch_size, torch.Generator().manual_seed(0))
        yield from islice(watched_epoch(loader, trainer.model), TRIAL_BATCHES)
    except ValueError as error:
        if not str(error).endswith(_NOTHING_TO_SHUFFLE):
            raise


def _are_equal(first: Mapping[int, Any], second: Mapping[int, Any]) -> bool:
    if all(torch.equal(tensor, second[slot]) for slot, tensor in first.items()):
        return True
    distance = _distance(first, second)
    allowed = ROUNDING * _length(second)
    return math.isfinite(allowed) and distance <= allowed


def _distance(first: Mapping[int, Any], second: Mapping[int, Any]) -> float:
    return math.hypot(*(float(torch.dist(tensor.double(), second[slot].double())) for slot, tensor in first.items()))


def _length(tensors: Mapping[int, Any]) -> float:
    return math.hypot(*(float(tensor.double().norm()) for tensor in tensors.values()))
