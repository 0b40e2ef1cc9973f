"""Record one training step of a `TorchTrainer`, and cache the recordings, for ``training.vectorize``.

A recording holds the operations of ``forward``, ``loss``, the backward pass and ``metrics`` for one shape of batch. It
may serve another client only if that trainer has an equal `Reach`. Code with side effects that a replay would lose,
such as drawing from NumPy, is refused here.

The operations form a `Program`. Its slots are first the model's tensors, then the batch's.
"""

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

import numpy as np
import torch
import xxhash

from fedjob_client._vectorize.torch.batches import copied, described
from fedjob_client._vectorize.torch.captured_state import Code, Reach
from fedjob_client._vectorize.torch.layout import BlockLayout
from fedjob_client._vectorize.torch.program import Program, Ref
from fedjob_client._vectorize.torch.recorder import Recorder
from fedjob_client._vectorize.torch.refusals import refusal
from fedjob_client._vectorize.torch.sampling import Sampling
from fedjob_client.errors import SettingsError
from fedjob_client.torch._single_rows import SINGLE_VALUE
from fedjob_client.torch._tensor_roles import _unread
from fedjob_client.torch._tensors import fingerprint

KEPT_CALLS: Final = 50_000
"""The cache is emptied when its recordings have more operations than this."""


@dataclass(frozen=True, slots=True)
class Recording:
    """A program, and where a trainer has its constants."""

    program: Program
    constants: Sequence[int]
    """Positions in `Reach.tensors`."""
    values: Sequence[Any] | None
    """The fingerprints of the constants, if the program depends on them."""

    def fits(self, reach: Reach) -> bool:
        """Return whether it holds for a trainer of the same shelf, whose constants may have other values."""
        return self.values is None or self.values == _fingerprints(reach, self.constants)


class Library:
    """The recordings of one class of trainer. They only save time: a result is the same without them."""

    def __init__(self, kind: type) -> None:
        self.code = Code.of(kind)
        self.is_checked = False
        """True once a step has been compared with the loop's."""
        self.sampling = Sampling()
        self._rejection: str | None = None
        self._shelves: dict[Any, dict[Any, Recording]] = {}
        self._programs: dict[bytes, Program] = {}
        self._calls = 0

    def reject(self, cause: str, remedy: str | None = None) -> SettingsError:
        """Return the refusal for a wrong replay. It holds for all clients, since most steps are not compared."""
        error = refusal(cause, remedy)
        self._rejection = str(error)
        return error

    def check_trusted(self) -> None:
        """Raise `SettingsError` if any replay was found to be wrong."""
        if self._rejection:
            raise SettingsError(self._rejection)

    def shelf(self, reach: Reach) -> dict[Any, Recording]:
        """Return the recordings for trainers with this reach, by the description of the batch."""
        if self._calls > KEPT_CALLS:
            self._shelves = {}
            self._programs = {}
            self._calls = 0
            self.sampling.forget_programs()
        return self._shelves.setdefault(reach.tokens, {})

    def record(self, trainer: Any, layout: BlockLayout, reach: Reach, batch: Any, rows: int) -> Recording:
        """Record a step, which leaves the trainer and the random number generators as they are.

        Raises:
            SettingsError: A replay would differ from the loop.
        """
        state_before = _python_and_numpy_random_state()
        with generators_restored(trainer.device) as state:
            recording = _recorded(trainer, layout, reach, copied(batch), rows)
            drawn = state()
        # Repeating only the recorded draws has to leave PyTorch's generators as the whole step has left them.
        with generators_restored(trainer.device) as state:
            for draw in recording.program.draws:
                draw.run()
            if state() != drawn:
                raise refusal("forward, loss or metrics seeds or restores PyTorch's random number generator")
        if _python_and_numpy_random_state() != state_before:
            raise refusal("forward, loss or metrics draws random numbers from Python or NumPy", "use torch.rand")
        if name := reach.change_to(self.code.reach(trainer)):
            remedy = "set it in __init__ or make_loader"
            raise refusal(f"forward, loss or metrics changes {name}, and their code does not run in each step", remedy)
        program = self._programs.setdefault(recording.program.key, recording.program)
        self._calls += len(program.calls) + len(reach.tokens) // 10  # ten tokens of the shelf's key count as one call
        return replace(recording, program=program)


@contextmanager
def generators_restored(device: Any) -> Iterator[Any]:
    """Undo PyTorch's draws. Yields a function that returns the state of its generators."""
    gpus = [device] if device.type == "cuda" else []
    of_cpu = torch.default_generator.get_state()  # fork_rng takes several times as long
    of_gpus = [torch.cuda.get_rng_state(gpu) for gpu in gpus]
    try:
        yield lambda: [item.numpy().tobytes() for item in (torch.get_rng_state(), *map(torch.cuda.get_rng_state, gpus))]
    finally:
        torch.default_generator.set_state(of_cpu)
        for gpu, state in zip(gpus, of_gpus, strict=True):
            torch.cuda.set_rng_state(state, gpu)


def step_of(trainer: Any, parameters: Sequence[Any], batch: Any) -> tuple[Sequence[Any], Any, Callable[[], Any]]:
    """Return the gradients and the loss of a batch, and a function for its other metrics."""
    outputs, targets = trainer.forward(batch)
    loss = trainer.loss(outputs, targets)
    gradients = torch.autograd.grad(loss, parameters, allow_unused=True)
    return gradients, loss.detach(), partial(trainer.metrics, outputs.detach(), targets)


def _recorded(trainer: Any, layout: BlockLayout, reach: Reach, batch: Any, rows: int) -> Recording:
    state = layout.tensors(trainer.model)
    tensors: list[Any] = []
    described(batch, tensors)
    learned = [slot for slot, item in enumerate(state) if item.requires_grad]
    if learned != layout.learned or [Ref.of(slot, tensor) for slot, tensor in enumerate(state)] != layout.refs:
        raise refusal("the modules of the clients differ in their shapes, or in what is frozen")
    recorder = Recorder([*state, *tensors], reach.tensors)
    gradients: dict[int, Ref] = {}
    metrics: dict[str, Ref | float] = {}
    try:
        with recorder.recording():
            raw_gradients, loss, measure = step_of(trainer, [state[slot] for slot in learned], batch)
            pairs = ((slot, item) for slot, item in zip(learned, raw_gradients, strict=True) if item is not None)
            gradients = {slot: _gradient(recorder, layout.refs[slot], item) for slot, item in pairs}
            metrics_start = len(recorder.calls)
            metrics = _metrics(recorder, {"loss": loss, **measure()})
            # The real loop calls metrics after the optimizer's step, so it would see other parameters than a replay.
            read_slots = {ref.slot for call in recorder.calls[metrics_start:] for ref in call.refs}
            returns_model_tensor = any(isinstance(ref, Ref) and ref.slot < len(state) for ref in metrics.values())
            if read_slots.intersection(learned) or returns_model_tensor:
                raise refusal("metrics reads the module's parameters", "compute them from outputs and targets")
    except ValueError as error:
        is_single_row_for_batch_norm = rows == 1 and SINGLE_VALUE in str(error)
        if not is_single_row_for_batch_norm:
            raise
    is_skipped = not metrics  # a complete step has at least its loss
    batch_slots = range(len(state), len(state) + len(tensors))
    counter_slots = _check_writes(recorder, reach, trainer.model, batch_slots)
    calls = [] if is_skipped else [call for call in recorder.calls if counter_slots.isdisjoint(call.written)]
    inputs = [*(recorder.blocks[slot] for slot in batch_slots), *recorder.constants.values()]
    literals = [(slot, fingerprint(item), item.cpu().reshape(-1).tolist()) for slot, item in recorder.literals.items()]
    layouts = [Ref.of(block.slot, block.tensor) for block in inputs]
    program = Program(
        key=xxhash.xxh3_128_digest(repr((calls, layouts, literals, recorder.draws, gradients, metrics)).encode()),
        calls=calls,
        inputs=[*layouts, *(draw.ref for draw in recorder.draws)],
        literals=recorder.literals,
        draws=recorder.draws,
        gradients=gradients,
        metrics=metrics,
        elements=sum(block.tensor.numel() for block in recorder.blocks),
        is_skipped=is_skipped,
    )
    constants = list(recorder.constants)
    return Recording(program, constants, _fingerprints(reach, constants) if recorder.reads_constants else None)


def _gradient(recorder: Recorder, parameter: Ref, gradient: Any) -> Ref:
    """Return where a gradient is, after copying it into its parameter's memory layout if that differs."""
    if gradient.layout != torch.strided:
        raise refusal("a layer has sparse gradients", "set sparse=False")
    is_alike = gradient.stride() == parameter.strides or (gradient.is_contiguous() and parameter.is_contiguous)
    return recorder.ref(gradient if is_alike else parameter.empty().copy_(gradient))


def _metrics(recorder: Recorder, values: Mapping[str, Any]) -> dict[str, Ref | float]:
    """Return the metrics that are single numbers. The client would drop the others."""
    metrics: dict[str, Ref | float] = {}
    for name, value in values.items():
        if isinstance(value, torch.Tensor):
            if value.numel() == 1:
                metrics[name] = replace(recorder.ref(value), shape=(), strides=())
        elif isinstance(value, int | float | np.number):
            metrics[name] = float(value)
    return metrics


def _check_writes(recorder: Recorder, reach: Reach, model: Any, batch: range) -> set[int]:
    """Refuse changes that a replay would lose. Return the blocks of BatchNorm's counters, which nothing reads."""
    # A block has its values from ``before`` only if the step has written to it.
    if any(recorder.blocks[slot].before is not None for slot in batch):
        raise refusal("forward, loss or metrics changes the batch in place", "write x = x / 2 in place of x /= 2")
    counters = {id(item) for item in _unread(model)}
    unread = set()
    for number, block in recorder.constants.items():
        if id(reach.tensors[number]) in counters:
            unread.add(block.slot)
        elif block.before is not None:
            cause = f"a step changes the tensor {reach.name_of(number)}, which is not in the job's model"
            raise refusal(cause, "make it a buffer that is shared")
    return unread


def _fingerprints(reach: Reach, constants: Sequence[int]) -> list[Any]:
    return [fingerprint(reach.tensors[number]) for number in constants]


def _python_and_numpy_random_state() -> tuple[Any, ...]:
    _, words, *rest = np.random.get_state()  # noqa: NPY002 - the user's code may use the global generator
    return random.getstate(), np.asarray(words).tobytes(), rest
