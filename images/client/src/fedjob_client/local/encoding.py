"""Encode an update for its upload."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TypeVar

from fedjob_client.trainer import Params
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.description import ModelDescription
from fedjob_protocol.tables.preparation import Preparation
from fedjob_protocol.tensors import BLOCK_BYTES, encode_chunks, xxh3_of


@dataclass(frozen=True, slots=True, kw_only=True)
class EncodedUpdate:
    """An update with its metadata, ready to be sent."""

    blocks: tuple[memoryview, ...]
    """A safetensors file as blocks of memory, without copies of the arrays."""
    size: int
    """Length in bytes."""
    digest: str
    """``xxh3-128:<hex>``."""
    examples: int
    report: TrainingReport


def encode_update(
    arrays: Params,
    examples: int,
    report: TrainingReport,
    preparation: Preparation | None = None,
    description: ModelDescription | None = None,
) -> EncodedUpdate:
    """Encode arrays, which must not change as long as the update is used."""
    metadata = {key: text for part in (preparation, description) if part for key, text in part.metadata.items()}
    blocks = tuple(encode_chunks(arrays, metadata))
    size = sum(len(block) for block in blocks)
    return EncodedUpdate(blocks=blocks, size=size, digest=xxh3_of(blocks), examples=examples, report=report)


def encoded_bytes(*parts: memoryview) -> EncodedUpdate:
    """Return the body of an upload that describes itself, such as a partial sum."""
    blocks = tuple(part[at : at + BLOCK_BYTES] for part in parts for at in range(0, len(part), BLOCK_BYTES))
    size = sum(map(len, parts))
    return EncodedUpdate(blocks=blocks, size=size, digest=xxh3_of(blocks), examples=0, report=TrainingReport())


Item = TypeVar("Item")


def evenly_spaced(items: Sequence[Item], most: int) -> tuple[Item, ...]:
    """Return at most ``most`` items, evenly spaced: always the last one and, if there are several, the first."""
    count, last = min(most, len(items)), len(items) - 1
    return tuple(items[last - round(step * last / max(count - 1, 1))] for step in reversed(range(count)))
