"""Warn of a round whose training or evaluation is not what the manifest suggests.

Clients watch their trainers, and the aggregator notes their observations in the round's record: an update of zeros,
or data or code that have changed. After each committed round, `round_warnings` turns these
into messages for the status, each with its remedy.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from fedjob_operator._api.resolve import has_server_app, num_clients, takes_mean
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_titles, groups_of, site_name
from fedjob_protocol._records.provenance import MAX_LISTED, Discrepancy
from fedjob_protocol.aggregator_api import Notice, RoundRecord

MAX_NAMED: Final = 3
MAX_CUT: Final = 0.4
"""Updates of a steady size lose at most 0.05 to their grid. With two bits, this takes a growth to 3.6 times."""
DISCREPANCIES: Final[Mapping[str, str]] = {
    Discrepancy.DATA_CHANGED: "the data of {} changed during the job, so its results may mix two versions of a file; "
    "for the results of one version, start a new job",
    Discrepancy.CODE_CHANGED: "the code of the trainer or algorithm at {} changed during the job, so its rounds ran "
    "different versions; for the results of one version, start a new job",
    Discrepancy.CODE_DIFFERS: "the code of the trainer or algorithm at {} differs from that of other clients with the "
    "same class; their logs list its modules: install one version everywhere, and restart the clients",
}
"""Warnings whose message each round replaces. No name is lost, since a record also lists those of earlier rounds."""


def round_warnings(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield the reason and the message of each warning."""
    checks = {
        "ZeroUpdate": _zero_update,
        "UpdatesCut": _updates_cut,
        "UnweightedEvaluation": _unweighted_evaluation,
    }
    for reason, check in checks.items():
        if record.round and (message := check(job, record)):
            yield reason, message
    for reason, message in DISCREPANCIES.items():
        if clients := (record.discrepancies or {}).get(reason):
            names = ", ".join(site_name(job, client) for client in clients[: MAX_LISTED - 1])
            if len(clients) >= MAX_LISTED:
                names += " and others"
            yield str(reason), message.format(names)


def _has_custom_trainer(job: FederatedJob, client: int) -> bool:
    return any(group.trainer for entry, group in groups_of(job) if entry.first <= client < entry.first + entry.count)


def _updates_cut(job: FederatedJob, record: RoundRecord) -> str | None:
    cut = record.cut
    if cut is None or cut.share <= MAX_CUT:
        return None
    return (
        f"in round {record.round}, the updates of {cut.tensor} grew so suddenly that {job.spec.training.update_type} "
        f"cut off {cut.share:.0%} of their squares; their mean was scaled up for that, and the grid has grown; later "
        "jumps get no further warning; if the training needs them exactly, start a job without spec.training.updateType"
    )


def _zero_update(job: FederatedJob, record: RoundRecord) -> str | None:
    zero_updates = list(record.contributors)
    if not record.is_zero_total:  # with secure aggregation, only the sum is known, and then all count
        zero_updates = [update for update in zero_updates if Notice.ZERO_UPDATE in (update.notices or ())]
    if record.round > 1:  # a built-in model that stops moving has converged
        zero_updates = [update for update in zero_updates if _has_custom_trainer(job, update.client)]
    if has_server_app(job.spec):  # in a round that only evaluates, clients send zeros with one example as a placeholder
        zero_updates = [update for update in zero_updates if update.examples != 1]
    if not zero_updates:
        return None
    clients = [update.client for update in zero_updates]
    whose = "all clients together" if record.is_zero_total else client_titles(job, clients)
    return (
        f"the update of {whose} in round {record.round} is all zeros; unless the model has converged, check that the "
        "loop runs in every round, and that its optimizer has the shared parameters and a learning rate above 0"
    )


def _unweighted_evaluation(job: FederatedJob, record: RoundRecord) -> str | None:
    clients = []
    for evaluation in record.client_evaluations:
        # With secure aggregation, a client's own metrics are not in the record.
        is_in_masked_sum = record.metrics and not evaluation.problem
        is_in_mean = evaluation.metrics or is_in_masked_sum
        if is_in_mean and evaluation.examples is None and _has_custom_trainer(job, evaluation.client):
            clients.append(evaluation.client)
    if not clients or num_clients(job.spec) == 1 or not takes_mean(job.spec.strategy) or has_server_app(job.spec):
        return None
    return (
        f"the mean of the metrics is not weighted by examples, since their number is not known at "
        f"{client_titles(job, clients)}; set self.num_test_examples in the trainer's evaluate"
    )
