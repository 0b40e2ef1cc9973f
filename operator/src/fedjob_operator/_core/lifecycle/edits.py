"""Put the pending edit of a job into effect, at a moment when no round can mix two specs.

That is between two rounds, or while the attempt at the current one is *void*: it cannot be committed any more, as after
a suspension or a failure. A round that is held for a head start counts as open, and a sealed one keeps its settings.

One write of the status takes the edit: the new spec, the entries of ``status.edits``, and indices for added clients.
The request that opens the round repeats these entries. So they enter the round log, and the aggregator keeps no update
of an attempt without them.
"""

import json
from dataclasses import replace
from typing import Final

from fedjob_operator._api.accepted_spec import BETWEEN_ROUNDS, GROUPS, changed_fields, is_correction, spec_record
from fedjob_operator._api.resolve import grown_layout, is_secure, training_of, unequal_amounts
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.stages import stage_of
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import LayoutEntry
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import IntentState, dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.corrections import started_over, with_new_pods
from fedjob_operator._core.scheduling.pods import is_admitted_together, plan_pods
from fedjob_operator._core.scheduling.selection import draw
from fedjob_operator._core.state.clients import external_groups, groups_of, wanted_clients, wanted_pods
from fedjob_operator._core.state.conditions import is_suspended, with_round
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.steps.choice import after_edit
from fedjob_operator._core.steps.secure_sums import sealed_clients
from fedjob_operator._core.steps.stopping import completion
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._records.edits import Edit
from fedjob_protocol._records.round_states import RoundState

KEPT_EDITS: Final = 20
"""Edits of earlier rounds that the status keeps."""


def has_correction(job: FederatedJob) -> bool:
    """Return whether a job's pending edit makes it start over."""
    return job.has_pending_edit and is_correction(job.spec, job.next_spec, stage_of(job.status, job.spec))


def may_take_edit(job: FederatedJob) -> bool:
    """Return whether a job has a pending edit that only the state of its current round can hold up."""
    status = job.status
    current = status.current_round
    if not job.has_pending_edit:
        return False
    if has_correction(job):
        return not (job.spec.suspend and needs_aggregator(job))
    is_reading_volume = status.volume is not None and status.volume.round is None
    if job.spec.suspend or is_suspended(status) or is_reading_volume or not status.layout:
        return False
    if current is None:
        return _goes_on(job, status)
    return current.number > 0 and sealed_clients(status, Purpose.UPDATE, current.number) is None


def needs_aggregator(job: FederatedJob) -> bool:
    """Return whether only the aggregator can tell that the current round is not committed."""
    current = job.status.current_round
    return current is not None and current.number > 0


def _goes_on(job: FederatedJob, status: FederatedJobStatus) -> bool:
    """Return whether a round may follow. A job that ends must describe the spec with which it has trained."""
    edited = after_edit(job, status, job.next_spec)
    return completion(job.spec, status) is None or completion(job.next_spec, edited) is None


def awaits_edit(context: Context, status: FederatedJobStatus) -> bool:
    """Return whether the intent of the next round has to wait for a pending edit; ``status`` has no current round."""
    if not context.job.has_pending_edit or not _goes_on(context.job, status):
        return False
    number = status.rounds.committed + 1
    opened_last = context.state.current if context.state else None
    is_held = context.view(number) is not None or (opened_last is not None and opened_last.round == number)
    return not is_held


def take_edit_in_round(context: Context, current: CurrentRound) -> Step | None:
    """Return the step that takes the edit if the attempt is void; ``None`` if the round goes on as it is.

    A correction does not wait for the end of round 1. It replaces the aggregator, which voids the attempt.
    """
    state = context.state
    if state and context.committed_round >= current.number:
        if current.boot_id is not None:
            return None
        return Step(status=with_round(context.status, current, boot_id=state.boot_id))  # so the clients get their pods
    view = context.view(current.number)
    is_abandoned = view is not None and view.state is RoundState.ABANDONED and view.attempt == current.attempt
    is_unopened = view is None and current.state is IntentState.PROVISIONING
    is_void = state is not None and (current.boot_id != state.boot_id or is_abandoned)
    if has_correction(context.job):
        return take_edit(context) if is_void else Step(status=with_new_pods(context.status))
    return take_edit(context) if is_void or (state and is_unopened) else None


def take_edit(context: Context) -> Step:
    """Return the step after which the job has its next spec."""
    job = context.job
    if has_correction(job):
        return Step(status=started_over(context))
    status = job.status
    number = status.rounds.committed + 1
    update = {
        "accepted_spec": spec_record(job.next_spec) if context.platform.has_containers else None,
        "edits": _with_edits(status.edits or (), edits_between(job.spec, job.next_spec, number), number) or None,
        "layout": grown_layout(_with_first_arguments(job), job.next_spec, since=number),
        "failed_attempts": 0,
    }
    edited = job.model_copy(update={"spec": job.next_spec, "status": status.model_copy(update=update)})
    status = edited.status
    if current := status.current_round:
        selected = current.selected
        if wanted_clients(edited).keys() != wanted_clients(job).keys():
            after = replace(context, job=edited)
            selected = draw(replace(after, pods=plan_pods(after)), round_number=number, resample=current.resample)
        anew = CurrentRound(number=number, attempt=current.attempt + 1, resample=current.resample, selected=selected)
        status = status.model_copy(update={"current_round": anew})
    needs_new_pods = _settings_at_start(edited) != _settings_at_start(job)
    return Step(status=with_new_pods(status) if needs_new_pods else status)


def edits_between(old: FederatedJobSpec, new: FederatedJobSpec, number: int) -> list[Edit]:
    """Return the records of the pending edits that lead from one spec to another, and hold from a round."""
    changes = changed_fields(old, new, BETWEEN_ROUNDS)
    if old.rounds != new.rounds:
        changes["spec.rounds"] = (old.rounds, new.rounds)
    for index in range(len(old.client_groups), len(new.client_groups)):
        changes[f"{GROUPS}[{index}]"] = (None, dump(new.client_groups[index].model_copy(update={"template": None})))
    return [
        Edit(round=number, field=path, before=_as_json(before), after=_as_json(after))
        for path, (before, after) in changes.items()
    ]


def _as_json(value: object) -> str | None:
    return None if value is None else json.dumps(value, ensure_ascii=False)


def _with_edits(known: tuple[Edit, ...], new: list[Edit], number: int) -> tuple[Edit, ...]:
    """Add edits to those in the status. A field has one entry for a round, and none if its edit was undone."""
    earlier = [edit for edit in known if edit.round < number]
    by_field = {edit.field: edit for edit in known if edit.round >= number}
    for edit in new:
        by_field[edit.field] = by_field.get(edit.field, edit).model_copy(update={"after": edit.after})
    return (*earlier[-KEPT_EDITS:], *(edit for edit in by_field.values() if edit.before != edit.after))


def _with_first_arguments(job: FederatedJob) -> tuple[LayoutEntry, ...]:
    """Return the layout with the arguments that are about to be replaced, since sites name a state after them."""
    next_arguments = {group.name: group.args or () for group in job.next_spec.client_groups}
    entries = []
    for entry, group in groups_of(job):
        arguments = group.args or ()
        is_first_edit = entry.first_args is None and next_arguments[group.name] != arguments
        entries.append(entry.model_copy(update={"first_args": arguments}) if is_first_edit else entry)
    return tuple(entries)


def _settings_at_start(job: FederatedJob) -> object:
    """Return the parts of an edit that programs get only when they start. Tasks bring all others."""
    spec = job.spec
    arguments = {entry.first: group.args for entry, group in groups_of(job) if entry.first_args is not None}
    trainings = [training_of(spec, group) for group in spec.client_groups if group.external]
    at_sites = [(training.epochs, training.local_steps, training.batch_size) for training in trainings]
    signed = unequal_amounts(spec, job.status.layout) if is_secure(spec) else None
    queued = wanted_pods(job).keys() if is_admitted_together(job) else None  # a queue takes no further pod of a group
    return arguments, at_sites, signed, queued, external_groups(job)
