"""Start, suspend and resume a job.

A job that cannot start in time releases its pods and tries again later. That frees what `giving_way` does not, such
as CPUs and the GPUs of a job that a queue has admitted.

Suspending abandons an open round at once, since people suspend a job to get its GPUs now. Its number and participants
stay in the status, and the resumed job repeats it with them, as after a restart of the aggregator.

The origin, the checkpoint of another job that a job begins with, is written into the status before any pod is created.
So a job that waits for it holds no resources, and begins with the same model however often it is restarted.
"""

from dataclasses import replace
from datetime import datetime, timedelta
from hashlib import sha256
from math import ceil
from typing import Final

from fedjob_operator._api.kept_models import kept_digests, rounds_in_words
from fedjob_operator._api.spec import JobCheckpoint
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_models import Origin
from fedjob_operator._api.status_pods import Startup
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import Checkpoint, ConditionType, IntentState
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.scheduling.pods import release_pods, remaining_pods
from fedjob_operator._core.state.actions import FindOrigin
from fedjob_operator._core.state.conditions import (
    failed,
    is_finished,
    missing_clients,
    progressing,
    set_condition,
    without_pods,
)
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import OriginSeen, after
from fedjob_operator._core.state.result import resulting_model
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import model_path
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol.aggregator_api import InitialModel
from fedjob_protocol.wire import MAX_SAFE_INTEGER

FIRST_RETRY_SECONDS: Final = 60.0
MAX_RETRY_SECONDS: Final = 1800.0
"""Longest pause before the next attempt at starting, without jitter."""
LONG_DOWNLOAD_SECONDS: Final = 120.0
"""Well below the time for which a finished job runs its aggregator after a search."""
_JITTER: Final = 0.25
"""Largest part that a pause is lengthened by, so that jobs that gave up together do not retry together."""


def begin_startup(context: Context, status: FederatedJobStatus, attempt: int = 1) -> Step:
    """Return the step that begins an attempt at starting the job."""
    status = status.model_copy(update={"startup": Startup(attempt=attempt, began_at=context.now)})
    message = f"starting, attempt {attempt}" if attempt > 1 else "starting"
    return Step(status=progressing(context, status, Reason.STARTING, message, holds=False))


def claimed(status: FederatedJobStatus, now: datetime, key_id: str | None = None) -> FederatedJobStatus:
    """Return the status with which an operator takes over a job: with a new term, and its key.

    The higher term lets the programs refuse the previous operator. The time without an operator does not count towards
    the startup deadline.
    """
    status = status.model_copy(update={"term": min(status.term + 1, MAX_SAFE_INTEGER), "key_id": key_id})
    startup = status.startup
    if startup is None or startup.retry_at is not None:
        return status
    return status.model_copy(update={"startup": startup.model_copy(update={"began_at": now})})


def watch_startup(context: Context, step: Step) -> Step:
    """Return the step, or one that gives up for now if the job takes too long to start.

    After that, `wait_to_retry` decides until the next attempt.
    """
    status = step.status
    if status.startup is None:
        return Step(status=begin_startup(context, status).status, actions=step.actions, wake_at=step.wake_at)
    if status.giving_way and status.giving_way.trial:  # its end wakes the job
        return step
    if status.federation and context.pods.joining and status.holds(ConditionType.CLIENTS_READY):
        return step  # sites that still load the job are waited for until joinWaitSeconds
    limit = after(status.startup.began_at, context.spec.startup_deadline_seconds)
    if context.now < limit:
        return step.waking(limit)
    attempt = status.startup.attempt
    max_attempts = context.platform.startup_attempts
    message = f"not started within {context.spec.startup_deadline_seconds} s: {_why_not_started(context)}"
    if max_attempts is not None and attempt >= max_attempts:
        message = f"{message}; given up after {attempt} attempts"
        return failed(context, status, Reason.STARTUP_DEADLINE_EXCEEDED, message)
    retry_at = after(context.now, retry_delay(context.job.metadata.uid, attempt))
    message = f"{message}; its pods are released until the next attempt at {retry_at:%Y-%m-%dT%H:%M:%SZ}"
    status = status.model_copy(update={"startup": status.startup.model_copy(update={"retry_at": retry_at})})
    status = progressing(context, status, Reason.STARTUP_DEADLINE_EXCEEDED, message, holds=False)
    return Step(status=status, wake_at=retry_at)


def wait_to_retry(context: Context, startup: Startup) -> Step:
    """Release all pods, and begin the next attempt when they are gone and the pause is over."""
    message = "the pods are released until the next attempt to start"
    status = without_pods(context, context.status, Reason.STARTUP_DEADLINE_EXCEEDED, message)
    step = Step(status=status, actions=release_pods(context))
    if startup.retry_at is not None and context.now < startup.retry_at:
        return step.waking(startup.retry_at)
    if remaining_pods(context):
        return step
    return begin_startup(context, status.model_copy(update={"released_at": context.now}), startup.attempt + 1)


def retry_delay(uid: str, attempt: int) -> timedelta:
    """Return the pause before the next attempt: 1, 2, 4 … at most 30 minutes, plus jitter derived from the job."""
    pause = backoff_seconds(attempt, FIRST_RETRY_SECONDS, MAX_RETRY_SECONDS)
    return timedelta(seconds=pause + round(pause * _JITTER * jitter(f"startup/{uid}/{attempt}")))


def jitter(occasion: str) -> float:
    """Return a number from 0 to 1 that follows from a text, since the decision uses no random numbers."""
    return int.from_bytes(sha256(occasion.encode()).digest()[:4], "big") / 2**32


def _why_not_started(context: Context) -> str:
    aggregator = context.status.condition(ConditionType.AGGREGATOR_READY)
    if context.state is None:  # nothing starts without an aggregator
        return aggregator.message if aggregator and aggregator.message else "the aggregator is not ready"
    return missing_clients(context)


def suspend(context: Context) -> Step:
    """Release all pods, and abandon the current round."""
    status = without_attempt(without_pods(context, context.status, Reason.SUSPENDED, "suspended"))
    current = status.current_round
    if status.start_time is not None:
        message = f"round {current.number} is repeated when the job is resumed" if current else ""
        status = progressing(context, status, Reason.SUSPENDED, message, holds=False)
    return Step(status=suspending(context, status), actions=release_pods(context))


def without_attempt(status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status of a job that gives up its attempt at starting, and that at the current round."""
    current = status.current_round
    if current is not None:
        # Whatever aggregator comes next gets a new attempt.
        update = {"state": IntentState.PROVISIONING, "boot_id": None, "deadline": None, "reported": 0, "turns": None}
        current = current.model_copy(update=update)
    return status.model_copy(update={"current_round": current, "startup": None, "giving_way": None})


def suspending(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status of a job that is to have no pods: suspended once the last one is gone."""
    kind = ConditionType.SUSPENDED
    now = context.now
    left = len(remaining_pods(context))
    # A pod that appears after the job was suspended is deleted without a change of the status.
    if left and not status.holds(kind):
        return set_condition(status, kind, Reason.SUSPENDING, f"{left} pods are being released", holds=False, now=now)
    return set_condition(status, kind, Reason.SUSPENDED, "set spec.suspend to false to continue", now=now)


def resume(context: Context, status: FederatedJobStatus) -> Step:
    """Return the step after which pods are created again."""
    kind = ConditionType.SUSPENDED
    now = context.now
    condition = status.condition(kind)
    if condition and status.holds(kind) and status.start_time is not None:
        seconds = max(ceil((now - condition.last_transition_time).total_seconds()), 0)
        total = min(status.suspended_seconds + seconds, MAX_SAFE_INTEGER)
        status = status.model_copy(update={"suspended_seconds": total})
    status = set_condition(status, kind, Reason.RESUMED, holds=False, now=now)
    status = status.model_copy(update={"released_at": now})
    if status.start_time is None:
        return begin_startup(context, status)
    message = f"resumed with {max(status.rounds.committed, 0)} of {context.spec.rounds} rounds committed"
    return Step(status=progressing(context, status, Reason.RESUMED, message, holds=False))


def await_origin(context: Context) -> Step | None:
    """Return the step that finds the checkpoint of another job; ``None`` once it is known, or if none is needed."""
    init_from = context.spec.model.init_from
    status = context.status
    if init_from is None or init_from.federated_job is None or status.origin:
        return None
    has_begun = status.start_time or status.model or status.volume  # the last: it continues an earlier job
    if has_begun:
        return None
    action = FindOrigin(ask=init_from.federated_job, attempt=0, origin=None)
    search = found_for(context, attempt=0)
    if search and search.origin:
        return begin_startup(context, status.model_copy(update={"origin": search.origin}))
    if search and search.is_final:
        return failed(context, status, Reason.INITIAL_MODEL_LOST, search.message)
    news = context.seen.failures.get(action.key) or search
    message = news.message if news else "searching for it"
    return _pending(context, Step(status=status, actions=(action,)), message)


def await_model_url(context: Context, attempt: int, step: Step) -> Step | None:
    """Return the step that finds the URL of another job's model; ``None`` once it is known, or if none is needed."""
    origin = context.status.origin
    init_from = context.spec.model.init_from
    if origin is None or init_from is None or init_from.federated_job is None:
        return None
    if origin.path is not None:  # the checkpoint is a file on this machine
        return None
    search = found_for(context, attempt)
    if search and search.url and search.token:
        return None
    if search and search.is_final:
        return failed(context, step.status, Reason.INITIAL_MODEL_LOST, search.message)
    step = step.acting(FindOrigin(ask=init_from.federated_job, attempt=attempt, origin=origin))
    return _pending(context, step, search.message) if search and search.message else step


def keep_origin_served(context: Context, current: CurrentRound) -> tuple[FindOrigin, ...]:
    """Return the search that keeps another job's aggregator running during a long download of the initial model."""
    origin = context.status.origin
    init_from = context.spec.model.init_from
    if current.number > 0 or origin is None or origin.path or init_from is None or init_from.federated_job is None:
        return ()
    is_long = current.started_at is not None and context.now >= after(current.started_at, LONG_DOWNLOAD_SECONDS)
    return (FindOrigin(ask=init_from.federated_job, attempt=current.attempt, origin=origin),) if is_long else ()


def _pending(context: Context, step: Step, message: str) -> Step:
    message = f"the initial model: {message}"
    return replace(step, status=progressing(context, step.status, Reason.INITIAL_MODEL_PENDING, message, holds=False))


def choose_checkpoint(ask: JobCheckpoint, other: FederatedJob, *, attempt: int = 0) -> OriginSeen:
    """Return the checkpoint of another job that a job begins with.

    Best and Final are known once the other job has finished, a round's as soon as it is committed. The aggregator keeps
    the two newest checkpoints, the best one, and those in ``status.keptModels``. The attempt is copied into the result.
    """
    status = other.status
    name = other.metadata.name
    has_finished = is_finished(status)
    if ask.checkpoint is not Checkpoint.ROUND and not has_finished:
        return OriginSeen(attempt=attempt, message=f"job {name} has not finished: it is {status.phase}")
    best = {status.best.round: status.best.digest} if status.best else {}
    newest = {status.model.round: status.model.digest} if status.model else {}
    recent = {row.number: row.digest for row in status.recent_rounds[-2:]}
    digests = kept_digests(status.kept_models) | recent | best | newest
    result = resulting_model(other)
    wanted_round = {
        Checkpoint.BEST: result.round if result else None,
        Checkpoint.FINAL: status.model.round if status.model else None,
        Checkpoint.ROUND: ask.round,
    }[ask.checkpoint]
    if wanted_round is not None and wanted_round in digests:
        columns = status.columns.model if status.columns else None
        origin = Origin(
            job=name, uid=other.metadata.uid, round=wanted_round, digest=digests[wanted_round], columns=columns
        )
        return OriginSeen(attempt=attempt, origin=origin)
    may_still_come = not has_finished and (ask.round or 0) > status.rounds.committed
    if ask.checkpoint is Checkpoint.ROUND and may_still_come:
        message = f"job {name} has committed {max(status.rounds.committed, 0)} rounds; waiting for round {ask.round}"
        return OriginSeen(attempt=attempt, message=message)
    return OriginSeen(attempt=attempt, message=_why_never(ask, other, sorted(digests)), is_final=True)


def _why_never(ask: JobCheckpoint, other: FederatedJob, kept: list[int]) -> str:
    name = other.metadata.name
    has = f"; it has {rounds_in_words(kept)}" if kept else ""
    if ask.checkpoint is not Checkpoint.ROUND:
        return f"job {name} ended with {other.status.phase} before it had a sound model"
    return f"job {name} does not keep the checkpoint of round {ask.round}{has}"


def found_for(context: Context, attempt: int) -> OriginSeen | None:
    """Return the checkpoint search of an attempt at round 0, if there was one."""
    search = context.seen.origin
    return search if search and search.attempt == attempt else None


def initial_model(context: Context, attempt: int) -> InitialModel | None:
    """Return where the aggregator finds the job's initial model; ``None`` if a client creates it."""
    init_from = context.spec.model.init_from
    origin = context.status.origin
    if init_from is None:
        return None
    if init_from.claim is not None:
        return InitialModel(location=init_from.claim.mounted_path)
    if download := model_origin(context, attempt):
        return InitialModel(location=download.model_url, token=download.token, authority=download.authority)
    return InitialModel(location=str(origin.path if origin else init_from.file))


def model_origin(context: Context, attempt: int) -> ModelOrigin | None:
    """Return where a client downloads the other job's model; ``None`` if it does not."""
    origin = context.status.origin
    search = found_for(context, attempt)
    if origin is None or search is None or search.url is None or search.token is None:
        return None
    return ModelOrigin(
        round=origin.round,
        digest=origin.digest,
        model_url=search.url + model_path(origin.round),
        token=search.token,
        authority=search.authority,
        max_model_bytes=context.spec.model.max_bytes,
    )


def reference_model(context: Context) -> ModelOrigin | None:
    """Return where a client downloads the model of round 0, if it needs that in every step."""
    digest = context.status.initial_digest
    size = context.status.model_size
    return served_model(context, 0, digest) if digest and size and size.keeps_initial else None


def served_model(context: Context, number: int, digest: str) -> ModelOrigin:
    """Return where a client downloads a committed model of this job."""
    url = (context.leader.url or "") + model_path(number)
    return ModelOrigin(round=number, digest=digest, model_url=url, max_model_bytes=context.spec.model.max_bytes)
