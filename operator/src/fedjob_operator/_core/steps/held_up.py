"""Tell whether a round or its evaluation is held up by sites whose training pods wait, as for a GPU.

A site may give its GPU back between its turns, and asks for another only once it has a task. So the round is driven as
usual, and a short wait costs nothing. The status has the time in which the job could not do without a waiting site:
``heldUpSince`` during it, and ``continuedAt`` afterwards.

An evaluation's deadline counts from the end of that time. A round's deadline runs at the aggregator, and may pass. The
attempt then does not count, and is repeated with the same participants once the wait is over. No site needs a pod for
that: each keeps computing the same work, or still has its update.
"""

from dataclasses import replace
from typing import Final

from fedjob_operator._api.resolve import evaluation_modes, is_secure, min_reports
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import ConditionType, EvaluationMode
from fedjob_operator._core.scheduling.leaving_out import policy_obstacle
from fedjob_operator._core.state.conditions import progressing
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import after
from fedjob_operator._core.state.sites import pod_waits
from fedjob_operator._core.steps.intents import needed_reports, repeat_attempt
from fedjob_operator._core.steps.secure_sums import sealed_clients
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._records.round_states import RoundState

USUAL_WAIT_SECONDS: Final = 60.0
"""Time after which a wait becomes the job's reason. Otherwise each round would give an Event."""
_AT_WORK: Final = frozenset({Reason.PROVISIONING, Reason.ROUND_IN_PROGRESS, Reason.EVALUATING})
_TOO_LATE: Final = frozenset({Reason.DEADLINE_EXCEEDED, Reason.TRANSFER_FAILED})
_TOO_FEW_PARTIES: Final = frozenset({Reason.QUORUM_LOST, Reason.REFUSED_BY_SITE})
"""Failures of the punctual parties, if a secure sum closes without the others."""


def is_held_up(context: Context) -> bool:
    """Return whether the current round or its evaluation can succeed, but not without a site whose pod waits."""
    waiting = pod_waits(context).keys()
    current = context.status.current_round
    if not waiting or current is None:
        return False
    view = context.view(current.number)
    if view and view.record:
        is_pending = view.record.expects_evaluation and view.state is not RoundState.EVALUATED
        if not is_pending or EvaluationMode.CLIENTS not in evaluation_modes(context.spec):
            return False
        able = context.pods.ready | context.pods.joining.intersection(waiting)
        sealed = sealed_clients(context.status, Purpose.EVALUATION, current.number)
        needed = len(sealed) if sealed else min_reports(context.spec)
        able = able.intersection(sealed or able)
    else:
        able = _able(context, current)
        needed = needed_reports(context, current.number)
        if len(able) < needed:
            return False
    others = able.difference(waiting)
    if others == able:
        return False
    if secure := secure_aggregation(context.spec.privacy):
        parties = {pod.index for pod in map(context.pods.clients.get, others) if pod}
        if len(parties) < secure.min_parties or policy_obstacle(context, others):
            return True
    return len(others) < needed


def _able(context: Context, current: CurrentRound) -> frozenset[int]:
    """Return the participants that have not failed in this attempt for a reason of their own."""
    view = context.view(current.number)
    failures = view.failed if view and view.attempt == current.attempt else ()
    excuses = _TOO_LATE | _TOO_FEW_PARTIES if is_secure(context.spec) else _TOO_LATE
    at_fault = {failure.client for failure in failures if failure.reason not in excuses}
    return frozenset(current.selected) - at_fault - context.pods.lost


def after_pod_wait(context: Context, current: CurrentRound) -> Step | None:
    """Return the step after a failed attempt that was held up; ``None`` if the attempt counts."""
    status = context.status
    federation = status.federation
    if federation is None or len(_able(context, current)) < needed_reports(context, current.number):
        return None
    if federation.held_up_since:
        message = f"round {current.number} goes on once its sites can train"
        return Step(status=progressing(context, status, Reason.WAITING_AT_SITE, message))
    continued_at = federation.continued_at
    if continued_at and current.started_at and continued_at > current.started_at:
        return Step(status=repeat_attempt(context, status, current))
    return None


def with_wait_reason(context: Context, step: Step) -> Step:
    """Return the step of a round, with a reason that says so if the round has been held up for a while."""
    status = step.status
    since = status.federation.held_up_since if status.federation else None
    progress = status.condition(ConditionType.PROGRESSING)
    if since is None or progress is None or progress.reason not in _AT_WORK:
        return step
    unusual_at = after(since, USUAL_WAIT_SECONDS)
    if context.now < unusual_at:
        return step.waking(unusual_at)
    return replace(step, status=progressing(context, status, Reason.WAITING_AT_SITE, progress.message))
