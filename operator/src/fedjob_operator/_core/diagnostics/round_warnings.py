"""Warn of a round whose training or evaluation is not what the manifest suggests."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from fedjob_operator._api.resolve import evaluation_modes, learning_rate, num_clients, takes_mean
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_title, groups_of, needs_evaluator, site_name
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
"""Each record lists the clients of the earlier ones too."""


def doubts(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield the reason and the message of each warning."""
    checks = {
        "ZeroUpdate": _zero_update,
        "SettingIgnored": _ignored_settings,
        "UnweightedEvaluation": _unweighted_evaluation,
        "UntrainedPersonalLayers": _untrained_layers,
        "NegativeVariance": _negative_variance,
    }
    for reason, check in checks.items():
        if record.round and (message := check(job, record)):
            yield reason, message
    for reason, message in DISCREPANCIES.items():
        if clients := (record.discrepancies or {}).get(reason):
            names = ", ".join(site_name(job, client) for client in clients[: MAX_LISTED - 1])
            yield str(reason), message.format(names + " and others" * (len(clients) >= MAX_LISTED))


def _has_own_trainer(job: FederatedJob, client: int) -> bool:
    return any(group.trainer for entry, group in groups_of(job) if 0 <= client - entry.first < entry.count)


def _named(job: FederatedJob, clients: Iterable[int]) -> str:
    return shortened([client_title(job, client) for client in clients], MAX_NAMED)


def _is_directed(job: FederatedJob) -> bool:
    """Return whether a running ServerApp of Flower sends the settings, and combines the metrics."""
    is_flower = any((group.trainer or "").startswith("fedjob_client.flower") for group in job.spec.client_groups)
    return is_flower and "stage" in job.spec.model.parameters


def _zero_update(job: FederatedJob, record: RoundRecord) -> str | None:
    zeros = [item for item in record.contributors if record.is_zero_total or Notice.ZERO_UPDATE in (item.notices or ())]
    if record.round > 1:  # a built-in model that stops moving has converged
        zeros = [item for item in zeros if _has_own_trainer(job, item.client)]
    if _is_directed(job):  # a round that only evaluates has such placeholders
        zeros = [item for item in zeros if item.examples != 1]
    if not zeros:
        return None
    whose = "all clients together" if record.is_zero_total else _named(job, (item.client for item in zeros))
    return (
        f"the update of {whose} in round {record.round} is all zeros; unless the model has converged, check that the "
        "loop runs in every round, and that its optimizer has the shared parameters and a learning rate above 0"
    )


def _ignored_settings(job: FederatedJob, record: RoundRecord) -> str | None:
    # A trainer may keep what it has read in round 1. Only a schedule has to be read again.
    is_scheduled = learning_rate(job.spec, record.round) != learning_rate(job.spec, 1)
    judged = SETTINGS if record.round == 1 else SCHEDULE if is_scheduled else {}
    clients = [item for item in record.contributors if item.unread and judged.keys() & item.unread]
    if not clients or _is_directed(job):
        return None
    ignored = [words for name, words in judged.items() if any(name in (item.unread or ()) for item in clients)]
    settings, sources = (", ".join(dict.fromkeys(words)) for words in zip(*ignored, strict=True))
    return (
        f"the trainer of {_named(job, (item.client for item in clients))} did not read {settings} in round "
        f"{record.round}, so that had no effect; use {sources} in the trainer, or remove it from the manifest"
    )


def _unweighted_evaluation(job: FederatedJob, record: RoundRecord) -> str | None:
    answers = (item for item in record.client_evaluations if item.metrics or (record.metrics and not item.problem))
    clients = [item.client for item in answers if item.examples is None and _has_own_trainer(job, item.client)]
    if not clients or num_clients(job.spec) == 1 or not takes_mean(job.spec.strategy) or _is_directed(job):
        return None
    return (
        f"the mean of the metrics is not weighted by examples, since their number is not known at "
        f"{_named(job, clients)}; set self.num_test_examples in the trainer's evaluate"
    )


def _untrained_layers(job: FederatedJob, record: RoundRecord) -> str | None:
    spec = job.spec
    if not spec.model.exclude or not record.metrics:
        return None
    layers = f"the personal layers ({shortened(spec.model.exclude, MAX_NAMED)} in spec.model.exclude)"
    if needs_evaluator(job):
        return (
            f"the evaluator has only untrained values of {layers}, so its metrics are not those of the clients' "
            "models; set spec.evaluation.modes to [Clients]"
        )
    # A record does not tell the participants of earlier rounds, so this is the expected number.
    clients = max(num_clients(spec), len(record.participants), len(record.client_evaluations))
    untrained = round(clients * (1 - len(record.participants) / clients) ** record.round)
    if not untrained or EvaluationMode.CLIENTS not in evaluation_modes(spec):
        return None
    return (
        f"about {untrained} of {clients} clients had not taken part by round {record.round}, and evaluated untrained "
        f"values of {layers}; rely on later rounds, or raise spec.roundPolicy.clientsPerRound"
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
