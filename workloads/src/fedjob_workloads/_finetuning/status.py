"""Warn of texts that a pretrained model cuts, of a volume that it outgrows, and of a classifier that only guesses."""

import math
from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.quantities import bytes_of
from fedjob_operator._api.resolve import built_in_model
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol.aggregator_api import RoundRecord

STORED_MODELS: Final = 4
"""The newest, the previous and the best one, and one that is being written."""
GUESSING_LOSS: Final = 0.97
"""Of the loss of equal chances for all classes. An overconfident model has that too, so its accuracy has to be low."""
GUESSING_ACCURACY: Final = 0.15
"""Above the accuracy of equal chances."""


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
    if guessing := _guessing(job, record):
        yield "NothingLearned", guessing


def _guessing(job: FederatedJob, record: RoundRecord) -> str | None:
    """Judge only the last round, since a warning stays and a classifier may begin slowly."""
    classes, metrics = job.status.survey.classes if job.status.survey else None, record.metrics or {}
    if not classes or not {"loss", "accuracy"} <= metrics.keys() or record.round != job.spec.rounds:
        return None
    if metrics["loss"] < GUESSING_LOSS * math.log(classes) or metrics["accuracy"] > 1 / classes + GUESSING_ACCURACY:
        return None
    return (
        f"the final model is hardly better than guessing among {classes} classes; if its loss has jumped between "
        "rounds, divide spec.training.learningRate by 10, and if it has fallen slowly, raise that or spec.rounds"
    )
