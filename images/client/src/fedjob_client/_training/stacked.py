"""Check the stacked updates of a group at once, and give each client the result that a single training would.

With ``training.vectorize``, each tensor of a group's result has the lanes as its first axis.
"""

import logging
from typing import Final

import numpy as np

from fedjob_client._training.encoding import EncodedUpdate, evenly_spaced
from fedjob_client._training.rounding import may_lose, rounded_away
from fedjob_client._training.training import (
    MAX_KEPT_EPOCHS,
    MAX_NAMED,
    check_examples,
    check_finite,
    checked_step_sizes,
    finite_metrics,
    metrics_text,
    notices_of,
)
from fedjob_client._vectorize.interface import StackedUpdates
from fedjob_client.errors import TrainerError
from fedjob_client.trainer import Metrics, Params, check_shapes
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.tensors import BLOCK_BYTES, TensorSchema, xxh3_of
from fedjob_protocol.aggregator_api import MAX_EPOCH_METRICS, TrainingReport
from fedjob_protocol.algorithms import Training

# The logger of single trainings, so that a process with many clients quietens both together.
_log: Final = logging.getLogger("fedjob_client._training.training")


class CheckedStack:
    """The updates of a group as one matrix, with a row for each client in the order of an upload's values.

    Args:
        stack: The result of `Group.train`.
        base: The model of the round.
        number: The round.
        seconds: Each client's share of the time.
        machine: The description of the hardware, for the reports.
    """

    def __init__(self, stack: StackedUpdates, base: Params, number: int, *, seconds: float, machine: str) -> None:
        self._stack = stack
        self._base = base
        self._number = number
        self._seconds = seconds
        self._machine = machine
        lanes = len(stack.examples)
        first_update = {name: array[0] for name, array in stack.deltas.items()}
        check_shapes(first_update, base, "train returned other arrays than the model has")
        self._schema = TensorSchema.of_arrays(base).as_delta()
        parts = [stack.deltas[spec.name].reshape(lanes, spec.elements) for spec in self._schema.tensors]
        rows = np.concatenate(parts, axis=1, dtype="<f4")
        rows[np.equal(stack.examples, 0)] = 0  # the update of a client without examples is often NaN
        self._rows = rows
        self._largest = np.maximum(rows.max(axis=1, initial=0), -rows.min(axis=1, initial=0))
        """For each lane, its largest absolute value."""
        self._may_lose = np.logical_or.reduce([may_lose(stack.deltas[name], base[name]) for name in base])
        """For each lane, whether some tensor changes so little that the aggregator's rounding may lose the change."""

    def delta(self, lane: int) -> Params:
        """Return a client's update as views of its row."""
        row = self._rows[lane]
        delta = {}
        for placement in self._schema.placements:  # the range of each tensor, in bytes
            values = row[placement.begin // row.itemsize : placement.end // row.itemsize]
            delta[placement.spec.name] = values.reshape(placement.spec.shape)
        return delta

    def examples(self, lane: int) -> int:
        """Return the weight of a client's update."""
        return int(self._stack.examples[lane])

    def blank_report(self) -> TrainingReport:
        """Return a report that tells nothing of a training."""
        return TrainingReport(train_seconds=round(self._seconds, 6), machine=self._machine)

    def report(self, lane: int) -> TrainingReport:
        """Return a client's report; raise `ClientError` if its update is not valid."""
        stack = self._stack
        number = self._number
        examples = stack.examples[lane]
        check_examples(examples)
        if not np.isfinite(self._largest[lane]):  # find the tensor, so that the error names it
            for name, array in self.delta(lane).items():
                check_finite(array, name, "train")
        epochs = stack.epochs[lane] if examples else ()
        metrics, left_out = finite_metrics(epochs[-1] if epochs else {})
        if left_out:
            _log.warning("round %d: ignoring metrics that are not finite: %s", number, left_out)
        rounded = rounded_away(self.delta(lane), self._base, number) if self._may_lose[lane] else []
        if _log.isEnabledFor(logging.INFO):
            words = metrics_text(metrics)
            _log.info("round %d: trained on %d examples in %.2f s: %s", number, examples, self._seconds, words)
            if rounded:
                _log.info("round %d: rounding loses a part of the change of %s", number, shortened(rounded, MAX_NAMED))
        is_zero = bool(examples) and not self._largest[lane]
        notices = notices_of(metrics, left_out, is_secret=False, is_rounded=bool(rounded), is_zero=is_zero)
        recent_positions = range(len(epochs))[-MAX_KEPT_EPOCHS:]
        reported_epochs = []
        for position in evenly_spaced(recent_positions, MAX_EPOCH_METRICS):
            is_last = position == len(epochs) - 1
            reported_epochs.append(self._epoch(lane, position, metrics if is_last else None))
        return TrainingReport(
            notices=notices,
            train_seconds=round(self._seconds, 6),
            metrics=metrics,
            epochs=tuple(reported_epochs),
            machine=self._machine,
        )

    def encoded(self, lane: int, report: TrainingReport) -> EncodedUpdate:
        """Return a client's update for its upload, with the same bytes as after a single training."""
        header = memoryview(self._schema.plain_header)
        data = self._rows[lane].view(np.uint8).data.toreadonly()
        data_blocks = [data[start : start + BLOCK_BYTES] for start in range(0, len(data), BLOCK_BYTES)]
        blocks = (header, *data_blocks)
        size = len(header) + len(data)
        examples = int(self._stack.examples[lane])
        return EncodedUpdate(blocks=blocks, size=size, digest=xxh3_of(blocks), examples=examples, report=report)

    def training(self, lane: int, report: TrainingReport, *, is_corrected: bool) -> Training:
        """Return the result of ``site.train``. An algorithm that has corrected the gradients also gets step sizes."""
        stack = self._stack
        delta = self.delta(lane)
        sizes = {}
        if is_corrected and stack.examples[lane]:
            if stack.step_sizes is None:
                raise TrainerError("training.vectorize: the trainer's group does not tell the size of its steps")
            sizes = checked_step_sizes(stack.step_sizes[lane], delta)
        return Training(update=delta, examples=int(stack.examples[lane]), metrics=report.metrics, step_sizes=sizes)

    def _epoch(self, lane: int, position: int, metrics: Metrics | None) -> Metrics:
        """Return an epoch for the report; ``metrics`` are its finite ones, if they are known."""
        stack = self._stack
        validation = stack.validations[lane][position] if stack.validations else {}
        if validation or metrics is None:
            metrics, _not_finite = finite_metrics({**stack.epochs[lane][position], **validation})
        if _log.isEnabledFor(logging.INFO):
            _log.info("round %d: epoch %d: %s", self._number, position + 1, metrics_text(metrics))
        numbered: Metrics = {"epoch": position + 1}
        return numbered | metrics | numbered  # the number comes first, and replaces a metric of the same name
