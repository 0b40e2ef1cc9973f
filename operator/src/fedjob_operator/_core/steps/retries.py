"""Decide what follows an attempt at a round that did not reach its quorum, the number of updates that it needs.

The decision comes here when the aggregator has abandoned an attempt, or when too few participants are ready to open
one. Unless the cause is final, the first of these cases applies:

1. The cluster has taken the participants' pods, or sites had to wait for theirs: repeat with the same clients. The
   attempt does not count.
2. A trainer or its data raised an exception: repeat with the same clients after a pause.
3. ``roundPolicy.maxAttempts`` is not reached: select other participants.
4. Otherwise fail the job, or with ``onQuorumLoss: Wait`` keep trying after growing pauses.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Final

from fedjob_operator._api.resolve import is_secure
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import ConditionType, OnQuorumLoss
from fedjob_operator._core.diagnostics.model_signatures import reported_disagreement
from fedjob_operator._core.diagnostics.sizing import full_volume_advice
from fedjob_operator._core.diagnostics.status_warnings import non_finite_updates
from fedjob_operator._core.diagnostics.transfers import given_up
from fedjob_operator._core.scheduling.replacements import with_overdue
from fedjob_operator._core.state.clients import client_title
from fedjob_operator._core.state.conditions import failed, missing_clients, num_available, progressing, with_warning
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.inventory import permanent_reason
from fedjob_operator._core.state.observed import after
from fedjob_operator._core.state.workload import status_rules_of
from fedjob_operator._core.steps import budget
from fedjob_operator._core.steps.divergence import recovered
from fedjob_operator._core.steps.held_up import after_pod_wait
from fedjob_operator._core.steps.hosts import has_hosts
from fedjob_operator._core.steps.intents import (
    draw_attempt,
    needed_clients,
    needed_reports,
    repeat_attempt,
    too_few_clients,
)
from fedjob_operator._core.steps.outages import seal_obstacle
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._codes.reasons import RAISED, Reason
from fedjob_protocol.aggregator_api import OMITTED, FailedClient, RoundView

FIRST_RETRY_SECONDS: Final = 5.0
"""Pause before a round that used up its attempts is tried again under ``onQuorumLoss: Wait``."""
MAX_RETRY_SECONDS: Final = 300.0
_ABSENCE_REASONS: Final = frozenset({Reason.DEADLINE_EXCEEDED, Reason.TRANSFER_FAILED})
"""Failures of participants that a lost pod can cause."""


def after_abandonment(context: Context, current: CurrentRound, view: RoundView) -> Step:
    """Return the step after the aggregator has given up an attempt; ``view`` is its account of that attempt."""
    has_restarted_client = view.restarted is not None
    if has_restarted_client and not view.failed:
        return Step(status=repeat_attempt(context, context.status, current))
    if disagreement := reported_disagreement(context, view.failed):
        return disagreement
    if cause := status_rules_of(context.spec).attempt_failure(context.job, view.failed):
        reason, message = cause
        return failed(context, context.status, reason, message)
    for failure in view.failed:
        # The strategy has read the unmasked sum. A second sum of other clients would reveal their difference.
        if failure.reason == Reason.STRATEGY_FAILED and is_secure(context.spec):
            return failed(context, context.status, Reason.SEAL_BROKEN, f"round {current.number}: {failure.message}")
    advice = full_volume_advice(context.spec, context.status, view)
    causes = "; ".join(filter(None, [advice, _describe_failures(context, view.failed)]))
    step = after_failure(context, current, causes, view=view)
    following = step.status.current_round
    if following is None or following.attempt == current.attempt:
        return step
    # Note the clients that have missed the deadline, and replace those that did so twice in a row.
    status = with_overdue(context, step.status, current, view.failed)
    # Other clients or another model may let the round succeed, and its record has only the last attempt's failures.
    is_same_work = following.selected == current.selected and status.recovery == context.status.recovery
    if not is_same_work and (warning := non_finite_updates(context.job, current.number, view.failed)):
        status = with_warning(status, Reason.NON_FINITE_UPDATE.value, warning, first_round=current.number)
    return replace(step, status=status)


def _describe_failures(context: Context, failures: Sequence[FailedClient]) -> str:
    """Return a message with the failed transfers, and the first three other failures."""
    parts = []
    if transfers := given_up(context.job, failures):
        parts.append(transfers)
    # A sum with too few parties is no client's fault, though the aggregator notes it for each.
    parts += [failure.message for failure in failures if failure.reason == Reason.QUORUM_LOST][:1]
    others = [failure for failure in failures if failure.reason not in (Reason.TRANSFER_FAILED, Reason.QUORUM_LOST)]
    # If one client holds up a pod with many, all others fail with the same message. Show that one client first.
    if has_hosts(context.spec):
        others = _rarest_messages_first(others)
    for failure in others[:3]:
        client = client_title(context.job, failure.client)
        parts.append(f"{client}: {failure.reason}: {failure.message}")
    return "; ".join(parts)


def _rarest_messages_first(failures: Sequence[FailedClient]) -> list[FailedClient]:
    """Return the first failure with each message, ordered by how often the message occurs."""
    counts = Counter(failure.message for failure in failures)
    first_by_message = {failure.message: failure for failure in reversed(failures) if failure.message != OMITTED}
    return sorted(first_by_message.values(), key=lambda failure: (counts[failure.message], failure.client))


def after_failure(context: Context, current: CurrentRound, cause: str, *, view: RoundView | None) -> Step:
    """Repeat an attempt, select other participants, wait, or fail the job. Without a view, it was never opened."""
    status = context.status
    policy = context.spec.round_policy
    failures = view.failed if view else []
    if out_of_budget := budget.after_refusal(context, failures):
        return out_of_budget
    if excused := after_pod_wait(context, current):
        return excused

    needed = needed_reports(context, current.number)
    reported = len(view.reported) if view else 0
    message = f"round {current.number}, attempt {current.attempt}: {reported} reported, {needed} needed"
    message += f"; {cause}" if cause else " at the deadline"
    if seal := seal_obstacle(context, current, absent=frozenset(current.selected) - context.pods.ready):
        message = f"{seal}; {message}"
    if displaced := _displaced(context, current, view, needed):
        if context.pods.ready.issuperset(displaced) and view is not None:
            return Step(status=repeat_attempt(context, status, current))
        return _wait_for_quorum(context, current, status.failed_attempts, message, needed)

    failed_attempts = status.failed_attempts + 1
    exceptions = [Reason(failure.reason) for failure in failures if failure.reason in RAISED]
    if exceptions and current.repeats + 1 < policy.max_attempts:
        return _retry_after_pause(context, current, failed_attempts, exceptions[0], message)

    if failed_attempts < policy.max_attempts:
        failed_transfers = given_up(context.job, failures)
        if failed_transfers:  # the next attempt may take until its deadline, so show the cause first
            waiting = _pause(context, context.platform.retry_pause(retries=0), Reason.TRANSFER_FAILED, message)
            if is_pausing(waiting):
                return waiting
        return _retry_with_others(context, status, current, failed_attempts)

    permanent = permanent_reason(failures, participants=len(current.selected), needed=needed)
    is_directed_by_flower = context.seen.direction is not None
    may_recover = context.spec.objective is not None and not is_directed_by_flower
    if permanent is Reason.NON_FINITE_UPDATE and may_recover and current.number > 0:
        return _recover_updates(context, current, message)
    if permanent or policy.on_quorum_loss is OnQuorumLoss.FAIL:
        return failed(context, status, permanent or Reason.QUORUM_LOST, message)
    return _wait_for_quorum(context, current, failed_attempts, message, needed)


def _displaced(context: Context, current: CurrentRound, view: RoundView | None, needed: int) -> frozenset[int]:
    """Return the participants whose pods the cluster has taken, if the attempt might have succeeded with them."""
    failures = view.failed if view else ()
    reported = view.reported if view else ()
    at_fault = {failure.client for failure in failures if failure.reason not in _ABSENCE_REASONS}
    able = frozenset(current.selected) - at_fault - context.pods.lost
    if len(able) < needed:
        return frozenset()
    return (able & context.pods.displaced).difference(reported)


def _recover_updates(context: Context, current: CurrentRound, cause: str) -> Step:
    """Repeat the round from the best model, as the clients' updates were not finite in any attempt."""
    status = recovered(context.status, number=current.number, newest=True)
    if status is None:
        return failed(context, context.status, Reason.DIVERGED, cause)
    return _retry_with_others(context, status, current, failed_attempts=0)


def _retry_after_pause(
    context: Context, current: CurrentRound, failed_attempts: int, reason: Reason, cause: str
) -> Step:
    """Repeat the attempt after a pause: the cause of an exception may be temporary."""
    waiting = pause_before_repeat(context, current.repeats, reason, cause)
    if is_pausing(waiting):
        return waiting
    status = waiting.status.model_copy(update={"failed_attempts": failed_attempts})
    current = current.model_copy(update={"repeats": current.repeats + 1})
    return Step(status=repeat_attempt(context, status, current))


def pause_before_repeat(context: Context, repeats: int, reason: Reason, cause: str) -> Step:
    """Return the pause before a failed training or evaluation is repeated, given the number of earlier repeats."""
    pause = context.platform.retry_pause(repeats)
    return _pause(context, pause, reason, f"{cause}; trying again after {pause.total_seconds():g} s")


def _pause(context: Context, pause: timedelta, reason: Reason, message: str) -> Step:
    """Report why the round waits. The step has a time to wake up until the pause is over, and none after it."""
    status = progressing(context, context.status, reason, message, holds=False)
    condition = status.condition(ConditionType.PROGRESSING)
    due = after(condition.last_transition_time if condition else context.now, pause)
    return Step(status=status, wake_at=due if context.now < due else None)


def is_pausing(step: Step) -> bool:
    """Return whether the pause of a step is not over yet."""
    return step.wake_at is not None


def _retry_with_others(
    context: Context, status: FederatedJobStatus, current: CurrentRound, failed_attempts: int
) -> Step:
    """Begin another attempt with a new selection of participants, given the number of failed attempts."""
    status = status.model_copy(update={"failed_attempts": failed_attempts})
    attempt = current.attempt + 1
    resample = current.resample + 1
    return Step(status=draw_attempt(context, status, number=current.number, attempt=attempt, resample=resample))


def retry_delay(failed_attempts: int, max_attempts: int) -> timedelta:
    """Return the pause before a round that used up its attempts is tried again: 5 s, 10 s … at most 5 minutes."""
    failures = max(failed_attempts - max_attempts, 0) + 1
    return timedelta(seconds=backoff_seconds(failures, FIRST_RETRY_SECONDS, MAX_RETRY_SECONDS))


def _wait_for_quorum(context: Context, current: CurrentRound, failed_attempts: int, message: str, needed: int) -> Step:
    """Wait until the pause is over and enough clients are available, then select other participants."""
    lacks_clients = num_available(context) < max(needed, needed_clients(context, current.number))
    if lacks_clients:  # the new ending names the missing clients, too
        message = message.removesuffix(f"; {missing_clients(context)}") + f"; {too_few_clients(context)}"
    pause = retry_delay(failed_attempts, context.spec.round_policy.max_attempts)
    waiting = _pause(context, pause, Reason.QUORUM_LOST, message)
    if lacks_clients or is_pausing(waiting):
        return waiting
    return _retry_with_others(context, context.status, current, failed_attempts)
