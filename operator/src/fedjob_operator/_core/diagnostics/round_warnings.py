"""Warn of a round whose training or evaluation is not what the manifest suggests.

Clients watch their trainers, and the aggregator notes their observations in the round's record: an update of zeros, a
setting that was never read, data or code that have changed. After each committed round, `round_warnings` turns these
into messages for the status, each with its remedy.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from fedjob_operator._api.resolve import has_flower_app, learning_rate, num_clients, takes_mean
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_titles, groups_of, site_name
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._records.provenance import MAX_LISTED, Discrepancy
from fedjob_protocol.aggregator_api import Notice, RoundRecord

MAX_NAMED: Final = 3
SETTINGS: Final[Mapping[str, tuple[str, str]]] = {
    "partition": ("data.partition", "context.load_data()"),
    "max_train_samples": ("data.maxTrainSamples", "context.load_data()"),
    "proximal_mu": ("FedProx's mu", "config.proximal_mu"),
    "epochs": ("training.epochs", "config.epochs"),
    "local_steps": ("training.localSteps", "config.local_steps"),
    "batch_size": ("training.batchSize", "config.batch_size"),
    "learning_rate": ("training.learningRate", "config.learning_rate"),
    "optimizer": ("training.optimizer", "config.optimizer"),
    "mixed_precision": ("training.mixedPrecision", "config.mixed_precision"),
    "gradient_accumulation": ("training.gradientAccumulation", "config.gradient_accumulation"),
    "max_grad_norm": ("training.maxGradNorm", "config.max_grad_norm"),
}
"""For each name in `TrainingReport.unread`: the setting in a manifest, and how a trainer gets it."""
SCHEDULE: Final = {"learning_rate": ("training.learningRateSchedule", "config.learning_rate in every round")}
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
        "SettingIgnored": _ignored_settings,
        "UnweightedEvaluation": _unweighted_evaluation,
        "NegativeVariance": _negative_variance,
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


def _has_server_app(job: FederatedJob) -> bool:
    """Return whether a running ServerApp of Flower sends the settings, and combines the metrics."""
    # Only a job that a ServerApp has started has the parameter `stage`: its number among the jobs of that app.
    return has_flower_app(job.spec) and "stage" in job.spec.model.parameters


def _zero_update(job: FederatedJob, record: RoundRecord) -> str | None:
    zero_updates = list(record.contributors)
    if not record.is_zero_total:  # with secure aggregation, only the sum is known, and then all count
        zero_updates = [update for update in zero_updates if Notice.ZERO_UPDATE in (update.notices or ())]
    if record.round > 1:  # a built-in model that stops moving has converged
        zero_updates = [update for update in zero_updates if _has_custom_trainer(job, update.client)]
    if _has_server_app(job):  # in a round that only evaluates, clients send zeros with one example as a placeholder
        zero_updates = [update for update in zero_updates if update.examples != 1]
    if not zero_updates:
        return None
    clients = [update.client for update in zero_updates]
    whose = "all clients together" if record.is_zero_total else client_titles(job, clients)
    return (
        f"the update of {whose} in round {record.round} is all zeros; unless the model has converged, check that the "
        "loop runs in every round, and that its optimizer has the shared parameters and a learning rate above 0"
    )


def _ignored_settings(job: FederatedJob, record: RoundRecord) -> str | None:
    # A trainer may keep what it has read in round 1. Only a schedule has to be read again.
    if record.round == 1:
        expected = SETTINGS
    elif learning_rate(job.spec, record.round) != learning_rate(job.spec, 1):
        expected = SCHEDULE
    else:
        return None
    clients = []
    unread: set[str] = set()
    for contributor in record.contributors:
        if names := expected.keys() & (contributor.unread or ()):
            clients.append(contributor.client)
            unread |= names
    if not clients or _has_server_app(job):
        return None
    ignored = [expected[name] for name in expected if name in unread]
    settings = ", ".join(setting for setting, _ in ignored)
    sources = ", ".join(dict.fromkeys(source for _, source in ignored))
    return (
        f"the trainer of {client_titles(job, clients)} did not read {settings} in round "
        f"{record.round}, so that had no effect; use {sources} in the trainer, or remove it from the manifest"
    )


def _unweighted_evaluation(job: FederatedJob, record: RoundRecord) -> str | None:
    clients = []
    for evaluation in record.client_evaluations:
        # With secure aggregation, a client's own metrics are not in the record.
        is_in_masked_sum = record.metrics and not evaluation.problem
        is_in_mean = evaluation.metrics or is_in_masked_sum
        if is_in_mean and evaluation.examples is None and _has_custom_trainer(job, evaluation.client):
            clients.append(evaluation.client)
    if not clients or num_clients(job.spec) == 1 or not takes_mean(job.spec.strategy) or _has_server_app(job):
        return None
    return (
        f"the mean of the metrics is not weighted by examples, since their number is not known at "
        f"{client_titles(job, clients)}; set self.num_test_examples in the trainer's evaluate"
    )


def _negative_variance(job: FederatedJob, record: RoundRecord) -> str | None:
    if not record.negative_variances:
        return None
    names = shortened([repr(name) for name in record.negative_variances], MAX_NAMED)
    return (
        f"{job.spec.strategy.name} has taken the tensor {names} below zero, which breaks a variance such as "
        "BatchNorm's; name the running means and variances in the trainer's statistic_tensors ([] if there are "
        "none), or use FedAvg"
    )
