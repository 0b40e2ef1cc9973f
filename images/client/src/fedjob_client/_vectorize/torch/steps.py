"""List the steps that a `TorchTrainer`'s default loop would take for one client, without taking them.

``training.vectorize`` runs this while the client's identity and seed are active. It reads the loader, finds or records
the operations for each batch, and draws the random numbers, such as dropout masks, in the order of the real loop. The
steps then need no more of the user's code, and can be replayed later with those of other clients. Keep the control flow
in step with `TorchTrainer.fit`.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

import torch

from fedjob_client._vectorize.torch.batches import copied, described, indexed_epoch, is_indexed, watched_epoch
from fedjob_client._vectorize.torch.captured_state import Reach
from fedjob_client._vectorize.torch.comparison import ReplayComparison
from fedjob_client._vectorize.torch.layout import BlockLayout
from fedjob_client._vectorize.torch.program import Draw, Program, block_of
from fedjob_client._vectorize.torch.recording import Library, Recording
from fedjob_client._vectorize.torch.refusals import check_parameters, refusal
from fedjob_client.errors import DataError, TrainerError
from fedjob_client.randomness import seed_training
from fedjob_client.torch._batches import on_device
from fedjob_client.torch._counting import with_checked_counts
from fedjob_client.torch._passes import Passes
from fedjob_client.torch._trainer import _NOTHING_TO_SHUFFLE
from fedjob_client.trainer import TrainConfig


class Batch(NamedTuple):
    """A forward and a backward pass. Without gradient accumulation, the optimizer steps after it."""

    program: Program
    inputs: list[Any]
    """The input blocks, in the order of `Program.inputs`."""
    rows: int
    epoch: int
    """From 0."""


class Flush(NamedTuple):
    """A step of the optimizer after several batches, with gradient accumulation."""

    slots: tuple[int, ...]
    """The parameters with a gradient."""
    rows: int


class ClientSteps:
    """Mirrors `TorchTrainer.train` with the default ``fit``."""

    def __init__(self, trainer: Any, config: TrainConfig, layout: BlockLayout, library: Library) -> None:
        self._trainer = trainer
        self._config = config
        self._layout = layout
        self._library = library
        self.copies_constants = True
        """True if the steps have to stay valid when the trainer changes its tensors."""
        self.examples = self.epochs = self.steps = 0
        """Complete after the last step."""
        self._trained_rows = self._skipped_rows = 0
        """Both count within the current epoch."""
        self._gradient_slots: tuple[int, ...] | None = None
        self._is_indexed = False
        """True for a plain ``DataLoader`` over tensors, whose batches are cut without any code of the user."""
        self._has_plain_rows = False
        """True if its batches are also counted without any."""
        self._reach = Reach((), [], [])
        self._shelf: dict[Any, Recording] = {}
        self._constants: dict[int, Any] = {}

    def __iter__(self) -> Iterator[Batch | Flush]:
        try:
            yield from self._fit()
        except ValueError as error:
            is_empty_client = str(error).endswith(_NOTHING_TO_SHUFFLE) and not self._trainer.num_examples
            if not is_empty_client:
                raise

    def _fit(self) -> Iterator[Batch | Flush]:
        trainer = self._trainer
        config = self._config
        trainer._fedjob_ensure_constructed()  # noqa: SLF001 - this package is a part of the trainer
        state = self._layout.load(trainer.model)  # make_loader may use it
        check_parameters(state)
        seed_training(config.seed)
        _to_training(trainer.model)
        versions = [item._version for item in state]  # noqa: SLF001 - has no public name
        passes = Passes(trainer, config)
        has_own_count = trainer._fedjob_has_own("count") or "count" in vars(trainer)  # noqa: SLF001
        self._library.sampling.begin_training(trainer.context.index, config.round, self._certain_batches(passes.loader))

        for epoch, loader in enumerate(passes):
            previous_rows = self._trained_rows
            self._is_indexed = is_indexed(loader)
            self._has_plain_rows = self._is_indexed and not has_own_count
            checked = with_checked_counts(loader, trainer, config.batch_size)
            batches = indexed_epoch(loader) if self._is_indexed else watched_epoch(checked, trainer.model)
            yield from self._epoch(batches, epoch)
            if previous_rows and not self._trained_rows:
                raise DataError(
                    f"training: epoch {epoch + 1} has no examples; make_loader has to return batches that repeat"
                )
            self.epochs += 1
            if self.steps == config.local_steps:
                break
        # Any write raises a tensor's version, even one that a recording has undone. So the values decide.
        if versions != [item._version for item in state]:  # noqa: SLF001 - has no public name
            self._layout.check_loaded(trainer.model)
        epoch_rows = passes.examples or self._trained_rows + self._skipped_rows
        self.examples = epoch_rows if self._trained_rows else 0

    def _certain_batches(self, loader: Any) -> int:
        """Return a number of batches that the training will reach, if it has any."""
        size = self._trainer._fedjob_epoch_size(loader)  # noqa: SLF001 - as in fit
        if not size:
            return 1
        full_batches: int = max(size // loader.batch_size, 1)
        return min(full_batches, self._config.local_steps or full_batches)

    def _epoch(self, batches: Iterator[Any], epoch: int) -> Iterator[Batch | Flush]:
        config = self._config
        batches_per_step = self._config.gradient_accumulation or 1
        _to_training(self._trainer.model)
        self._trained_rows = self._skipped_rows = 0
        sizes: list[int] = []
        runs_user_code = not self._has_plain_rows  # between two steps, where it may change what they read
        for number, batch in enumerate(batches):
            step = self._batch(batch, epoch, may_have_changed=runs_user_code or number == 0)
            if step.program.is_skipped:
                if self._skipped_rows:
                    raise TrainerError("BatchNorm cannot train on batches of one row; raise spec.training.batchSize")
                self._skipped_rows = 1
                continue
            self._trained_rows += step.rows
            sizes.append(max(step.rows, 1))
            yield step
            if len(sizes) == batches_per_step:
                yield from self._end_step(sizes)
                if self.steps == config.local_steps:
                    return
        if sizes:
            yield from self._end_step(sizes)

    def _end_step(self, sizes: list[int]) -> Iterator[Flush]:
        self.steps += 1
        if (self._config.gradient_accumulation or 1) > 1:
            yield Flush(self._gradient_slots or (), sum(sizes))
        sizes.clear()

    def _batch(self, batch: Any, epoch: int, *, may_have_changed: bool) -> Batch:
        trainer = self._trainer
        self._config.check_cancelled()
        rows = batch[0].shape[0] if self._has_plain_rows else trainer.count(batch)
        if not self._is_indexed:
            batch = copied(on_device(trainer.device, batch))
        elif trainer.device.type != "cpu":
            batch = on_device(trainer.device, batch)
        if may_have_changed:
            self._reach = self._library.code.reach(trainer)
            self._shelf = self._library.shelf(self._reach)
            self._constants = {}
        tensors: list[Any] = []
        is_single_row = rows == 1  # BatchNorm may refuse such a batch, so it is recorded separately
        description = described(batch, tensors), is_single_row  # also fills tensors
        recording = self._shelf.get(description)
        if recording is None or not recording.fits(self._reach):
            recording = self._shelf[description] = self._library.record(trainer, self._layout, self._reach, batch, rows)
        program = recording.program
        if not program.is_skipped:
            self._check_slots(tuple(program.gradients))
            if self._library.sampling.takes(program.key):
                self._compare(recording, batch, rows)
        inputs = [*map(block_of, tensors), *map(self._constant, recording.constants), *map(_drawn, program.draws)]
        return Batch(program, inputs, rows, epoch)

    def _compare(self, recording: Recording, batch: Any, rows: int) -> None:
        library = self._library
        comparison = ReplayComparison(
            trainer=self._trainer,
            layout=self._layout,
            library=library,
            reach=self._reach,
            recording=recording,
            batch=batch,
            rows=rows,
        )
        comparison.check(moves_weights=library.sampling.is_new(recording.program.key))

    def _check_slots(self, slots: tuple[int, ...]) -> None:
        if self._gradient_slots not in (None, slots):  # each parameter would need its own count of steps
            raise refusal("the parameters that get a gradient differ between the batches of a client")
        self._gradient_slots = slots

    def _constant(self, number: int) -> Any:
        if number not in self._constants:
            block = block_of(self._reach.tensors[number].detach())
            self._constants[number] = block.clone() if self.copies_constants else block
        return self._constants[number]


def _drawn(draw: Draw) -> Any:
    tensor = draw.run()
    return block_of(tensor if tensor.stride() == draw.ref.strides else draw.ref.empty().copy_(tensor))


def _to_training(model: Any) -> None:
    """Call ``model.train()`` only if it may change something, since it is slow."""
    layers = [model]
    for layer in layers:
        if not layer.training or type(layer).train is not torch.nn.Module.train:
            model.train()
            return
        layers += [item for item in layer._modules.values() if item is not None]  # noqa: SLF001 - faster than modules()
