"""Warn of texts that a pretrained model cuts, and of a volume that its checkpoints outgrow."""

import math
from collections.abc import Iterator
from typing import Final

from fedjob_operator.api._quantities import bytes_of
from fedjob_operator.api.resolve import built_in_model
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_protocol.aggregator_api import RoundRecord

STORED_MODELS: Final = 4
"""The newest, the previous and the best one, and one that is being written."""


def fine_tuning_warnings(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield the reason and the message of each warning."""
    if built_in_model(job.spec).data_set is None:
        return
    reports = [record.metrics, *(item.metrics for item in record.contributors)]
    if share := max((metrics or {}).get("truncated", 0) for metrics in reports):
        found = f"up to {100 * share:.3g}% of a client's texts are cut, since they have too many tokens"
        yield "TextsTruncated", f"{found}; if their ends matter, raise spec.model.parameters.maxLength or divide them"
    storage, needed = job.spec.aggregator.storage, STORED_MODELS * record.model_bytes
    is_own_claim = job.status.images is not None and not (storage.claim_name or storage.continue_from)
    if is_own_claim and needed > (bytes_of(storage.size) or math.inf):
        message = (
            f"the aggregator keeps up to {STORED_MODELS} models of {record.model_bytes / 1e6:,.0f} MB, but its volume "
            f"has {storage.size}; expand its claim, or start again with spec.aggregator.storage.size "
            f"{math.ceil((needed + record.model_bytes) / 2**30)}Gi or with spec.model.parameters.lora"
        )
        yield "VolumeTooSmall", message
