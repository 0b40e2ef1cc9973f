"""Follow the budget of differential privacy, and end the job before a round could exceed it.

Each training spends some epsilon, up to ``maxEpsilon``. The protected unit is either a whole client or one record of
its data. After each round, the decision copies the spent epsilon from the aggregator's record into the status.

The operator does not enforce the budget. Whatever the status says, the aggregator refuses a round that would exceed the
budget of clients, and a site refuses a training that would exceed the budget of its records.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final

from fedjob_operator._api.resolve import training_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus, JobWarning
from fedjob_operator._api.status_rounds import CurrentRound, PrivacyStatus
from fedjob_operator._core.state.clients import client_titles, groups_of
from fedjob_operator._core.state.conditions import failed, finish
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.steps.divergence import final_divergence
from fedjob_operator._core.steps.hosts import announced
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.accountant import noise_for, record_steps, rounded_up, spent, trainings_within
from fedjob_protocol._privacy.settings import Differential, PrivacyUnit, differential
from fedjob_protocol.aggregator_api import FailedClient, RoundRecord

RESTARTED: Final = "BudgetRestarted"
RESTART_WARNING: Final = (
    "the privacy budget starts anew and does not cover the model of spec.model.initFrom; if that was trained on the "
    "same data, add its epsilon and delta to those of this job; more spec.rounds in the first job stay in one budget"
)


def settings_of(spec: FederatedJobSpec) -> Differential | None:
    """Return the settings of differential privacy, of either unit."""
    return spec.privacy.differential if spec.privacy else None


def too_small(spec: FederatedJobSpec) -> str | None:
    """Return a message if one round exceeds the budget of clients. Only the sites know that of their records."""
    settings = differential(spec.privacy, PrivacyUnit.CLIENT)
    if settings is None:
        return None
    epsilon = spent(sampling_rate=1.0, noise_multiplier=settings.noise_multiplier, steps=1, delta=settings.delta)
    if epsilon <= settings.max_epsilon:
        return None
    needed = noise_for(sampling_rate=1.0, steps=1, delta=settings.delta, epsilon=settings.max_epsilon)
    remedy = f"raise that, or noiseMultiplier to at least {needed:g}" if math.isfinite(needed) else "raise that"
    return f"one round spends epsilon {rounded_up(epsilon)}, but maxEpsilon is {settings.max_epsilon:g}; {remedy}"


def spent_after(spec: FederatedJobSpec, before: PrivacyStatus | None, record: RoundRecord) -> PrivacyStatus | None:
    """Return the budget after a committed round. Epsilon never falls, even if this round's clients have spent less."""
    if settings_of(spec) is None:
        return before
    known = before or PrivacyStatus()
    # The client that has spent most need not be the first to run out.
    reports = [contributor.spending for contributor in record.contributors if contributor.spending]
    if record.spending:
        reports.append(record.spending)
    return PrivacyStatus(
        epsilon=max([known.epsilon, *(report.epsilon for report in reports)]),
        is_exhausted=known.is_exhausted or any(report.is_exhausted for report in reports),
    )


def with_committed_epsilon(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with the epsilon of a model that is already served, but waits for its evaluation."""
    if status.privacy is None:
        return status
    view = context.view(context.committed_round)
    if view is None or view.record is None:
        return status
    awaits_standby_aggregators = view.replication is not None
    if awaits_standby_aggregators:
        return status
    after = spent_after(context.spec, status.privacy, view.record) or status.privacy
    privacy = status.privacy.model_copy(update={"epsilon": after.epsilon})
    return status.model_copy(update={"privacy": privacy})


def exhaustion(spec: FederatedJobSpec, status: FederatedJobStatus) -> tuple[Reason, str] | None:
    """Return reason and message if the job must not begin another round."""
    settings = settings_of(spec)
    if settings is None or status.privacy is None or not status.privacy.is_exhausted:
        return None
    has_sites = settings.unit is PrivacyUnit.RECORD and any(group.external for group in spec.client_groups)
    message = (
        f"epsilon is {rounded_up(status.privacy.epsilon)} after {status.rounds.committed} of {spec.rounds} rounds; "
        f"another could exceed the budget (maxEpsilon {settings.max_epsilon:g})"
    )
    if has_sites:
        message += ", or the one that a site has set for its data"
    return Reason.PRIVACY_BUDGET_SPENT, message


def after_refusal(context: Context, failures: Iterable[FailedClient]) -> Step | None:
    """End the job if an attempt failed because clients had no budget for it; waiting would not bring any back."""
    refusals = [failure for failure in failures if failure.reason == Reason.PRIVACY_BUDGET_SPENT]
    if not refusals or settings_of(context.spec) is None:
        return None
    status = context.status
    committed = context.status.rounds.committed
    names = client_titles(context.job, (failure.client for failure in refusals))
    message = f"no budget for round {max(committed + 1, 1)} at {names}: {refusals[0].message}"
    privacy = (status.privacy or PrivacyStatus()).model_copy(update={"is_exhausted": True})
    status = status.model_copy(update={"privacy": privacy})
    if committed < 1:
        return failed(context, status, Reason.PRIVACY_BUDGET_TOO_SMALL, message)
    if divergence := final_divergence(context.spec, status):
        return failed(context, status, Reason.DIVERGED, f"{divergence}; {message}")
    reason = Reason.PRIVACY_BUDGET_SPENT
    return Step(status=finish(status, failed=False, reason=reason, message=message, now=context.now))


def is_evaluated_as_last(context: Context, current: CurrentRound) -> bool:
    """Return whether a round may use up the budget. It is then evaluated as the last, whatever ``periodRounds`` is."""
    spec = context.spec
    settings = settings_of(context.spec)
    if settings is None or not spec.evaluation.modes or current.number == 0:
        return False
    trainings = {(1.0, 1)}  # the sampling rate and the number of noisy steps in one round
    if settings.unit is PrivacyUnit.RECORD:
        trainings = _costliest_trainings(context, current.selected)
    epsilon = context.status.privacy.epsilon if context.status.privacy else 0.0
    tolerance = 1 - 1e-9  # for rounding errors
    return any(epsilon >= _epsilon_before_last(settings, rate, steps) * tolerance for rate, steps in trainings)


def _costliest_trainings(context: Context, selected: Sequence[int]) -> set[tuple[float, int]]:
    """Return the sampling rate and the noisy steps in one round, of the clients that may spend fastest."""
    sizes = defaultdict[tuple[int, int], set[int]](set)
    for entry, group in groups_of(context.job):
        training = training_of(context.spec, group)
        infos = (announced(context, index) for index in selected if entry.first <= index < entry.first + entry.count)
        sizes[training.batch_size, training.epochs].update(info.examples for info in infos if info and info.examples)
    # With equal settings, clients with few records spend fastest. Only they are checked, since this runs in every pass.
    return {record_steps(size, *settings) for settings, alike in sizes.items() for size in sorted(alike)[:8]}


def _epsilon_before_last(settings: Differential, rate: float, steps: int) -> float:
    """Return the epsilon of a client that has one training left."""
    allowed = trainings_within(rate, settings.noise_multiplier, steps, settings.delta, settings.max_epsilon)
    return spent(rate, settings.noise_multiplier, max(allowed - 1, 0) * steps, settings.delta)


def with_restart_warning(spec: FederatedJobSpec, known: Sequence[JobWarning]) -> Sequence[JobWarning]:
    """Add the warning that the budget does not cover the initial model, if that comes from elsewhere."""
    if settings_of(spec) is None or spec.model.init_from is None:
        return known
    if any(warning.reason == RESTARTED for warning in known):
        return known
    return (*known, JobWarning(reason=RESTARTED, round=0, message=RESTART_WARNING))
