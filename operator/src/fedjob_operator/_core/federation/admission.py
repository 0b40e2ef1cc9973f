"""Hold a job until its federation's hub admits it, and fail it if too few sites can ever approve.

The analysis is all that the job may ask of a site. Each site gives its verdict on that, and the hub admits the job once
enough have approved and are free. The decision calls `await_admission` in each pass, before it plans pods.

A view is the hub's last answer about the job. A site is gone if it has rejected the job or was removed; if only its
policy refuses the job, it may still change that. `lacks` puts into words what keeps some sites from taking part.

A job that has not started waits without pods. One that has started keeps them for a while, since they may have state.
One that only asks for more rounds stays admitted up to the round that the sites have approved.
"""

from dataclasses import replace

from fedjob_operator._api.resolve import federation_group, min_sites
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_sites import JobFederation, SiteVerdict
from fedjob_operator._api.types import ConditionType, Phase
from fedjob_operator._core.federation.projects import hub_refusal, site_refusal
from fedjob_operator._core.scheduling.pods import release_pods, remaining_pods, serve_model
from fedjob_operator._core.scheduling.startup import begin_startup
from fedjob_operator._core.state.actions import Announce
from fedjob_operator._core.state.conditions import failed, progressing, quorum_loss, without_pods
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.inventory import leading_slot
from fedjob_operator._core.state.observed import Cause, after
from fedjob_operator._core.state.sites import (
    GONE,
    MAX_NAMED,
    MAX_REASON,
    active_view,
    hub_outage,
    lacks,
    needs_hub,
    site_indices,
    with_federation,
)
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.admin_api import JobView
from fedjob_protocol._federation.approval_digest import approval_digest
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import JobFile, Verdict
from fedjob_protocol._privacy.secure_api import Purpose


def await_admission(context: Context) -> Step | None:
    """Return the step that waits for the hub, or records its answer; ``None`` if the job may go on."""
    status = context.status
    federation = context.status.federation
    analysis = context.seen.analysis
    if federation is None or not needs_hub(context.job):
        return None
    if context.seen.is_stopped:
        return failed(context, status, Reason.STOPPED, "stopped by a request")
    if analysis is None:
        message = "the sites cannot approve this job: its initial model has no known digest, or its data are invalid"
        return failed(context, status, Reason.INVALID_SPEC, f"{message}; check it with `fedjob check`")
    if federation.analysis != analysis.digest:
        status = with_federation(status, approval_digest=approval_digest(analysis, context.job.metadata.uid))
        if federation.admitted_at and _only_has_other_rounds(context, federation, analysis):
            return Step(status=with_federation(status, analysis=analysis.digest))
        return hold(context, _proposed(status, federation, analysis))
    if refusal := hub_refusal(context):
        return failed(context, status, refusal.reason, refusal.message)
    if view := _view_of_next_round(context):
        return _follow(context, federation, view, analysis)
    if federation.admitted_at is None or _cannot_start(context, view=None):
        return hold(context, status)
    # The admission may have expired while no operator ran. So wait for the hub's answer, unless it cannot be reached.
    is_hub_unreachable = Announce.KEY in context.seen.failures
    return None if is_hub_unreachable else Step(status=status)


def _only_has_other_rounds(context: Context, federation: JobFederation, analysis: JobScope) -> bool:
    """Return whether an analysis is the announced one with another number of rounds."""
    earlier = (federation.approved_rounds or 0, context.status.rounds.total)
    return any(analysis.model_copy(update={"rounds": rounds}).digest == federation.analysis for rounds in earlier)


def _view_of_next_round(context: Context) -> JobView | None:
    """Return the hub's answer, in which a site is not admitted once the job is past its approved rounds."""
    view = active_view(context)
    if view is None or all(site.approved_rounds is None for site in view.sites):
        return view
    number = context.status.rounds.committed + 1
    sites = []
    for site in view.sites:
        is_past = site.approved_rounds is not None and site.approved_rounds < number
        sites.append(site.model_copy(update={"is_admitted": False}) if is_past else site)
    is_admitted = sum(site.is_admitted for site in sites) >= min_sites(context.spec)
    return view.model_copy(update={"sites": tuple(sites), "is_admitted": is_admitted})


def _proposed(status: FederatedJobStatus, federation: JobFederation, analysis: JobScope) -> FederatedJobStatus:
    """Return the status for a new or changed analysis, on which no site has given a verdict."""
    digests = {"analysis": analysis.digest, "code": analysis.code, "init_from": analysis.init_from}
    sites = tuple(SiteVerdict(name=name) for name in federation.names)
    return with_federation(status, **digests, sites=sites, admitted_at=None)


def _follow(context: Context, federation: JobFederation, view: JobView, analysis: JobScope) -> Step | None:
    """Take the hub's answer into the status."""
    digest = federation.approval_digest or approval_digest(analysis, context.job.metadata.uid)  # 0.5.0 has stored none
    status = with_federation(context.status, sites=_verdicts(federation, view), keys=view.keys, approval_digest=digest)
    if refusal := site_refusal(context, view) or _final_refusal(context, view):
        return failed(context, status, refusal.reason, refusal.message)
    if not view.is_admitted:
        return hold(context, with_federation(status, admitted_at=None), view)
    if _cannot_start(context, view):
        return hold(context, status, view)
    if sum(site.is_admitted and site.approved_rounds is None for site in view.sites) >= analysis.min_sites:
        status = with_federation(status, approved_rounds=analysis.rounds)
    needs_startup = status.start_time is None and status.startup is None
    if federation.admitted_at is None or needs_startup:
        return _admitted(context, with_federation(status, admitted_at=context.now))
    return None if status.federation == federation else Step(status=status)


def _verdicts(federation: JobFederation, view: JobView) -> tuple[SiteVerdict, ...]:
    verdicts = {site.name: site.verdict.value for site in view.sites}
    objecting = [site for site in view.sites if site.message and site.verdict in (*GONE, Verdict.REFUSED)]
    reasons = {site.name: site.message[:MAX_REASON] for site in objecting[:MAX_NAMED]}
    return tuple(
        site.model_copy(update={"verdict": verdicts.get(site.name), "message": reasons.get(site.name)})
        for site in federation.sites
    )


def _final_refusal(context: Context, view: JobView) -> Cause | None:
    """Return why waiting cannot help. As long as one site does not refuse, the others may change their policies."""
    gone = [site for site in view.sites if site.verdict in GONE]
    remaining = [site for site in view.sites if site.verdict not in GONE]
    needed = min_sites(context.spec)
    is_rejected = any(site.verdict is Verdict.REJECTED for site in gone)
    reason = Reason.REJECTED_BY_SITE if is_rejected else Reason.SITE_REMOVED
    if len(remaining) < needed:
        return Cause(reason=reason, message=f"the job needs {needed} of its {len(view.sites)} sites; {lacks(gone)}")
    status = context.status
    secure_sum = status.secure_sum
    # The seal fixes the clients of a secure sum. Without one of them, it can be neither unmasked nor begun anew.
    if secure_sum and secure_sum.seal and quorum_loss(status):
        is_needed = secure_sum.round > status.rounds.committed and secure_sum.purpose is not Purpose.EVALUATION
        indices = site_indices(context.job)
        parties = [site for site in gone if indices.get(site.name) in secure_sum.clients]
        if is_needed and parties:
            return Cause(reason=reason, message=f"a sealed masked sum needs all its parties; {lacks(parties)}")
    if status.start_time is None and all(site.verdict is Verdict.REFUSED for site in remaining):
        message = _with_advice(context, view, f"no site accepts the job; {lacks(view.sites)}")
        return Cause(reason=Reason.REFUSED_BY_SITE, message=message)
    return None


def _cannot_start(context: Context, view: JobView | None) -> bool:
    """Return whether the hub or sites went away between the admission and the start, or sites wait for their pods.

    An attempt to start gets half of its deadline. Then the job goes back to waiting, so that the attempt cannot fail.
    A member that has got the job goes on loading it meanwhile.
    """
    status = context.status
    startup = context.status.startup
    if status.start_time is not None or status.holds(ConditionType.CLIENTS_READY):
        return False
    if startup and context.now < after(startup.began_at, context.spec.startup_deadline_seconds / 2):
        return False
    if hub_outage(context):
        return True
    if view is None:  # until the hub answers, no attempt begins, and none is called off
        return startup is None
    able = [site for site in view.sites if site.is_admitted and site.is_connected and not site.waits_for]
    return len(able) < min_sites(context.spec)


def hold(context: Context, status: FederatedJobStatus, view: JobView | None = None) -> Step:
    """Return the step that sends no task, creates no pod, and says whom the job waits for."""
    federation = status.federation
    assert federation is not None
    cause = hub_outage(context)
    if cause is None:
        waits_for_pods = view is not None and view.is_admitted and any(site.waits_for for site in view.sites)
        reason = Reason.WAITING_AT_SITE if waits_for_pods else Reason.AWAITING_APPROVAL
        cause = Cause(reason=reason, message=_waiting_message(context, federation, view))
    # An operator that takes over keeps the message until the hub has answered.
    has_no_news = view is None and cause.reason is Reason.AWAITING_APPROVAL
    keeps_message = has_no_news and (status.phase is Phase.AWAITING_APPROVAL or _waits_without_pods(status))
    if not keeps_message:
        status = progressing(context, status, cause.reason, cause.message, holds=False)
    if status.start_time is not None:
        since = federation.waiting_since or context.now
        status = with_federation(status, waiting_since=since)
        until = after(since, context.spec.startup_deadline_seconds)
        if context.now < until:
            return Step(status=status, wake_at=until)
    status = status.model_copy(update={"startup": None})
    status = without_pods(context, status, Reason.STARTING, "there are no pods until the sites can take part")
    if context.status.code and not _hub_has_code(federation, view):
        return _serve_bundle(context, status, view)
    return Step(status=status, actions=release_pods(context))


def _hub_has_code(federation: JobFederation, view: JobView | None) -> bool:
    """Return whether the hub has the bundle, or needs none."""
    files = view.files if view else ()
    return federation.code is None or any((file.name, file.digest) == (JobFile.CODE, federation.code) for file in files)


def _serve_bundle(context: Context, status: FederatedJobStatus, view: JobView | None) -> Step:
    """Keep only one aggregator, from which the hub downloads the bundle that the sites have to see."""
    step = Step(status=status, actions=release_pods(context, keep_aggregators=True))
    if view is None:  # the hub may have it already
        return step
    leader = leading_slot(context.job, context.seen)
    problem = leader.problem(context.seen, context.now)
    if problem.reason and problem.is_actionable:
        message = f"the sites cannot get the code without the aggregator: {problem.message}"
        step = replace(step, status=progressing(context, status, Reason.AWAITING_APPROVAL, message, holds=False))
    actions, due = serve_model(context, leader)
    return step.acting(*actions).waking(due)


def _waits_without_pods(status: FederatedJobStatus) -> bool:
    return status.start_time is None and status.startup is None and status.reason == Reason.WAITING_AT_SITE


def _waiting_message(context: Context, federation: JobFederation, view: JobView | None) -> str:
    if view is None:
        return f"asking the sites of federation {federation.name}"
    if view.bundle_problem:
        return f"the hub cannot fetch the job's bundle: {view.bundle_problem}"
    approved = sum(site.verdict in (Verdict.APPROVED, Verdict.AWAITING_KEYS) for site in view.sites)
    needed = min_sites(context.spec)
    counted = f"{approved} of {len(view.sites)} sites have approved"
    if needed < len(view.sites):
        counted += f", {needed} needed"
    return _with_advice(context, view, f"{counted}; {lacks(view.sites) or 'earlier jobs come first'}")


def _with_advice(context: Context, view: JobView, message: str) -> str:
    """Add the causes of a refusal that a site cannot know."""
    group = federation_group(context.spec)
    is_refused = any(site.verdict is Verdict.REFUSED for site in view.sites)
    has_code = context.seen.analysis is not None and context.seen.analysis.code is not None
    if is_refused and not has_code and context.spec.code and group and group.trainer:
        return f"{message}; the sites get spec.code only if spec.code.groups lists {group.name}"
    return message


def _admitted(context: Context, status: FederatedJobStatus) -> Step:
    """Return the step after an admission: a new job starts, and one that ran waits for the clients of its sites."""
    if not remaining_pods(context):
        status = status.model_copy(update={"released_at": context.now})
    if status.start_time is None:
        return begin_startup(context, status)
    if status.phase is Phase.AWAITING_APPROVAL:
        status = progressing(context, status, Reason.RESUMED, "the sites start their clients", holds=False)
    since = status.federation.waiting_since if status.federation else None
    return Step(status=with_federation(status, waiting_since=since or context.now))


def with_admitted_members(context: Context) -> Context:
    """Count the clients (members) of sites that the hub does not admit as lost, so that they get no task.

    The aggregator would notice their absence only later.
    """
    view = _view_of_next_round(context)
    members = context.seen.members
    if view is None or not members or all(site.is_admitted for site in view.sites):
        return context
    indices = site_indices(context.job)
    shut_out = {indices.get(site.name) for site in view.sites if not site.is_admitted}
    lost = {
        index: member.model_copy(update={"is_lost": True}) for index, member in members.items() if index in shut_out
    }
    return replace(context, seen=replace(context.seen, members={**members, **lost}))
