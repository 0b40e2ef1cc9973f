"""Check the stacked updates of a group at once, and give each client the result that a single training would.

With ``training.vectorize``, a *group* of clients trains in one computation. Each tensor of its result has the clients
as its first axis, and a *lane* is one client's position on that axis.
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

_log: Final = logging.getLogger("fedjob_client._training.training")  # which a host quietens


class CheckedStack:
    """The updates of a group as one matrix, with a row for each client in the order of an upload's values.

    Args:
        stack: The result of `Group.train`.
        base: The model of the round.
        number: The round.
        seconds: Each client's share of the time.
        machine: For the reports.
    """

    def __init__(self, stack: StackedUpdates, base: Params, number: int, *, seconds: float, machine: str) -> None:
        self._stack = stack
        self._base = base
        self._number = number
        self._seconds = seconds
        self._machine = machine
        lanes = len(stack.examples)
        first = {name: array[0] for name, array in stack.deltas.items()}
        check_shapes(first, base, "train returned other arrays than the model has")
        self._schema = schema = TensorSchema.of_arrays(base).as_delta()
        parts = [stack.deltas[spec.name].reshape(lanes, spec.elements) for spec in schema.tensors]
        self._rows = rows = np.concatenate(parts, axis=1, dtype="<f4")
        rows[np.equal(stack.examples, 0)] = 0  # they are often NaN
        self._largest = np.maximum(rows.max(axis=1, initial=0), -rows.min(axis=1, initial=0))
        self._may_lose = np.logical_or.reduce([may_lose(stack.deltas[name], base[name]) for name in base])

    def delta(self, lane: int) -> Params:
        """Return a client's update as views of its row."""
        row = self._rows[lane]
        return {
            place.spec.name: row[place.begin // row.itemsize : place.end // row.itemsize].reshape(place.spec.shape)
            for place in self._schema.placements
        }

    def examples(self, lane: int) -> int:
        """Return the weight of a client's update."""
        return int(self._stack.examples[lane])

    def blank_report(self) -> TrainingReport:
        """Return a report that tells nothing of a training."""
        return TrainingReport(train_seconds=round(self._seconds, 6), machine=self._machine)

    def report(self, lane: int, *, has_secret_noise: bool) -> TrainingReport:
        """Return a client's report; raise `ClientError` if its update is not valid."""
        stack = self._stack
        number = self._number
        check_examples(examples := stack.examples[lane])
        if not np.isfinite(self._largest[lane]):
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
        told = evenly_spaced(range(len(epochs))[-MAX_KEPT_EPOCHS:], MAX_EPOCH_METRICS)
        return TrainingReport(
            notices=notices_of(
                metrics, left_out, is_secret=has_secret_noise, is_rounded=bool(rounded), is_zero=is_zero
            ),
            train_seconds=round(self._seconds, 6),
            metrics=metrics,
            epochs=tuple(self._epoch(lane, at, metrics if at == len(epochs) - 1 else None) for at in told),
            machine=self._machine,
        )

    def encoded(self, lane: int, report: TrainingReport) -> EncodedUpdate:
        """Return a client's plain update, with the bytes of `encode_update`."""
        header = memoryview(self._schema.plain_header)
        data = self._rows[lane].view(np.uint8).data.toreadonly()
        blocks = (header, *(data[at : at + BLOCK_BYTES] for at in range(0, len(data), BLOCK_BYTES)))
        size = len(header) + len(data)
        examples = int(self._stack.examples[lane])
        return EncodedUpdate(blocks=blocks, size=size, digest=xxh3_of(blocks), examples=examples, report=report)

    def training(self, lane: int, report: TrainingReport, *, is_corrected: bool) -> Training:
        """Return a client's training for an algorithm with code at the sites."""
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
            metrics = finite_metrics({**stack.epochs[lane][position], **validation})[0]
        if _log.isEnabledFor(logging.INFO):
            _log.info("round %d: epoch %d: %s", self._number, position + 1, metrics_text(metrics))
        return {"epoch": position + 1} | metrics | {"epoch": position + 1}
