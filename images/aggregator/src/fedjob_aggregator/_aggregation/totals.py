"""The totals of one attempt at a round, for any algorithm and any kind of upload.

The float32 tensors of an upload are weighted, and its float64 tensors are added exactly as they are. An upload is one
client's answer, the *partial sum* of several, or a *masked input* of a secure sum. Only the aggregator's writer uses
this, one step at a time.
"""

from collections.abc import Mapping, Sequence

import numpy as np

from fedjob_aggregator._aggregation.elements import MaskedUpload, VerifiedSum, VerifiedUpload
from fedjob_aggregator._aggregation.folding import WeightedSums
from fedjob_aggregator._aggregation.spooling import Spool
from fedjob_protocol._messages.partial_sums import SUM_BYTES
from fedjob_protocol._numerics.tensors import Array, DType
from fedjob_protocol._privacy.masks import WIDE_BYTES, MasksError, second_key, unmasked_wide, wide_sum
from fedjob_protocol._steps.exact_sums import ExactSums
from fedjob_protocol._steps.layout import Layout
from fedjob_protocol.aggregator_api import Judgement
from fedjob_protocol.algorithms import UPDATE, AlgorithmError, Totals


def masked_bytes(layout: Layout) -> tuple[int, int]:
    """Return the lengths of the two parts of a masked input. A part that has values ends with a check."""
    weighted = layout.weighted.elements
    exact = layout.exact.elements
    return weighted and SUM_BYTES * (weighted + 1), exact and WIDE_BYTES * (exact + 1)


def exact_tensors(upload: VerifiedUpload) -> dict[str, Array]:
    """Return the float64 tensors of an upload."""
    arrays: dict[str, Array] = {}
    for place in (placement for placement in upload.header.placements if placement.spec.dtype is DType.F64):
        blocks = upload.staged.blocks(upload.header.data_begin + place.begin, upload.header.data_begin + place.end)
        arrays[place.spec.name] = np.frombuffer(b"".join(map(bytes, blocks)), "<f8").reshape(place.spec.shape)
    return arrays


class AttemptTotals:
    """Adds up plain uploads, partial sums and masked inputs. If a method raises `OSError`, the attempt is lost.

    ``updates`` takes the float32 tensors.
    """

    def __init__(self, layout: Layout, updates: WeightedSums | Spool) -> None:
        self.layout = layout
        self.updates = updates
        self._exact = ExactSums(layout.exact, () if layout.keeps_updates else layout.per_site)
        self._masked = b""
        self._is_final: bool | None = False
        """Whether the sums are unmasked and have their noise; ``None`` if that has failed halfway."""

    @property
    def judgements(self) -> list[Judgement]:
        """Updates that were rejected or adjusted."""
        return self.updates.judgements

    def add(self, upload: VerifiedUpload, *, client: int, weight: int) -> None:
        """Add the answer of one client."""
        self.updates.add(upload, client=client, weight=weight)
        if self.layout.exact.tensors:
            self._exact.add(client, exact_tensors(upload))

    def add_sum(self, upload: VerifiedSum, *, weight: int) -> None:
        """Add the partial sum of a host."""
        self._sums.add_sum(upload, weight=weight)

    def add_masked(self, upload: MaskedUpload) -> None:
        """Add the masked input of a party."""
        first, second = masked_bytes(self.layout)
        if first:
            self._sums.add_masked(upload)
        if second:
            data = b"".join(map(bytes, upload.staged.blocks(first, first + second)))
            self._masked = wide_sum(self._masked, data) if self._masked else data

    def finalise(self, seeds: Sequence[str] | None, *, weight: int, clients_per_round: int) -> None:
        """Remove the masks and add the noise, once: a commit may be tried again. Raises `AlgorithmError`."""
        if self._is_final is None:
            raise AlgorithmError("the sums were lost while they were unmasked, or got their noise")
        if self._is_final or isinstance(self.updates, Spool):
            return
        self._is_final = None
        if seeds is not None:
            try:
                self.unmask(seeds, weight)
            except MasksError as error:
                raise AlgorithmError(str(error)) from error
        self.updates.add_noise(clients_per_round)
        self._is_final = True

    def unmask(self, seeds: Sequence[str], weight: int) -> None:
        """Remove the self masks. Raises `MasksError`."""
        if self.layout.weighted.elements:
            self._sums.unmask(seeds, weight=weight)
            seeds = [second_key(bytes.fromhex(seed)).hex() for seed in seeds]
        if self._masked:
            self._exact.add_integers(unmasked_wide(self._masked, seeds))

    def read(self, weights: Mapping[int, int], num_clients: int) -> Totals:
        """Return the totals for the algorithm."""
        if isinstance(self.updates, Spool):
            return Totals({UPDATE: self.updates}, weights, num_clients)
        return Totals(self.layout.unpack(self.updates.mean, self._exact.totals()), weights, num_clients)

    @property
    def _sums(self) -> WeightedSums:
        assert isinstance(self.updates, WeightedSums)  # a round that keeps its updates has no sum rule
        return self.updates
