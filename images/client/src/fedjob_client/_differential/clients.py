"""Bound a client's update for differential privacy with the unit Client. The aggregator adds the noise."""

from dataclasses import replace

import numpy as np

from fedjob_client._training.encoding import EncodedUpdate, encode_update
from fedjob_client.trainer import Params
from fedjob_protocol._numerics.clipping import clipping
from fedjob_protocol._numerics.tensors import xxh3_of
from fedjob_protocol.aggregator_api import TrainingReport


def clipped(update: EncodedUpdate, clip_norm: float) -> EncodedUpdate:
    """Scale an update down to a norm, so that its size cannot get it refused."""
    parts = [np.frombuffer(block, "<f4") for block in update.blocks[1:]]
    factor, norm = clipping(parts, clip_norm)
    if norm is None:
        return update
    scaled = ((part.astype(np.float64) * factor).astype("<f4") for part in parts)
    blocks = (update.blocks[0], *(part.view(np.uint8).data for part in scaled))
    return replace(update, blocks=blocks, digest=xxh3_of(blocks))


def zero_update(base: Params, examples: int, report: TrainingReport) -> EncodedUpdate:
    """Return an update that changes nothing."""
    return encode_update({name: np.zeros(array.shape, np.float32) for name, array in base.items()}, examples, report)
