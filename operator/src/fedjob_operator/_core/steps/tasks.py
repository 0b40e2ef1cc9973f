"""Build the task that a client's pod gets in a round, and the report of a participant that has failed.

A task names the model to download, the hyperparameters, and the destination: the URLs at the aggregator for the update
or a failure. In round 0, one client gets the task of creating the initial model. A host, which is a pod with several
clients, gets one task for all its participants.

The decision builds these messages in each pass of an open round. Seeds and hyperparameters follow from the job alone,
so a client recognises a repeated task, and uploads again without training again.
"""

from collections.abc import Sequence
from typing import Any

from fedjob_operator._api.resolve import (
    built_in_parameter,
    is_secure,
    learning_rate,
    training_of,
    traits,
    update_weighting,
)
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.round_faults import settings_to_read
from fedjob_operator._core.scheduling.selection import job_seed
from fedjob_operator._core.scheduling.startup import model_origin, reference_model, served_model
from fedjob_operator._core.state.actions import ReportFailure, StartTask
from fedjob_operator._core.state.clients import client_group, hosted_clients, pod_clients, revision
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import MAX_MESSAGE, PodView
from fedjob_operator._core.steps.csv_columns import with_columns
from fedjob_operator._core.steps.edited_settings import edited_settings
from fedjob_operator._core.steps.sharing import guests_among
from fedjob_operator._core.steps.survey import pooled
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import (
    FAILURE_PATH,
    INITIAL,
    PARTY_READY_PATH,
    QUERIES_PATH,
    SUM_PATH,
    UPDATE_PATH,
    model_path,
)
from fedjob_protocol._messages.client_api import Destination, ModelOrigin
from fedjob_protocol._messages.query_api import QueryPlan
from fedjob_protocol._numerics.seeds import init_seed, training_seed
from fedjob_protocol._privacy.credentials import range_name
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._steps.api import EACH_CLIENT, StepTask
from fedjob_protocol.aggregator_api import SCALE_BITS, FailureReport, ModelReference, RoundView, SumRule
from fedjob_protocol.training import TrainingConfig, TrainingSettings


def start_task(
    context: Context, current: CurrentRound, *, client: PodView, view: RoundView, participants: Sequence[int] = ()
) -> StartTask:
    """Return the action that asks a pod to train its participants, or to create the initial model in round 0.

    The task gets its deadline from ``view``, the aggregator's last answer, since the aggregator closes the round. The
    deadline in the status is too early if the operator was down between writing it and opening the round.
    """
    base = base_of_round(context.job, current.number)
    clients: tuple[int, ...]
    if base is None:
        clients = (client.index,)
        work = _initial_work(context, current, client)
    else:
        clients = tuple(participants) or (client.index,)
        work = _training_work(context, current, client, clients, base)
    may_have_several = len(clients) > 1 or work.get("guests") is not None
    sender = EACH_CLIENT if may_have_several else clients[0]  # a host puts each client in place of this placeholder
    task = StepTask(
        job_uid=context.job.training_uid,
        round=current.number if base else 0,
        clients=clients,
        destination=upload_destination(context, current, view, UPDATE_PATH, sender=sender, failing=sender),
        sum_rule=view.sum_rule or _weights_for_rounding(context, current),
        **work,
    )
    return StartTask(
        pod=client,
        round=current.number,
        task=with_columns(context, client, task),
        revision=revision(current),
    )


def _weights_for_rounding(context: Context, current: CurrentRound) -> SumRule | None:
    """Return the rule by which clients weight their updates before they round them to integers, if they do."""
    update_type = context.spec.training.update_type
    is_initial = current.number == 0  # the initial model travels whole, and a site refuses a rule for it
    if is_initial or update_type is None or update_type.integer_bits is None:
        return None
    noise = differential(context.spec.privacy, PrivacyUnit.CLIENT)
    return SumRule(
        scale_bits=SCALE_BITS,
        weighting=update_weighting(context.spec),
        max_weight=current.max_weight,
        participants=len(current.selected),
        clip_norm=noise.clip_norm if noise else None,  # a site compares it with the norm that it has approved
    )


def base_of_round(job: FederatedJob, number: int) -> ModelReference | None:
    """Return the model that a round starts from: the newest, or the best after a divergence; ``None`` for round 0."""
    recovery = job.status.recovery
    model = recovery.base if recovery and recovery.round == number else job.status.model
    return ModelReference(round=model.round, digest=model.digest) if model else None


def training_config(job: FederatedJob, *, round_number: int, index: int) -> TrainingConfig:
    """Return the hyperparameters of a client's training in a round.

    Raises:
        pydantic.ValidationError: A parameter of the optimizer, of the schedule or of FedProx is invalid.
    """
    group = client_group(job, index)
    training = training_of(job.spec, group)
    mu = built_in_parameter(job.spec.strategy, "mu", 0.0)  # FedProx: Li et al., MLSys 2020, equation 2
    recovery = job.status.recovery
    factor = recovery.learning_rate_factor if recovery and round_number >= recovery.round else 1.0
    settings: dict[str, Any] = {}
    for name in TrainingSettings.model_fields:
        value = getattr(training, name)
        settings[name] = None if value is False else value  # stored approvals have no `false`
    settings["learning_rate"] = learning_rate(job.spec, round_number) * factor
    return TrainingConfig(
        **settings,
        proximal_mu=mu,
        job_seed=job_seed(job),
        seed=training_seed(seed=job_seed(job), round_number=round_number, index=index),
        rate_factor=factor if is_script(group.trainer) else 1.0,
    )


def _initial_work(context: Context, current: CurrentRound, pod: PodView) -> dict[str, Any]:
    """Return the fields of the task that creates the initial model."""
    spec = context.spec
    origin = model_origin(context, current.attempt)
    is_member = pod.relay is not None  # a client that a site runs itself
    if is_member and spec.model.init_from is not None:  # it can download only from this job's aggregator
        url = _aggregator_url(context, model_path(INITIAL))
        origin = ModelOrigin(model_url=url, max_model_bytes=spec.model.max_bytes)
    _, preparation = pooled(context)  # how to encode and scale the columns of tables, from their survey
    return {"origin": origin, "seed": init_seed(seed=spec.seed), "preparation": preparation}


def _training_work(
    context: Context, current: CurrentRound, pod: PodView, clients: Sequence[int], base: ModelReference
) -> dict[str, Any]:
    """Return the fields of the task in which some clients of a pod train a model."""
    job = context.job
    number = current.number
    is_masked = is_secure(job.spec)
    has_noise = job.spec.privacy and job.spec.privacy.differential
    has_own_models = job.spec.model.exclude or job.spec.training.local_baseline
    # A pod announces its part of a secure sum at this path, or else uploads the sum of its clients' updates.
    if is_masked:
        sum_path = PARTY_READY_PATH.format(round_number=number, client=pod.index)
    else:
        sum_path = SUM_PATH.format(round_number=number, clients=range_name(pod_clients(job, pod.index)))
    return {
        "origin": served_model(context, base.round, base.digest),
        "initial": reference_model(context),
        "config": training_config(job, round_number=number, index=pod.index),
        "seeds": {index: training_seed(seed=job_seed(job), round_number=number, index=index) for index in clients},
        "must_read": tuple(settings_to_read(job, number)) if has_noise else (),
        "edited": edited_settings(job, pod.index),
        "best_round": job.status.best.round if job.status.best and has_own_models else None,
        "last_round": job.spec.rounds if is_script(client_group(job, pod.index).trainer) else None,
        "guests": guests_among(context, current, pod, clients),
        "sum_url": _aggregator_url(context, sum_path),
        "masked_attempt": current.attempt if is_masked else None,
        "queries": _query_plan(context, current, pod) if traits(job.spec).has_queries else None,
    }


def _query_plan(context: Context, current: CurrentRound, pod: PodView) -> QueryPlan:
    """Return where a pod answers the aggregator's queries within a round.

    Queries bypass the operator, since one takes less time than a status write.
    """
    hosted = hosted_clients(context.job, pod.role, pod.index)
    path = QUERIES_PATH.format(round_number=current.number, clients=range_name(hosted) if hosted else pod.index)
    return QueryPlan(url=_aggregator_url(context, path), identities=party_identities(context, current))


def party_identities(context: Context, current: CurrentRound) -> dict[int, str] | None:
    """Return the public key of each participating pod; empty while one is unknown, ``None`` without secure sums."""
    if not is_secure(context.spec):
        return None
    identities = {}
    for pod in map(context.pods.clients.get, current.selected):
        info = context.seen.infos.get(pod.incarnation) if pod else None
        if pod is None or info is None or info.identity is None:
            return {}
        identities[pod.index] = info.identity
    return identities


def upload_destination(
    context: Context, current: CurrentRound, view: RoundView, path: str, sender: int | str, failing: int | str
) -> Destination:
    """Return the URLs at which ``sender`` uploads, and at which a failure of the client ``failing`` is reported.

    If ``failing`` is empty, the pod appends the index of the client itself.
    """
    number = current.number
    remaining = context.spec.round_policy.deadline_seconds if view.seconds_left is None else view.seconds_left
    return Destination(
        term=context.status.term,
        attempt=current.attempt,
        boot_id=view.boot_id,
        upload_url=_aggregator_url(context, path.format(round_number=number, client=sender)),
        failure_url=_aggregator_url(context, FAILURE_PATH.format(round_number=number, client=failing)),
        deadline_seconds=max(remaining, 1.0),
    )


def failure_report(context: Context, current: CurrentRound, index: int, reason: Reason, message: str) -> ReportFailure:
    """Return the action that tells the aggregator not to wait for a participant."""
    report = FailureReport(
        job_uid=context.job.training_uid,
        term=context.status.term,
        attempt=current.attempt,
        boot_id=current.boot_id or "-",  # the run of the aggregator that has the attempt
        reason=reason,
        message=message[:MAX_MESSAGE],
    )
    return ReportFailure(pod=context.leader, client=index, round=current.number, report=report)


def _aggregator_url(context: Context, path: str) -> str:
    return (context.leader.url or "") + path
