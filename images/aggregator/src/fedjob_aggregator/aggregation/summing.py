"""Add up the scores and information matrices of a round, and take Newton's step."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import numpy as np

from fedjob_aggregator.aggregation.elements import MaskedUpload, VerifiedUpload, flat_begins
from fedjob_aggregator.aggregation.next_model import UnusableModelError, named, narrowed
from fedjob_aggregator.storage.checkpoints import CheckpointStore
from fedjob_protocol.aggregator_api import CheckpointInfo, Judgement, checkpoint_name
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.privacy.masks import unmasked_wide, wide_sum
from fedjob_protocol.strategies.newton import Accepted, Newton, as_vector, sums_schema
from fedjob_protocol.sums import from_fixed, to_fixed
from fedjob_protocol.tables.fit import MAX_PARAMETERS, Fit
from fedjob_protocol.tables.preparation import preparation_of
from fedjob_protocol.tensors import TensorSchema, decode

ACCEPTED_KEY: Final = "fedjob.newton"


def expected_sums(store: CheckpointStore) -> TensorSchema:
    """Return the tensors of an upload for Newton.

    Raises:
        Refusal: ``bad-request``: the committed model is not a regression of tables.
    """
    preparation, tensors = preparation_of(store.inherited()), store.tensors
    if preparation is not None and tensors is not None and tensors.elements <= MAX_PARAMETERS:
        weights = {"w": (len(preparation.terms),)}
        if {item.name: item.shape for item in tensors.tensors} in (weights, weights | {"b": (1,)}):
            return sums_schema(tensors.elements, preparation)
    raise Refusal(ErrorCode.BAD_REQUEST, "strategy Newton needs the data set table, and linear, logistic or cox")


class Summing:
    """The sums of one attempt; used like `fedjob_aggregator.aggregation.folding.Folding`."""

    def __init__(self, store: CheckpointStore, strategy: Newton) -> None:
        self._store = store
        self._strategy = strategy
        self._sums: dict[str, Any] = {}
        self._masked = b""
        self.judgements: list[Judgement] = []
        self.fit: Fit | None = None
        """Set by `next_model`, like `metadata`."""
        self.metadata: dict[str, str] = {}

    def add(self, upload: VerifiedUpload, **_: int) -> None:
        """Add a site's sums, without a weight.

        Raises:
            OSError: They cannot be read again; the attempt is lost.
        """
        arrays, _metadata = decode(b"".join(map(bytes, upload.staged.blocks(0, upload.staged.total_bytes))))
        for name, array in arrays.items():
            self._sums[name] = self._sums.get(name, 0) + np.frompyfunc(to_fixed, 1, 1)(array)

    def add_masked(self, upload: MaskedUpload) -> None:
        """Add the masked sums of a party.

        Raises:
            OSError: They cannot be read again; the attempt is lost.
        """
        data = b"".join(map(bytes, upload.staged.blocks(0, upload.staged.total_bytes)))
        self._masked = wide_sum(self._masked, data) if self._masked else data

    def unmask(self, seeds: Sequence[str], **_: int) -> None:
        """Remove the self masks. Raises `MasksError`."""
        values, schema = np.array(unmasked_wide(self._masked, seeds), dtype=object), expected_sums(self._store)
        for spec, begin in zip(schema.tensors, flat_begins(schema).values(), strict=True):
            self._sums[spec.name] = values[begin : begin + spec.elements].reshape(spec.shape)

    def next_model(self, _round_number: int, base: CheckpointInfo) -> tuple[Iterator[memoryview], None]:
        """Return the data of the next model.

        Raises:
            OSError: The checkpoint cannot be read.
            UnusableModelError: A value is not finite, or the rows are not those of the survey.
        """
        params, metadata = decode((self._store.folder / checkpoint_name(base.round)).read_bytes())
        preparation = preparation_of(metadata)
        assert preparation is not None
        before = Accepted.model_validate_json(metadata[ACCEPTED_KEY]) if ACCEPTED_KEY in metadata else None
        rounded = np.frompyfunc(from_fixed, 1, 1)
        sums = {name: np.array(rounded(total), dtype=np.float64) for name, total in self._sums.items()}
        first = self._store.log.record(0)
        surveyed = sum(site.summary.rows for site in first.survey.sites) if first and first.survey else None
        if surveyed not in (None, float(sums["rows"])):
            found = f"the sites have {sums['rows']:.0f} rows, but had {surveyed} in the survey"
            raise UnusableModelError(f"{found}: a table has changed; start a new job")
        with named(self._strategy):
            coefficients, accepted, self.fit = self._strategy.step(as_vector(params), sums, before, preparation)
        self.metadata = {ACCEPTED_KEY: accepted.model_dump_json()} if accepted else {}
        parts = dict(zip("wb", np.split(coefficients, [params["w"].size]), strict=True))
        specs = (placement.spec for placement in TensorSchema.of_arrays(params).placements)
        return (narrowed(spec, parts[spec.name]).view(np.uint8).data for spec in specs), None

    def stop(self) -> None:
        """Free the sums."""
        self._sums = {}
