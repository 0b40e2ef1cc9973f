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
from fedjob_aggregator._aggregation.unmasking import MaskedTotal
from fedjob_protocol._numerics.tensors import Array, DType
from fedjob_protocol._privacy.masks import MasksError
from fedjob_protocol._steps.exact_sums import ExactSums
from fedjob_protocol._steps.layout import Layout
from fedjob_protocol.aggregator_api import Judgement
from fedjob_protocol.algorithms import UPDATE, AlgorithmError, Totals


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
        self._masked: MaskedTotal | None = None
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
        if self._masked is None:
            self._masked = MaskedTotal(self.layout, upload.form, self._sums.integers)
        self._masked.add(upload.staged)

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
        assert self._masked is not None
        if exact := self._masked.unmask(seeds, self._sums.scale_bits):
            self._exact.add_integers(exact)
        self._sums.add_weight(weight)
        self._masked = None

    def read(self, weights: Mapping[int, int], num_clients: int) -> Totals:
        """Return the totals for the algorithm."""
        if isinstance(self.updates, Spool):
            return Totals({UPDATE: self.updates}, weights, num_clients)
        return Totals(self.layout.unpack(self.updates.mean, self._exact.totals()), weights, num_clients)

    @property
    def _sums(self) -> WeightedSums:
        assert isinstance(self.updates, WeightedSums)  # a round that keeps its updates has no sum rule
        return self.updates
