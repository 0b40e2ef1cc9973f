"""The totals of one attempt at a round, for any algorithm and any kind of upload.

The float32 tensors of an upload are weighted, and its float64 tensors are added exactly as they are. An upload is one
client's answer, the partial sum of several, or a masked input of a secure sum. Only the aggregator's writer uses this,
one step at a time.

The *layout* lists the weighted and the exact tensors. A party's self mask does not cancel in the sum, and is removed
with a seed that it reveals.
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
    """Return the lengths of a masked input's weighted and exact parts. Each ends with a check value, unless empty."""
    weighted = layout.weighted.elements
    exact = layout.exact.elements
    weighted_bytes = SUM_BYTES * (weighted + 1) if weighted else 0
    exact_bytes = WIDE_BYTES * (exact + 1) if exact else 0
    return weighted_bytes, exact_bytes


def exact_tensors(upload: VerifiedUpload) -> dict[str, Array]:
    """Return the float64 tensors of an upload."""
    arrays: dict[str, Array] = {}
    for place in upload.header.placements:
        if place.spec.dtype is not DType.F64:
            continue
        blocks = upload.read_data(place.begin, place.end)
        arrays[place.spec.name] = np.frombuffer(b"".join(map(bytes, blocks)), "<f8").reshape(place.spec.shape)
    return arrays


class AttemptTotals:
    """Adds up plain uploads, partial sums and masked inputs. If a method raises `OSError`, the attempt is lost.

    ``updates`` takes the float32 tensors: it sums them, or keeps each on disk for a robust strategy.
    """

    def __init__(self, layout: Layout, updates: WeightedSums | Spool) -> None:
        self.layout = layout
        self.updates = updates
        self._exact = ExactSums(layout.exact, () if layout.keeps_updates else layout.per_site)
        self._masked = b""
        """The sum of the masked inputs' exact parts, as *wide* integers of `WIDE_BYTES` each."""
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
        weighted_bytes, exact_bytes = masked_bytes(self.layout)
        if weighted_bytes:
            self._sums.add_masked(upload)
        if exact_bytes:
            data = b"".join(map(bytes, upload.staged.blocks(weighted_bytes, weighted_bytes + exact_bytes)))
            self._masked = wide_sum(self._masked, data) if self._masked else data

    def finalise(self, seeds: Sequence[str] | None, *, weight: int, clients_per_round: int) -> None:
        """Remove the masks and add the noise, once: a commit may be tried again. Raises `AlgorithmError`."""
        if self._is_final is None:
            raise AlgorithmError("the sums were lost while they were unmasked, or got their noise")
        if self._is_final or not isinstance(self.updates, WeightedSums):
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
            # The exact part then has masks from derived seeds, so that no mask is used twice.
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
