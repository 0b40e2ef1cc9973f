"""Keep the updates of a round on disk, for strategies that look at all of them.

A median or Krum cannot work from a sum. So each verified update becomes a row of one file, the spool. At the commit,
the strategy reads the same few columns of every row at a time, and memory does not grow with the number of clients.
"""

import math
import tempfile
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path
from typing import IO, Final

import numpy as np

from fedjob_aggregator._aggregation.elements import VerifiedUpload, pieces
from fedjob_aggregator._storage.disk import read_blocks, write_all
from fedjob_protocol._numerics.array_types import Floats, Values
from fedjob_protocol._numerics.tensors import TensorSchema
from fedjob_protocol._steps.lazy_arrays import BLOCK_ELEMENTS, flat_begins
from fedjob_protocol._steps.step import wrap_errors
from fedjob_protocol.aggregator_api import Judgement
from fedjob_protocol.strategies.strategy import Finding

VALUES_IN_MEMORY: Final = 1 << 21
"""Values of all spooled updates together that are processed at a time: 16 MiB of float64."""
VALUE_BYTES: Final = 4


class Spool:
    """Writes the updates of one attempt to an unnamed file, which no crash leaves behind.

    For strategies that look at all updates: once the round is closed, they see this object as `strategy.Updates`.

    Raises:
        OSError: The file cannot be created.
    """

    def __init__(self, folder: Path, schema: TensorSchema) -> None:
        self._begins = flat_begins(schema)
        self._elements = schema.elements
        self._file: IO[bytes] = tempfile.TemporaryFile(  # noqa: SIM115 - closed by `stop`
            dir=folder, buffering=0
        )
        self._rows: dict[int, int] = {}
        """The row of each client in the file, in the order of arrival."""
        self._weights: dict[int, int] = {}
        self.findings: dict[int, Finding] = {}
        """The strategy writes its verdicts on updates here, by their *position* in `clients`."""

    def add(self, upload: VerifiedUpload, *, client: int, weight: int) -> None:
        """Add an update.

        Raises:
            OSError: It cannot be read again or stored; the attempt is lost.
        """
        if not weight:
            return
        spool_row = len(self._rows)
        for begin, values in pieces(upload, self._begins):
            self._file.seek(VALUE_BYTES * (spool_row * self._elements + begin))
            write_all(self._file.write, values.data.cast("B"))
        self._rows[client] = spool_row
        self._weights[client] = weight

    @property
    def judgements(self) -> list[Judgement]:
        """Updates that were rejected or that are outliers; complete once the data of the next model were read."""
        with wrap_errors(self):  # a user's strategy may have written invalid findings
            return [
                Judgement(
                    client=self.clients[position],
                    verdict=finding.verdict,
                    # JSON has no infinite numbers.
                    evidence={name: value for name, value in finding.evidence.items() if math.isfinite(value)},
                )
                for position, finding in self.findings.items()
            ]

    def stop(self) -> None:
        """Free the disk space."""
        self._file.close()

    # The updates of the closed round

    @cached_property
    def clients(self) -> Sequence[int]:
        """Index of each client."""
        return sorted(self._rows)

    @property
    def examples(self) -> Sequence[int]:
        """Weight of each update."""
        return [self._weights[client] for client in self.clients]

    @property
    def block_elements(self) -> int:
        """Number of elements of each update to process at a time."""
        return max(1, min(BLOCK_ELEMENTS, VALUES_IN_MEMORY // len(self.clients)))

    def read(self, positions: Sequence[int], begin: int, count: int) -> Values:
        """Return some consecutive elements of updates, as an array of shape (positions, count).

        Raises:
            OSError: The file cannot be read.
        """
        rows = np.empty((len(positions), count), dtype=np.float32)
        for row, position in zip(rows, positions, strict=True):
            spool_row = self._rows[self.clients[position]]
            size = VALUE_BYTES * count
            first = VALUE_BYTES * (spool_row * self._elements + begin)
            for block in read_blocks(self._file, first, first + size, size):
                row[:] = np.frombuffer(block, dtype="<f4")
        return rows

    @cached_property
    def squared_distances(self) -> Floats:
        """Squared L2 distance of each pair of updates.

        |x - y|^2 = |x|^2 + |y|^2 - 2 x.y, after the mean of each element is subtracted: that does not change the
        distances, and keeps the digits of updates that are similar.
        """
        products = np.zeros((len(self.clients), len(self.clients)))
        for begin in range(0, self._elements, self.block_elements):
            count = min(self.block_elements, self._elements - begin)
            block = self.read(range(len(self.clients)), begin, count).astype(np.float64)
            centred = block - block.mean(axis=0)
            products += centred @ centred.T
        squared_norms = np.diagonal(products)
        distances: Floats = np.maximum(squared_norms[:, None] + squared_norms[None, :] - (products + products.T), 0.0)
        np.fill_diagonal(distances, 0.0)
        return distances
