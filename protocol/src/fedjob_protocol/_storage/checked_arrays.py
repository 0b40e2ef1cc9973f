"""Safetensors files with a checksum in their metadata, for arrays of which no other file has a digest."""

from collections.abc import Iterable, Mapping
from typing import Final

from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.tensors import Array, Block, decode, encode_chunks, xxh3_of

CHECKSUM_KEY: Final = "fedjob.checksum"
"""The checksum of the same file without this key. Releases up to 0.6 wrote none."""


def encode_checked(arrays: Mapping[str, Array], metadata: Mapping[str, str]) -> Iterable[memoryview]:
    """Return the blocks of a file."""
    return encode_chunks(arrays, {**metadata, CHECKSUM_KEY: xxh3_of(encode_chunks(arrays, metadata))})


def decode_checked(data: Block) -> tuple[dict[str, Array], dict[str, str]]:
    """Undo `encode_checked`; raise `Refusal`."""
    arrays, stored = decode(data)
    metadata = dict(stored)
    checksum = metadata.pop(CHECKSUM_KEY, None)
    if checksum is not None and checksum != xxh3_of(encode_chunks(arrays, metadata)):
        raise Refusal(ErrorCode.DIGEST_MISMATCH, "it is damaged, since its checksum differs")
    return dict(arrays), metadata
