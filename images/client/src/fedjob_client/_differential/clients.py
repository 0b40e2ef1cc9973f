"""Bound a client's update for differential privacy with the unit Client, which hides each client's whole contribution.

The client clips its update before the upload, and the aggregator adds the noise. An `EncodedUpdate` is the upload's
bytes in blocks: a header, and then the values in float32.
"""

import logging
from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from fedjob_client._remote.pieces import Spool, fetched_block
from fedjob_client._training.encoding import EncodedUpdate, checksum_of, encode_update, no_change
from fedjob_client.errors import NonFiniteError
from fedjob_client.trainer import Params
from fedjob_protocol._numerics.array_types import Values
from fedjob_protocol._numerics.clipping import clipping
from fedjob_protocol.aggregator_api import TrainingReport

_log = logging.getLogger(__name__)


def clipped(update: EncodedUpdate, clip_norm: float) -> EncodedUpdate:
    """Scale an update down to a norm, so that its size cannot get it refused."""
    header, *value_blocks = update.blocks

    def parts() -> Iterator[Values]:
        return (np.frombuffer(fetched_block(block), "<f4") for block in value_blocks)

    factor, excessive_norm = clipping(parts(), clip_norm)
    if excessive_norm is None:
        return update
    scaled = ((part.astype(np.float64) * factor).astype("<f4") for part in parts())
    spool = Spool(update.size)
    blocks = (header, *(spool.kept(part.view(np.uint8).data) for part in scaled))
    return replace(update, blocks=blocks, digest=checksum_of(blocks))


def zero_update(
    error: NonFiniteError, number: int, base: Params, examples: int, report: TrainingReport
) -> EncodedUpdate:
    """Return an update that changes nothing, since a failed round would tell the server about the data."""
    _log.warning("round %d: the update counts as zero: %s", number, error)
    return encode_update(no_change(base), examples, report)
