"""Train the clients of a `TorchTrainer` together in one round: the entry of ``training.vectorize`` for PyTorch.

The task runner calls `TorchGroup.lane` for each client, which lists its steps as recorded operations with their inputs.
`TorchGroup.train` then replays the steps of up to 32 clients at once. A client with a large model, or with batches of
varying shapes, gains nothing from that, and trains alone within `lane`.

A step is a `Batch`, which is a forward and a backward pass, or a `Flush`, which applies the gradients that several
batches have accumulated.

The library caches the recordings of one class of trainer across rounds. It is *trusted* until a replay is found to
differ from the trainer's own code; from then on, all clients are refused. `named` turns errors of the GPU's driver into
ours, with its argument at the start of the message.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, Final

from fedjob_client._gpu import named
from fedjob_client._vectorize.interface import StackedUpdates
from fedjob_client._vectorize.torch.comparison import compare_first_batches
from fedjob_client._vectorize.torch.layout import BlockLayout
from fedjob_client._vectorize.torch.optimizer import Optimizer
from fedjob_client._vectorize.torch.recording import Library
from fedjob_client._vectorize.torch.refusals import check_parameters, check_trainer, refusal
from fedjob_client._vectorize.torch.steps import Batch, ClientSteps, Flush
from fedjob_client._vectorize.torch.training import Training
from fedjob_client._vectorize.torch.wide import WIDTH
from fedjob_client.torch._determinism import reproducible
from fedjob_client.trainer import Metrics, Params, TrainConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class LaneLimits:
    """A client that exceeds one of these trains alone. The choice never depends on other clients."""

    weights: int
    """The size of the model, in elements."""
    elements_per_call: int
    """The mean size of an operation. Larger ones spend their time on arithmetic, so sharing a call saves little."""
    elements: int
    """The size of all tensors of one step."""
    lane_bytes: int = 4 << 20
    """The batches and random numbers that wait for the other clients."""


ON_CPU: Final = LaneLimits(weights=64_000, elements_per_call=3_000, elements=2_000_000)
ON_GPU: Final = LaneLimits(weights=1_000_000, elements_per_call=200_000, elements=8_000_000, lane_bytes=16 << 20)
STEP_BYTES: Final = 1000
"""The estimated memory of the Python objects of one listed step."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TorchLane:
    """A client with the steps that it has still to take, or with its result."""

    examples: int
    epochs: int
    steps: int
    pending: Sequence[Batch | Flush] = ()
    correction: Mapping[int, Any] = field(default_factory=dict)
    """The flat correction of each learned block, by slot."""
    values: Sequence[Any] | None = None
    """The trained blocks, each of the shape ``(1, elements)``, if the client has trained alone."""
    metrics: Sequence[Metrics] = ()


class TorchGroup:
    """Trains the PyTorch clients of one round; implements `Group`.

    Raises:
        SettingsError: The trainer or the settings cannot be vectorized.
    """

    def __init__(self, trainer: Any, params: Params, config: TrainConfig) -> None:
        check_trainer(trainer, config)
        self._kind = type(trainer)
        self._config = config
        self._limits = ON_CPU if trainer.device.type == "cpu" else ON_GPU
        with named("training on the GPU"), reproducible():
            self._layout = layout = BlockLayout.of(trainer, params)
            name = ("recordings", self._kind, *layout.keys)
            self._library: Library = trainer.context.once(name, lambda: Library(self._kind))
            self._library.check_trusted()
            self._optimizer = Optimizer(trainer, layout, config)
            check_parameters(layout.tensors(trainer.model))
            if not self._library.is_checked:
                # Finding the reach refuses hooks. The comparison would not do that for a client without examples.
                self._library.code.reach(trainer)
                self._library.is_checked = compare_first_batches(trainer, layout, self._library, config.batch_size)
        weights = sum(ref.span for ref in layout.refs)  # a span is the number of elements in a tensor's memory
        self.width = WIDTH if weights <= self._limits.weights else 1

    def lane(self, trainer: Any, config: TrainConfig) -> TorchLane:
        """List a client's steps. Take them at once if it gains nothing from the others, or if they are too many."""
        check_trainer(trainer, config)
        self._library.check_trusted()
        if type(trainer) is not self._kind:
            raise refusal(
                f"the clients have trainers of the classes {self._kind.__name__} and {type(trainer).__name__}"
            )
        layout = self._layout
        by_slot = {
            layout.slots[name]: array for name, array in (config.correction or {}).items() if name in layout.slots
        }
        correction = {slot: layout.flat(slot, array) for slot, array in by_slot.items() if slot in layout.learned}
        with named("training on the GPU"), reproducible():
            steps = ClientSteps(trainer, config, layout, self._library)
            rest = iter(steps)
            pending, trains_together = self._listed(rest) if self.width > 1 else ([], False)
            if trains_together:
                return TorchLane(
                    examples=steps.examples,
                    epochs=steps.epochs,
                    steps=steps.steps,
                    pending=pending,
                    correction=correction,
                )
            steps.copies_constants = False  # each remaining step is taken before the trainer can change them
            training = Training(layout, self._optimizer)
            values = training.alone(chain(pending, rest), correction).values
            metrics = training.tally.epochs(lane=0, count=steps.epochs)
        return TorchLane(
            examples=steps.examples, epochs=steps.epochs, steps=steps.steps, values=values, metrics=metrics
        )

    def train(self, lanes: Sequence[TorchLane]) -> StackedUpdates:
        """Train the clients that have not trained alone, and return the updates of all."""
        self._library.check_trusted()
        training = Training(self._layout, self._optimizer)
        with named("training on the GPU"), reproducible():
            if len(lanes) == 1 and lanes[0].values is not None:
                values = lanes[0].values
            else:
                pending = [lane.pending for lane in lanes]
                corrections = [lane.correction for lane in lanes]
                values = training.together(pending, corrections, self._is_wide, self._config.check_cancelled)
                # Each block is (clients, elements). Fill in the rows of the clients that have trained alone.
                for at, lane in enumerate(lanes):
                    for block, trained_alone in zip(values, lane.values or (), strict=False):
                        block[at] = trained_alone[0]
            deltas = self._layout.deltas(values)
            epochs = [lane.metrics or training.tally.epochs(at, lane.epochs) for at, lane in enumerate(lanes)]
        sizes = [self._optimizer.step_sizes(lane.steps) for lane in lanes] if self._optimizer.is_corrected else None
        examples = [lane.examples for lane in lanes]
        return StackedUpdates(deltas=deltas, examples=examples, epochs=epochs, step_sizes=sizes)

    def _listed(self, steps: Iterator[Batch | Flush]) -> tuple[list[Batch | Flush], bool]:
        """Return a client's first steps, and whether these are all and gain from the other clients."""
        listed = []
        size = 0
        wide_programs = set()
        for step in steps:
            listed.append(step)
            if isinstance(step, Batch):
                size += STEP_BYTES + sum(block.nbytes for block in step.inputs)
                if self._is_wide(step):
                    wide_programs.add(step.program.key)
                # Batches of varying shapes, such as padded texts, would rarely match those of other clients.
                has_one_shape = len(wide_programs) == 1
                if size > self._limits.lane_bytes or not has_one_shape:
                    return listed, False
        return listed, True

    def _is_wide(self, batch: Batch) -> bool:
        """Return whether other clients are likely to have such a batch, and whether it is small enough to gain."""
        most = min(self._limits.elements, self._limits.elements_per_call * len(batch.program.calls))
        return batch.rows == self._config.batch_size and batch.program.elements <= most
