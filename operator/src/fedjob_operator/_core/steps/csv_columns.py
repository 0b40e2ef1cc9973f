"""Fix the order of a job's ``csv`` columns when it starts, and compare each client's file with it."""

from collections.abc import Iterator
from typing import Final, TypeVar

from fedjob_operator._api.resolve import min_reports
from fedjob_operator._api.status import ColumnsStatus
from fedjob_operator._core.state.clients import client_group, site_name
from fedjob_operator._core.state.conditions import failed
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import PodRole, PodView
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._tables.csv_columns import CsvColumns, are_matched, hashed, only_in
from fedjob_protocol.wire import Message

MAX_SHOWN: Final = 20
"""Notes, and warnings, in the status."""
MAX_TEXT: Final = 1000
Task = TypeVar("Task", bound=Message)


def intended_columns(context: Context) -> ColumnsStatus | None:
    """Return the columns of a job that starts now: those of its first client that has names."""
    files = [(name, found) for pod, name, found in _files(context) if pod.role is PodRole.CLIENT]
    if not files:
        return None
    name, found = min(files, key=lambda file: not file[1].names)
    origin = context.status.origin
    if origin and origin.columns and origin.columns.names and origin.columns.count == found.count:
        name, found = "the initial model", origin.columns.model_copy(update={"classes": found.classes})
    return ColumnsStatus(source=name, model=found.model_copy(update={"notes": ()}))


def with_columns(context: Context, pod: PodView, task: Task) -> Task:
    """Add the order to the task of a client that may have another. It learns no names of other sites."""
    fixed, found = context.status.columns, _reported(context, pod)
    if fixed is None or found is None or not fixed.model.names:
        return task
    order = tuple(map(hashed, fixed.model.names))
    return task if order == tuple(map(hashed, found.names)) else task.model_copy(update={"columns": order})


def compare_columns(context: Context) -> Step | None:
    """Record what is new about the clients' files, or fail a job that cannot train; ``None`` if nothing is new."""
    status, fixed, spec = context.status, context.status.columns, context.spec
    if fixed is None:
        return None
    notes, warnings = list(fixed.notes), list(fixed.warnings)
    for pod, name, found in _files(context):
        notes += [f"{name}: {note}"[:MAX_TEXT] for note in found.notes if not any(note in old for old in notes)]
        if problem := _other_label(found, fixed):
            is_fatal = True
        elif problem := _other_shape(found, fixed):
            # The job may go on without this client, and a custom trainer or personal layers may allow for it.
            is_needed = pod.role is PodRole.CLIENT and min_reports(spec) >= len(context.pods.wanted)
            is_fatal = is_needed and client_group(context.job, pod.index).trainer is None and not spec.model.exclude
        else:
            is_fatal, problem = False, _other_names(context, found, fixed)
        if is_fatal and status.rounds.committed < 1:
            return failed(context, status, Reason.TABLE_MISMATCH, f"{name} {problem}")
        warnings += [f"{name} {problem}"[:MAX_TEXT]] if problem else []
    shown = {"notes": tuple(notes[:MAX_SHOWN]), "warnings": tuple(dict.fromkeys(warnings))[:MAX_SHOWN]}
    changed = fixed.model_copy(update=shown)
    return None if changed == fixed else Step(status=status.model_copy(update={"columns": changed}))


def _reported(context: Context, pod: PodView) -> CsvColumns | None:
    info = context.seen.infos.get(pod.incarnation)
    return info.columns if info else None


def _files(context: Context) -> Iterator[tuple[PodView, str, CsvColumns]]:
    pods = context.pods
    ready = (pod for index, pod in pods.clients.items() if index == pod.index and index in pods.ready)
    for pod in (*ready, pods.evaluator.pod if pods.evaluator else None):
        if pod and (found := _reported(context, pod)) and found.count:
            yield pod, site_name(context.job, pod.index) if pod.role is PodRole.CLIENT else "the evaluator", found


def _other_label(found: CsvColumns, fixed: ColumnsStatus) -> str | None:
    model = fixed.model
    if not found.label or not model.label or hashed(found.label) == hashed(model.label):
        return None
    are_named = found.is_label_named and model.is_label_named
    if are_named or not are_matched([*found.names, found.label], [*model.names, model.label]):
        return None
    label = only_in(model.names, found.names)
    return f"has {label} of {fixed.source} in the place of the label; set data.parameters.label to the label's name"


def _other_shape(found: CsvColumns, fixed: ColumnsStatus) -> str | None:
    model = fixed.model
    if found.count != model.count:
        return (
            f"has {found.count} features, {fixed.source} has {model.count}{_difference(found, fixed)}; "
            "list those to learn from in data.parameters.features"
        )
    if found.classes and model.classes and found.classes != model.classes:
        return (
            f"has labels up to {found.classes - 1}, {fixed.source} up to {model.classes - 1}; code them alike, or set "
            f"data.parameters.classes to {max(found.classes, model.classes)} if a site lacks a class"
        )
    return None


def _other_names(context: Context, found: CsvColumns, fixed: ColumnsStatus) -> str | None:
    names, origin = fixed.model.names, context.status.origin
    if found.names == names or list(map(hashed, found.names)) == list(map(hashed, names)):
        return None
    if not are_matched(found.names, names):
        return (
            f"has {'other column names than' if found.names else 'no column names, unlike'} {fixed.source}"
            f"{_difference(found, fixed)}; the columns are matched by position, so check their order or rename them"
        )
    if context.spec.model.init_from and not (origin and origin.columns):
        return (
            f"has its columns in another order than {fixed.source}, whose order the initial model is taken to have; "
            "if it has another, list that in data.parameters.features"
        )
    return None


def _difference(found: CsvColumns, fixed: ColumnsStatus) -> str:
    model = fixed.model
    if len(found.names) != found.count or len(model.names) != model.count:
        return ""
    parts = (("it", only_in(found.names, model.names)), (fixed.source, only_in(model.names, found.names)))
    return "".join(f"; only {owner} has {names}" for owner, names in parts if names)
