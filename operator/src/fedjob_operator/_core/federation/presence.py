"""Let a job that has started wait for the members of its sites, without using attempts or deadlines.

Afterwards an open round is repeated with the same participants and a new deadline, and keeps the updates that have
arrived. A secure sum with a roster goes on in its attempt. If only the sites' training pods wait, the round stays open,
and this module just keeps the time: see ``steps/held_up.py``.

A member is the client process that a federation's site starts for one job. The decision calls `await_sites` in each
pass, before it drives the round.
"""

from datetime import datetime
from math import ceil

from fedjob_operator._api.resolve import evaluation_modes, is_secure, min_sites
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_sites import JobFederation
from fedjob_operator._api.types import EvaluationMode, OnQuorumLoss, Phase
from fedjob_operator._core.state.conditions import missing_clients, progressing, with_round
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import Cause, after, earliest
from fedjob_operator._core.state.sites import active_view, hub_outage, lacks, pod_waits, site_indices, with_federation
from fedjob_operator._core.steps.held_up import is_held_up
from fedjob_operator._core.steps.outages import seal_obstacle
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import WITH_ROSTER, RoundState
from fedjob_protocol.wire import MAX_SAFE_INTEGER


def await_sites(context: Context) -> Step | None:
    """Return the step that begins, continues or ends a wait for sites; ``None`` if there is none."""
    status = context.status
    federation = context.status.federation
    if federation is None or status.start_time is None:
        return None
    if federation.waiting_since is None:
        if not _lacks_sites(context):
            return _follow_pod_waits(context, federation)
        status = with_federation(status, waiting_since=context.now)
    until = _waits_until(context, federation)
    if federation.waiting_since and until is not None and context.now >= until:
        status = _after_wait(context, federation)
        return Step(status=progressing(context, status, Reason.PROVISIONING, "the sites are back"))
    # A job that is starting again reports no missing sites during the time that members usually need.
    expected_by = after(_open_since(context, federation), context.spec.join_wait_seconds)
    if status.phase is Phase.STARTING and context.now < expected_by:
        return Step(status=status, wake_at=until).waking(expected_by)
    cause = hub_outage(context) or Cause(reason=Reason.WAITING_FOR_CLIENTS, message=_waiting_message(context))
    return Step(status=progressing(context, status, cause.reason, cause.message, holds=False), wake_at=until)


def _follow_pod_waits(context: Context, federation: JobFederation) -> Step | None:
    """Return the step that stores the beginning or the end of a wait for training pods."""
    if is_held_up(context) == (federation.held_up_since is not None):
        return None
    if federation.held_up_since:
        return Step(status=_continued(context, federation))
    return Step(status=with_federation(context.status, held_up_since=context.now))


def _lacks_sites(context: Context) -> bool:
    """Return whether the job needs more sites for its next step than are connected, and is to wait for them."""
    spec = context.spec
    current = context.status.current_round
    absent = _loading(context)
    if spec.round_policy.on_quorum_loss is not OnQuorumLoss.FAIL:
        absent |= context.pods.disconnected
    if not absent:
        return False
    present = set(site_indices(context.job).values()).intersection(context.pods.wanted) - absent
    view = context.view(current.number) if current else None
    if view and view.record:  # the round is committed, so sites are needed only to evaluate it
        is_pending = view.record.expects_evaluation and view.state is not RoundState.EVALUATED
        if not is_pending or EvaluationMode.CLIENTS not in evaluation_modes(spec):
            return False
    elif view and view.state is not RoundState.ABANDONED and not is_secure(spec):
        # A site that has sent its update may leave. With secure aggregation, it still has to help unmask the sum.
        present |= absent.intersection(view.reported)
    return len(present) < min_sites(spec)


def _loading(context: Context) -> frozenset[int]:
    """Return the members that cannot load the job, since their training pods wait."""
    return context.pods.joining.intersection(pod_waits(context))


def _open_since(context: Context, federation: JobFederation) -> datetime:
    """Return since when members can register: the hub has admitted the job, and the aggregator is ready."""
    return max(federation.admitted_at or context.leader.since, context.leader.since)


def _waits_until(context: Context, federation: JobFederation) -> datetime | None:
    """Return the end of the wait; ``None`` for no limit. Once enough are back, others have ``joinWaitSeconds``."""
    spec = context.spec
    pods = context.pods
    view = active_view(context)
    indices = site_indices(context.job)
    ready = pods.ready.intersection(indices.values())
    if len(ready) < min_sites(spec):
        may_fail = spec.round_policy.on_quorum_loss is OnQuorumLoss.FAIL and not _loading(context)
        return after(_open_since(context, federation), spec.startup_deadline_seconds) if may_fail else None
    expected = [indices.get(site.name) for site in view.sites if site.is_admitted] if view else indices.values()
    if ready >= set(pods.wanted).intersection(expected):
        return context.now
    last_arrival = max(_open_since(context, federation), *(pods.clients[index].since for index in ready))
    return after(last_arrival, spec.join_wait_seconds)


def _waiting_message(context: Context) -> str:
    view = active_view(context)
    indices = site_indices(context.job)
    ready = context.pods.ready
    absent = [site for site in view.sites if indices.get(site.name) not in ready] if view else []
    counted = f"{len(ready.intersection(indices.values()))} of {len(indices)} sites are ready"
    hub_reasons = lacks(absent)  # such as a missing approval
    current = context.status.current_round
    seal = None
    if current is not None and context.committed_round < current.number:
        seal = seal_obstacle(context, current, absent=frozenset(current.selected) - ready)
    return "; ".join(filter(None, [counted, hub_reasons or missing_clients(context), seal]))


def _continued(context: Context, federation: JobFederation) -> FederatedJobStatus:
    """Return the status at the end of a wait, whose length extends the job's active deadline."""
    since = earliest(federation.waiting_since, federation.held_up_since) or context.now
    seconds = max(ceil((context.now - since).total_seconds()), 0)
    total = min(context.status.suspended_seconds + seconds, MAX_SAFE_INTEGER)
    status = context.status.model_copy(update={"suspended_seconds": total})
    return with_federation(status, waiting_since=None, held_up_since=None, continued_at=context.now)


def _after_wait(context: Context, federation: JobFederation) -> FederatedJobStatus:
    """Return the status at the end of a wait for members."""
    current = context.status.current_round
    view = context.view(current.number) if current else None
    status = _continued(context, federation)
    if current is None or (view and view.state in WITH_ROSTER):  # a new attempt would have other masks, and new uploads
        return status
    # Without the aggregator's boot id, the round gets a new attempt, as after a restart.
    return with_round(status, current, boot_id=None)


def without_sites(context: Context) -> Context:
    """Return the context of a job that is being suspended, and then has to be admitted again.

    A wait for sites ends here, so that the time of the suspension does not count twice.
    """
    federation = context.status.federation
    if federation is None:
        return context
    status = _after_wait(context, federation) if federation.is_waiting else context.status
    status = with_federation(status, admitted_at=None)
    return context.with_status(status)
