"""Accept a job, and check that its spec and status stay consistent.

Acceptance records the spec, and fixes the layout and the images. A job that is corrected is accepted anew.

The layout gives each group its range of client indices. The decision calls `accept` until the status has one. It calls
`status_error`, `spec_drift` and `contradiction` in each pass, since users can edit the resource and replace volumes.

``platform.has_containers`` is true on a cluster, and false in a local run. A job in a federation gets the names of its
sites from the hub, the program that they connect to.
"""

from dataclasses import replace
from typing import Final

from fedjob_operator._api.accepted_spec import spec_record, without_pending
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import algorithm_title, grown_layout, layout, num_clients, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus, training_end
from fedjob_operator._api.status_pods import Startup
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.federation.admission import hold
from fedjob_operator._core.lifecycle.continuation import with_record
from fedjob_operator._core.lifecycle.damage import damage_message
from fedjob_operator._core.lifecycle.edits import has_correction
from fedjob_operator._core.lifecycle.images import images_of
from fedjob_operator._core.lifecycle.preparation import prepare_code
from fedjob_operator._core.scheduling.startup import begin_startup, suspending
from fedjob_operator._core.state.actions import CheckPods, ListSites
from fedjob_operator._core.state.clients import client_indices
from fedjob_operator._core.state.conditions import failed, is_finished, judged, without_pods
from fedjob_operator._core.state.context import Context, Platform, Step
from fedjob_operator._core.state.inventory import creation_reason
from fedjob_operator._core.state.observed import MAX_MESSAGE, Cause, after
from fedjob_operator._core.state.sites import changed_sites, listed_sites, needs_hub
from fedjob_operator._validation.changes import immutable_changes
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_operator._validation.federation import unapprovable
from fedjob_operator._validation.parameters import training_problems
from fedjob_operator._validation.privacy import dropped_privacy, privacy_problems
from fedjob_operator._validation.rules import unsupported_on_cluster
from fedjob_operator._validation.tables import table_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol.aggregator_api import AggregatorState

MAX_COUNT: Final = 10**12
"""Largest plausible number of attempts, selections or terms."""
MAX_ORDINAL: Final = 900_000
"""Largest plausible number of a client's pods; the label with it has few digits."""
_MAX_PROBLEMS: Final = 5
"""Maximum number of problems in a message."""
_MANIFEST_FAULTS: Final = frozenset(
    {
        Reason.INVALID_SPEC,
        Reason.INVALID_POD_TEMPLATE,
        Reason.PROTOCOL_MISMATCH,
        Reason.REPOSITORY_UNREACHABLE,
        Reason.REPOSITORY_ACCESS_DENIED,
        Reason.COMMIT_NOT_FOUND,
        Reason.INVALID_CODE,
        Reason.INVALID_REQUIREMENTS,
        Reason.CANNOT_INSTALL_PACKAGES,
    }
)


def accept(context: Context) -> Step:
    """Accept the job and fix its layout, or report why it cannot run.

    The pods of a job that is created suspended are checked when it is resumed.
    """
    status = context.status
    is_edited = status.observed_generation not in (None, context.job.metadata.generation)
    if is_edited and status.volume is None:
        # A corrected job lists its sites again, and has its full time.
        status = status.model_copy(update={"federation": None, "startup": None})
        context = context.with_status(status)
    step = _try_to_accept(context)
    is_accepted = bool(step.status.layout)
    if is_accepted or is_finished(step.status):
        return step
    return _watch_deadline(context, step)


def _watch_deadline(context: Context, step: Step) -> Step:
    """Return the step of a pending job, or one that fails it after it was refused too long for one reason."""
    refusal = step.status.condition(ConditionType.ACCEPTED)
    if refusal is None or step.status.holds(ConditionType.ACCEPTED) or context.spec.suspend:
        return step
    is_manifest_invalid = refusal.reason in _MANIFEST_FAULTS
    seconds = _pending_seconds(context.spec, is_manifest_invalid=is_manifest_invalid)
    if seconds is None:
        return step
    startup = step.status.startup
    if startup is None or refusal.reason != context.status.reason:  # the time counts anew for each reason
        startup = Startup(attempt=1, began_at=context.now)
    deadline = after(startup.began_at, seconds)
    if context.now < deadline:
        return replace(step, status=step.status.model_copy(update={"startup": startup})).waking(deadline)
    reason = Reason(refusal.reason) if is_manifest_invalid else Reason.ACTIVE_DEADLINE_EXCEEDED
    return failed(context, step.status, reason, f"not accepted within {seconds} s: {refusal.message}")


def _pending_seconds(spec: FederatedJobSpec, *, is_manifest_invalid: bool) -> int | None:
    """Return how long a job may stay pending. By default, it waits for a federation or a volume without a limit."""
    if not is_manifest_invalid:
        return spec.active_deadline_seconds
    limits = (spec.startup_deadline_seconds, spec.active_deadline_seconds)
    return min(limit for limit in limits if limit)


def _try_to_accept(context: Context) -> Step:
    if problems := _spec_problems(context):
        message = shortened(problems, _MAX_PROBLEMS, "; ")
        if federation := context.status.federation:
            sites = shortened(federation.names, _MAX_PROBLEMS)
            message += f"; the job's sites are {sites}, and only a new or edited job gets others"
        if not context.platform.has_containers:  # a local run cannot be edited
            return failed(context, context.status, Reason.INVALID_SPEC, message)
        return Step(status=judged(context, Reason.INVALID_SPEC, message))
    if context.status.federation is None and needs_hub(context.job):
        return _list_sites(context)
    if not context.spec.suspend and (waiting := check_pods(context)):
        return waiting
    job = as_accepted(context.job, context.platform)
    if not context.spec.suspend and context.platform.has_containers and (preparing := prepare_code(context, job)):
        return preparing
    context = replace(context, job=job)
    status = without_pods(context, accepted(context), Reason.STARTING, "no pod has been created yet")
    if context.spec.suspend:
        return Step(status=suspending(context, status))
    if needs_hub(context.job):
        return hold(context, status)  # without pods, until the sites have approved
    return begin_startup(context, status)


def _list_sites(context: Context) -> Step:
    """Store the sites of the federation. The rules that count clients apply from the next pass on."""
    if context.seen.is_stopped:
        return failed(context, context.status, Reason.STOPPED, "stopped by a request")
    outcome = listed_sites(context)
    if outcome is None:  # the hub has not answered yet
        return Step(status=context.status, actions=(ListSites(),))
    if not isinstance(outcome, Cause):
        return Step(status=outcome)
    may_wait = outcome.reason is Reason.HUB_UNREACHABLE or context.platform.has_containers
    if may_wait:
        return Step(status=judged(context, outcome.reason, outcome.message), actions=(ListSites(),))
    return failed(context, context.status, outcome.reason, outcome.message)


def as_accepted(job: FederatedJob, platform: Platform) -> FederatedJob:
    """Return the job with the layout and images that it has once it is accepted."""
    status = job.status
    lacks_images = platform.images is not None and status.images is None
    if status.layout and not lacks_images:
        return job
    images = images_of(job.spec, platform.images, platform.jobs) if platform.images else None
    update: dict[str, object] = {"layout": status.layout or layout(job.spec), "images": status.images or images}
    if not status.layout and status.volume is None:
        update["accepted_by"] = __version__
    return job.model_copy(update={"status": status.model_copy(update=update)})


def check_pods(context: Context) -> Step | None:
    """Ask the cluster to validate the pods of the current spec; ``None`` once it would accept them.

    After a refusal the check is repeated: the fix may be outside the spec, for example in the namespace.
    """
    if not context.platform.has_containers:
        return None
    generation = context.job.metadata.generation
    check = context.seen.pod_check
    action = CheckPods(generation=generation)
    status = context.status
    if check is None or check.generation != generation:
        if failure := context.seen.failures.get(action.key):
            status = judged(context, creation_reason(failure), f"the pods cannot be checked: {failure.message}")
    elif check.record and status.volume is None:  # the check has taken over the volume of an earlier job
        spec = check.record.continuing(context.spec)
        if check.record.spec and not spec.aggregator.storage.read_only:
            spec = without_pending(check.record.spec, spec)
        # The time in Pending does not count.
        status = accepted(context).model_copy(update={"startup": None, "accepted_spec": spec_record(spec)})
        return Step(status=with_record(status, check.record))
    elif check.problem is None:
        return None
    else:
        status = judged(context, check.reason, check.problem)
    return Step(status=status, actions=(action,))


def accepted(context: Context) -> FederatedJobStatus:
    """Return the status with its Accepted condition true."""
    message = f"{num_clients(context.spec)} clients, {context.spec.rounds} rounds"
    return judged(context, Reason.ACCEPTED, message)


def spec_drift(context: Context) -> str | None:
    """Return why an accepted job cannot continue with its current spec; ``None`` if it can.

    The API server refuses such edits, unless it cannot see them or its validation was off. Running pods stay until the
    spec is fixed.
    """
    job = context.job
    if job.ignored_edits:  # the job would end with a manifest that does not describe it
        fields = shortened(job.ignored_edits, _MAX_PROBLEMS)[: MAX_MESSAGE // 2]
        return f"{fields} cannot be changed now; undo the edit (see status.acceptedSpec), or create a new job with it"
    condition = context.status.condition(ConditionType.ACCEPTED)
    accepted_generation = condition.observed_generation if condition and job.status.holds(condition.type) else None
    # These are checked in every pass: they also depend on annotations and status, which change no generation.
    problems = [*_dropped_privacy(context), *layout_problems(job), *changed_sites(job)]
    if accepted_generation != job.metadata.generation:
        problems = _spec_problems(context) or problems
    if job.has_pending_edit and not has_correction(job):
        problems = problems or _pending_problems(context)
    return shortened(problems, _MAX_PROBLEMS, "; ") or None


def _pending_problems(context: Context) -> list[Problem]:
    """Return why a job cannot take its pending edit."""
    job = context.job
    edited = job.model_copy(update={"spec": job.next_spec})
    problems = immutable_changes(job.spec, edited.spec, layout=job.status.layout)
    return problems or _spec_problems(replace(context, job=edited)) or edited_layout_problems(job, edited.spec)


def edited_layout_problems(job: FederatedJob, spec: FederatedJobSpec) -> list[Problem]:
    """Return the `layout_problems` of a job once it has taken another spec."""
    grown = grown_layout(job.status.layout, spec, since=job.status.rounds.committed + 1)
    status = job.status.model_copy(update={"layout": grown})
    return layout_problems(job.model_copy(update={"spec": spec, "status": status}))


def status_error(status: FederatedJobStatus) -> str | None:
    """Return why no operator can have written this status; ``None`` if one can."""
    first = 0
    for entry in status.layout:
        if entry.first != first:
            return f"status.layout: group {entry.group} begins with client {entry.first}, not with {first}"
        first += entry.count
    if any(entry.first_ordinal > MAX_ORDINAL for entry in status.clients.replaced):
        return f"status.clients.replaced has more than {MAX_ORDINAL} pods of one client"
    current = status.current_round
    counts = [status.term, status.failed_attempts]
    if current:
        counts += [current.attempt, current.resample, current.repeats]
    if max(counts) > MAX_COUNT:
        return f"status has an impossible number of terms or attempts: {max(counts)}"
    if current is None or not status.layout:
        return None
    known = client_indices(status.layout)
    unknown = next((index for index in current.selected if index not in known), None)
    if unknown is not None:
        return f"status.currentRound.selected: client {unknown} does not exist; there are {len(known)}"
    if len(set(current.selected)) != len(current.selected):
        return "status.currentRound.selected has duplicate clients"
    return None


def _spec_problems(context: Context) -> list[Problem]:
    spec = context.spec
    if problems := [*_dropped_privacy(context), *spec_problems(spec)]:
        return problems
    if context.platform.has_containers:
        return unsupported_on_cluster(spec)
    if needs_hub(context.job):  # `fedjob run` has checked the other rules, but these need the list of sites
        problems = [*table_problems(spec), *unapprovable(spec, on_cluster=False)]
    return [*problems, *training_problems(spec), *privacy_problems(spec)]


def _dropped_privacy(context: Context) -> list[Problem]:
    """Return problems if settings of privacy in the applied manifest are missing from the stored spec."""
    return dropped_privacy(context.job) if context.platform.has_containers else []


def layout_problems(job: FederatedJob) -> list[Problem]:
    """Return the changes of groups that the layout rules out, since the data are partitioned by it."""
    counts = dict.fromkeys((entry.group for entry in job.status.layout), 0)
    for entry in job.status.layout:
        counts[entry.group] += entry.count
    names = {group.name for group in job.spec.client_groups}
    problems = [
        Problem("spec.clientGroups", f'group "{name}" of the accepted job is missing; restore it')
        for name in counts
        if name not in names
    ]
    for position, group in enumerate(job.spec.client_groups):
        path = f"spec.clientGroups[{position}]"
        count = counts.get(group.name)
        if count is None:
            problems.append(Problem(path, f'group "{group.name}" was added after the job was accepted; remove it'))
        elif group.external is not None and count == 0:
            problems.append(Problem(f"{path}.external", "status.layout has no client in this group; start a new job"))
        elif group.external is None and (group.replicas or 0) > count:
            problems.append(Problem(f"{path}.replicas", f"{group.replicas} is more than maxReplicas ({count})"))
        elif traits(job.spec).needs_all_sites and group.external is None and (group.replicas or 0) < count:
            message = f"{algorithm_title(job.spec)} needs all {count} clients in each step; restore it"
            problems.append(Problem(f"{path}.replicas", message))
    return problems


def contradiction(context: Context, state: AggregatorState) -> tuple[Reason, str] | None:
    """Return reason and message if the aggregator's folder does not match the status; ``None`` if it does."""
    status = context.status
    uid = context.job.training_uid
    if state.job_uid not in (None, uid):
        message = f"the aggregator's folder belongs to job {state.job_uid}, not to {uid}; use an empty folder"
        return Reason.FOREIGN_VOLUME, message
    if state.damage:
        is_on_cluster = context.platform.looks_after_finished
        return Reason.CHECKPOINT_LOST, damage_message(context.job, state.damage, is_on_cluster=is_on_cluster)
    status_round = status.rounds.committed
    current = status.current_round
    folder_round = context.committed_round
    digest = state.committed.digest if state.committed else None
    expected = status.model.digest if status.model else None
    if folder_round == status_round and digest != expected:
        message = f"round {folder_round} has {digest} in the aggregator's folder, but {expected} in the status"
        return Reason.CHECKPOINT_LOST, message
    if folder_round < 0 <= status_round:
        message = f"the aggregator's folder is empty, but the status has round {status_round}"
        return Reason.CHECKPOINT_LOST, f"{message}; restore the folder of this job, or start a new job"
    # The aggregator commits the current round before the status learns of it.
    highest_possible = current.number if current else status_round
    if current is None and status.released_at and state.committed and state.committed.parent == expected:
        highest_possible += 1  # a failed job has gone on, and its stored status has no failedRound
    if status.volume and training_end(status):  # a kept volume may have a last round that this job has no need of
        highest_possible = max(highest_possible, status.volume.round or 0)
    if not status_round <= folder_round <= highest_possible:
        return Reason.CHECKPOINT_LOST, (
            f"the last round is {folder_round} in the aggregator's folder, but {status_round} in the status; "
            "restore the folder of this job, or start a new job"
        )
    if current and current.number != status_round + 1:
        return Reason.INVALID_SPEC, (
            f"the status is inconsistent: round {current.number} is in progress, but the last committed round is "
            f"{status_round}"
        )
    return None
