"""Bound a client's update for differential privacy with the unit Client. The aggregator adds the noise."""

import numpy as np

from fedjob_client.local.encoding import EncodedUpdate, encode_update
from fedjob_client.trainer import Params
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.clipping import clipping
from fedjob_protocol.tensors import decode


def clipped(update: EncodedUpdate, clip_norm: float) -> EncodedUpdate:
    """Scale an update down to a norm, so that its size cannot get it refused."""
    delta: Params = decode(b"".join(update.blocks))[0]
    factor, norm = clipping((array.reshape(-1) for array in delta.values()), clip_norm)
    if norm is None:
        return update
    scaled = {name: np.asarray(array.astype(np.float64) * factor, np.float32) for name, array in delta.items()}
    return encode_update(scaled, update.examples, update.report)


def zero_update(base: Params, examples: int, report: TrainingReport) -> EncodedUpdate:
    """Return an update that changes nothing."""
    return encode_update({name: np.zeros(array.shape, np.float32) for name, array in base.items()}, examples, report)
