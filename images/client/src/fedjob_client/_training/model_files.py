"""Decode a model in the safetensors format, from a download or from a file.

A checkpoint was written by a job, comes with its digest, and has only float32 and float64 tensors. A model that another
program has saved, as a start for ``model.initFrom``, may have other types.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from fedjob_client._datasets.downloads import local_copy
from fedjob_client._remote.pieces import fetched_blocks, joined_on_disk
from fedjob_client._training.saved_models import decode_saved
from fedjob_client.errors import DataError, SettingsError
from fedjob_client.trainer import Params
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.halves import Halves
from fedjob_protocol._numerics.packed_arrays import decode_packed
from fedjob_protocol._numerics.tensors import (
    BLOCK_BYTES,
    MAX_HEADER_BYTES,
    Block,
    Digest,
    DType,
    TensorSchema,
    TensorSpec,
    half_type,
)
from fedjob_protocol._tables.preparation import PREPARATION_KEY, Preparation, preparation_of
from fedjob_protocol.aggregator_api import ROUND_KEY

_ZIP_SIGNATURE = b"PK\x03\x04"


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadedModel:
    """A model in memory. Its arrays are read-only."""

    digest: str
    round: int | None
    """The round that committed it, if known."""
    params: Params
    preparation: Preparation | None = None
    """For a model of tables: how rows become its inputs."""
    metadata: Mapping[str, str] = field(default_factory=dict)
    arrays: Params | None = None
    """The arrays of the algorithm's state, such as Scaffold's control variate, once they are fetched."""
    initial: Params | None = None
    """The job's model of round 0, if the step compares with it."""
    halves: Halves = field(default_factory=dict)
    """The tensors that ``params`` has in 16 bits. Only fedjob's own code may get those."""
    halves_key: str | None = None
    """Names the tensors that the aggregator would take back in 16 bits."""
    view: str | None = None
    """For a party whose job has halves: the SHA-256 of the model's file in 16 bits, which it signs."""


def checkpoint_schema(model: LoadedModel) -> TensorSchema:
    """Return the tensors of a model as its checkpoint has them."""
    types = {name: DType.F64 if array.itemsize == 8 else DType.F32 for name, array in model.params.items()}
    return TensorSchema.of(TensorSpec(name=name, dtype=types[name], shape=model.params[name].shape) for name in types)


def read_model_file(path: str, digest: str | None, max_bytes: int | None = None) -> LoadedModel:
    """Read a checkpoint.

    Args:
        path: The file, or the URL of an object.
        digest: Its SHA-256, if known.
        max_bytes: The job's ``model.maxBytes``, if it starts from this file.

    Raises:
        DataError: It cannot be read, is not a model or has another digest.
        SettingsError: It is too large.
    """

    def check_size(size: int) -> None:
        if max_bytes is not None and size > max_bytes + MAX_HEADER_BYTES:  # a checkpoint adds metadata to a model
            raise SettingsError(
                f"modelFile {path} has {size} bytes, the limit is {max_bytes}; raise spec.model.maxBytes"
            )

    try:
        file = Path(local_copy(path, check_size))
        check_size(file.stat().st_size)
        with file.open("rb") as stream:
            blocks = iter(partial(stream.read, BLOCK_BYTES), b"")
            data = joined_on_disk(blocks, file.stat().st_size) or stream.read()
    except OSError as error:
        raise DataError(f"modelFile {path}: {error.strerror or error}") from error
    actual_digest = digest_of(data)
    if digest is not None and actual_digest != digest:
        raise DataError(f"modelFile {path}: has the digest {actual_digest}, expected {digest}")
    try:
        return decoded(data, actual_digest, round_number=None, is_checkpoint=digest is not None)
    except Refusal as refusal:
        raise DataError(f"modelFile {path}: {refusal.detail}") from refusal


def digest_of(data: Block) -> str:
    """Return the SHA-256 of a file, which may be on disk."""
    digest = Digest()
    for block in fetched_blocks([memoryview(data)]):
        digest.update(block)
    return digest.digest()


def decoded(
    data: Block, digest: str, round_number: int | None, *, is_checkpoint: bool, halves: bool = False
) -> LoadedModel:
    """Return the model in a file's bytes, or raise `Refusal`. Without a round, that of its metadata is taken."""
    try:
        params, metadata = decode_packed(data, halves=halves)
    except Refusal as refusal:
        if bytes(data[:4]) == _ZIP_SIGNATURE:
            detail = "a zip file, as of torch.save or numpy.savez; write it with safetensors.torch.save_model instead"
            raise Refusal(refusal.code, f"it is {detail}") from None
        if is_checkpoint or refusal.code is not ErrorCode.WRONG_DTYPE:
            raise
        params = decode_saved(data)
        metadata = {}
    stated_round = metadata.get(ROUND_KEY, "")
    is_valid_round = stated_round.isascii() and stated_round.isdigit() and len(stated_round) <= 9
    if round_number is None and is_valid_round:
        round_number = int(stated_round)
    try:
        preparation = preparation_of(metadata)
    except ValueError:
        raise Refusal(ErrorCode.MALFORMED_WEIGHTS, f"the metadata {PREPARATION_KEY} are not valid") from None
    return LoadedModel(
        digest=digest,
        round=round_number,
        params=params,
        preparation=preparation,
        metadata=metadata,
        halves={name: dtype.value for name, array in params.items() if halves and (dtype := half_type(array))},
    )
