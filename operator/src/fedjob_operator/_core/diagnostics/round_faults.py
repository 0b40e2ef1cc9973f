"""Find faults that fail a job: a round that was not trained as the manifest says, and a model that never changed."""

from collections.abc import Mapping
from typing import Final

from fedjob_operator._api.resolve import has_flower_app, has_server_app, learning_rate, takes_mean, traits
from fedjob_operator._api.spec import FederatedJobSpec, built_in_model_name
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.round_warnings import MAX_NAMED
from fedjob_operator._core.state.clients import client_titles, groups_of
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.trial import IDLE_REMEDY, LOST_ENTRY, UNCHANGED_REMEDY
from fedjob_protocol._records.provenance import Discrepancy, scope_of
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.training_defaults import training_defaults
from fedjob_protocol.aggregator_api import Notice, RoundRecord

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
UNTRAINED: Final = (
    "every update was all zeros, so the model is unchanged; "
    f"a trainer has to return its change; in a script, {UNCHANGED_REMEDY}"
)


def round_fault(job: FederatedJob, record: RoundRecord) -> tuple[Reason, str] | None:
    """Return the reason and the message of the first fault."""
    checks = {
        Reason.SETTING_IGNORED: _ignored_settings,
        Reason.MODEL_UNCHANGED: _idle_trainers,
        Reason.NEGATIVE_VARIANCE: _negative_variance,
        Reason.CHANNEL_LOST: _lost_channel,
        Reason.MIXED_CODE: _mixed_code,
    }
    return next(((reason, message) for reason, check in checks.items() if (message := check(job, record))), None)


def settings_to_read(job: FederatedJob, number: int) -> Mapping[str, tuple[str, str]]:
    """Return the entries of `SETTINGS` that fail the job if a trainer ignores them in a round."""
    spec = job.spec
    if number == 0 or has_server_app(job.spec):
        return {}
    if number > 1:  # a trainer may keep what it has read in round 1; only a schedule has to be read again
        return SCHEDULE if learning_rate(spec, number) != learning_rate(spec, 1) else {}
    defaults = training_defaults(built_in_model_name(spec), spec.model.parameters, spec.training.optimizer)
    expected = dict(SETTINGS)
    if spec.training.learning_rate == defaults["learning_rate"]:  # the user has not set it
        del expected["learning_rate"]
    return expected


def _ignored_settings(job: FederatedJob, record: RoundRecord) -> str | None:
    expected = settings_to_read(job, record.round)
    ignoring = [update for update in record.contributors if expected.keys() & (update.unread or ())]
    if not ignoring:
        return None
    ignored = [expected[name] for name in expected if any(name in (update.unread or ()) for update in ignoring)]
    settings = ", ".join(setting for setting, _ in ignored)
    sources = ", ".join(dict.fromkeys(source for _, source in ignored))
    return (
        f"the trainer of {client_titles(job, [update.client for update in ignoring])} did not read {settings} in round "
        f"{record.round}, so that had no effect; use {sources} in the trainer, or remove it from the manifest"
    )


def _idle_trainers(job: FederatedJob, record: RoundRecord) -> str | None:
    """Find the trainers that show no sign of a training. One that has converged still has metrics."""
    spec = job.spec
    has_other_use = spec.model.exclude or spec.strategy.name not in STRATEGIES or has_server_app(job.spec)
    # Round 1 may only evaluate or warm up, and a robust strategy expects some clients to be faulty.
    if record.round < 2 or has_other_use or not takes_mean(spec.strategy):
        return None
    idle = [update.client for update in record.contributors if Notice.IDLE in (update.notices or ())]
    if not idle:
        return None
    return f"the trainer of {client_titles(job, idle)} did not change the model in round {record.round}; {IDLE_REMEDY}"


def _lost_channel(job: FederatedJob, record: RoundRecord) -> str | None:
    """Find a total that is mostly rounding. Small values at only some clients do no harm beside larger ones."""
    notices = [set(update.notices or ()) for update in record.contributors if update.examples]
    common = set.intersection(*notices) if notices else set()
    if Notice.ENTRY_LOST in common and takes_mean(job.spec.strategy):
        return f"at every client of round {record.round}, {LOST_ENTRY}"
    if Notice.CHANNEL_LOST not in common or job.spec.strategy.name in STRATEGIES:
        return None
    return (
        f"in round {record.round}, rounding has distorted a channel of {job.spec.strategy.name} at every client, whose "
        "log names it; its values are too small: multiply them by a constant in contribute, and divide by it in update"
    )


def _mixed_code(job: FederatedJob, record: RoundRecord) -> str | None:
    """Find a group that has begun with several versions of its code, and still has them in one round."""
    suspects = (record.discrepancies or {}).get(Discrepancy.CODE_DIFFERS, ())
    for entry, group in groups_of(job) if suspects else ():
        indices = range(entry.first, entry.first + entry.count)
        codes = {update.client: update.code for update in record.contributors if update.client in indices}
        versions = {version for code in codes.values() for version in code.values()}
        odd = [client for client in suspects if client in codes]
        if odd and len(versions) > len(set(map(scope_of, versions))):
            return (
                f"the code of the trainer or algorithm at {client_titles(job, odd)} differs from that of other clients "
                f"of the group {group.name}; their logs list its modules: install one version everywhere and start a "
                "new job; keep a site's own settings outside the code, or give it a group of its own"
            )
    return None


def _negative_variance(job: FederatedJob, record: RoundRecord) -> str | None:
    if not record.negative_variances:
        return None
    names = shortened([repr(name) for name in record.negative_variances], MAX_NAMED)
    return (
        f"{job.spec.strategy.name} has taken the tensor {names} below zero, which breaks a variance such as "
        "BatchNorm's; name the running means and variances in the trainer's statistic_tensors ([] if there are "
        "none), or use FedAvg"
    )


def must_train(spec: FederatedJobSpec) -> bool:
    """Return whether a job has no use unless it changes the model.

    Others may leave it alone: to evaluate a given model, to train only personal layers, or with a user's algorithm.
    """
    has_other_use = spec.model.init_from or spec.model.exclude or spec.strategy.name not in STRATEGIES
    return traits(spec).trains and not has_other_use and not has_flower_app(spec)


def is_untrained(spec: FederatedJobSpec, before: FederatedJobStatus, record: RoundRecord) -> bool:
    """Return whether a job that `must_train` has had only updates of zeros, up to this round."""
    if not record.round or not must_train(spec):
        return False
    if record.round > 1 and not ends_untrained(before):
        return False
    trainings = [update for update in record.contributors if update.examples]
    are_zero = [Notice.ZERO_UPDATE in (update.notices or ()) for update in trainings]
    return record.is_zero_total or (bool(are_zero) and all(are_zero))


def ends_untrained(status: FederatedJobStatus) -> bool:
    """Return whether the last committed round `is_untrained`."""
    return bool(status.recent_rounds and status.recent_rounds[-1].is_untrained)
