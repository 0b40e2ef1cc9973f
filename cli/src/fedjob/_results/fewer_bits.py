"""Estimate what ``training.updateType: Int4`` would save of a job's bytes and time.

The figures hold from round 2 on, and take all tensors to be large enough for rounding.
"""

from typing import Final

from fedjob_operator._api.resolve import clients_per_round, is_secure, traits
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.transfers import why_grids_differ
from fedjob_protocol._numerics.grid import top_level
from fedjob_protocol.training import UpdateType

LEAST_SHARE: Final = 0.1
"""Share of the clients' time in transfers from which the estimate is shown."""
LEAST_MODEL_BYTES: Final = 1_000_000
"""Below this size, the time goes into loading data and into latency, which fewer bits do not change."""
_CHECKPOINT_BITS: Final = 32
_MASKED_BITS: Final = 64


def savings(job: FederatedJob, transfer_share: float) -> str | None:
    """Say what Int4 would save, given the share of time in transfers; ``None`` if that would be little."""
    size = job.status.model_size
    update_type = job.spec.training.update_type
    if size is None or size.bytes < LEAST_MODEL_BYTES or transfer_share < LEAST_SHARE:
        return None
    if update_type in (UpdateType.INT4, UpdateType.INT2) or traits(job.spec).has_site_code:
        return None
    own_bits = 16 if size.has_halves else _CHECKPOINT_BITS
    megabytes_per_bit = size.bytes / _CHECKPOINT_BITS / 1e6
    now = _bits(job, update_type, own_bits) * megabytes_per_bit
    then = _bits(job, UpdateType.INT4, own_bits) * megabytes_per_bit
    saved = transfer_share * (1 - then / now)
    moved = f"a client would move about {then:,.1f} MB in a round instead of {now:,.1f} MB"
    return f"With `training.updateType: Int4`, {moved}, and a round would take up to {saved:.0%} less time."


def _bits(job: FederatedJob, update_type: UpdateType | None, own_bits: int) -> int:
    """Return the bits for each parameter of a client's download and upload together."""
    integer_bits = update_type.integer_bits if update_type else None
    down = integer_bits or own_bits
    if not is_secure(job.spec):
        return down + (16 if update_type is UpdateType.FLOAT16 else down)
    if integer_bits is None or why_grids_differ(job.spec):
        return down + _MASKED_BITS
    span_of_total = 2 * top_level(integer_bits) * clients_per_round(job.spec)
    return down + span_of_total.bit_length()
