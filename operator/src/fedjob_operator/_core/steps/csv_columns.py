"""Fix the order of a job's ``csv`` columns when it starts, and compare each client's file with it.

Unlike ``table``, the data set ``csv`` has no survey of the files before training. Each client reports its columns when
it is ready, and the first one with names fixes ``status.columns``, whose field ``model`` has the columns that the model
expects. The decision calls `compare_columns` in each pass, since clients may join later. A client with another order
gets the job's order in its tasks, as hashes of the names.
"""

from collections.abc import Iterator
from typing import Final, TypeVar

from fedjob_operator._api.resolve import built_in_data, has_on_demand_pods, min_reports
from fedjob_operator._api.status_sites import ColumnsStatus
from fedjob_operator._core.state.clients import client_group, site_name
from fedjob_operator._core.state.conditions import failed
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import PodRole, PodView
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._tables.csv_columns import CsvColumns, are_matched, hashed, only_in
from fedjob_protocol.wire import Message

MAX_SHOWN: Final = 20
"""Maximum number of notes, and of warnings, in the status."""
MAX_TEXT: Final = 1000
Task = TypeVar("Task", bound=Message)


def intended_columns(context: Context) -> ColumnsStatus | None:
    """Return the columns of a job that starts now: those of its initial model, or its first client that has names."""
    files = [(name, columns) for pod, name, columns in _files(context) if pod.role is PodRole.CLIENT]
    if not files:
        return None
    with_names = [(name, columns) for name, columns in files if columns.names]
    source, columns = with_names[0] if with_names else files[0]
    inherited = context.status.origin.columns if context.status.origin else None
    if inherited and inherited.names and inherited.count == columns.count:
        source = "the initial model"
        columns = inherited.model_copy(update={"classes": columns.classes})
    return ColumnsStatus(source=source, model=columns.model_copy(update={"notes": ()}))


def with_columns(context: Context, pod: PodView, task: Task) -> Task:
    """Add the order to the task of a client that may have another. It learns no names of other sites."""
    fixed = context.status.columns
    columns = _reported(context, pod)
    if fixed is None or columns is None or not fixed.model.names:
        return task
    order = tuple(map(hashed, fixed.model.names))
    if order == tuple(map(hashed, columns.names)):
        return task
    return task.model_copy(update={"columns": order})


def compare_columns(context: Context) -> Step | None:
    """Record what is new about the clients' files, or fail a job that cannot train; ``None`` if nothing is new."""
    status = context.status
    fixed = status.columns
    if fixed is None:
        return _without_order(context)
    notes = list(fixed.notes)
    warnings = list(fixed.warnings)
    for pod, name, columns in _files(context):
        new_notes = [note for note in columns.notes if not any(note in old for old in notes)]
        notes += [f"{name}: {note}"[:MAX_TEXT] for note in new_notes]
        problem = _other_shape(columns, fixed)
        # Another shape fails that client's own training, but other columns would be averaged without any error.
        mistake = _other_label(columns, fixed) or (None if problem else _other_names(context, pod, columns, fixed))
        if problem and status.rounds.committed < 1 and _needs_same_shape(context, pod):
            mistake = mistake or problem
        if mistake:
            return failed(context, status, Reason.TABLE_MISMATCH, f"{name} {mistake}")
        if problem:
            warnings.append(f"{name} {problem}"[:MAX_TEXT])
    distinct_warnings = tuple(dict.fromkeys(warnings))
    updated = fixed.model_copy(update={"notes": tuple(notes[:MAX_SHOWN]), "warnings": distinct_warnings[:MAX_SHOWN]})
    if updated == fixed:
        return None
    return Step(status=status.model_copy(update={"columns": updated}))


def _without_order(context: Context) -> Step | None:
    """Fail a job with pods on demand whose first client has fixed no order for the files of the others."""
    spec = context.spec
    if context.status.start_time is None or not has_on_demand_pods(spec):
        return None
    groups = [group for group in spec.client_groups if built_in_data(spec, group) == "csv"]
    sources = [effective_data(spec.data, group.data) for group in groups]
    files = {(data.claim_name, data.path) for data in sources}
    if len(files) < 2 or all(data.parameters.get("features") for data in sources):
        return None
    message = (
        "with clientPods PerRound the first client fixes the order of csv columns, but it has told none; make "
        f"{groups[0].name} the first group, or list the columns in data.parameters.features"
    )
    return failed(context, context.status, Reason.TABLE_MISMATCH, message)


def _needs_same_shape(context: Context, pod: PodView) -> bool:
    """Return whether the job cannot train if this pod has another number of features or classes."""
    needs_all_clients = min_reports(context.spec) >= len(context.pods.wanted)
    if pod.role is not PodRole.CLIENT or not needs_all_clients:
        return False
    # A custom trainer or personal layers may allow for the difference.
    return client_group(context.job, pod.index).trainer is None and not context.spec.model.exclude


def _reported(context: Context, pod: PodView) -> CsvColumns | None:
    info = context.seen.infos.get(pod.incarnation)
    return info.columns if info else None


def _files(context: Context) -> Iterator[tuple[PodView, str, CsvColumns]]:
    """Yield each ready client and the evaluator that have reported columns: the pod, its name, and the columns."""
    for pod in context.pods.programs():
        columns = _reported(context, pod)
        if columns and columns.count:
            name = site_name(context.job, pod.index) if pod.role is PodRole.CLIENT else "the evaluator"
            yield pod, name, columns


def _other_label(columns: CsvColumns, fixed: ColumnsStatus) -> str | None:
    """Return a message if a file has the job's columns, but their order makes another one the label."""
    model = fixed.model
    if not columns.label or not model.label or hashed(columns.label) == hashed(model.label):
        return None
    if columns.is_label_named and model.is_label_named:  # neither was chosen by position
        return None
    has_same_names = are_matched([*columns.names, columns.label], [*model.names, model.label])
    if not has_same_names:
        return None
    label = only_in(model.names, columns.names)
    return f"has {label} of {fixed.source} in the place of the label; set data.parameters.label to the label's name"


def _other_shape(columns: CsvColumns, fixed: ColumnsStatus) -> str | None:
    """Return a message if a file has another number of features or classes than the job."""
    model = fixed.model
    if columns.count != model.count:
        return (
            f"has {columns.count} features, {fixed.source} has {model.count}{_difference(columns, fixed)}; "
            "list those to learn from in data.parameters.features"
        )
    if columns.classes and model.classes and columns.classes != model.classes:
        return (
            f"has labels up to {columns.classes - 1}, {fixed.source} up to {model.classes - 1}; code them alike, or "
            f"set data.parameters.classes to {max(columns.classes, model.classes)} if a site lacks a class"
        )
    return None


def _other_names(context: Context, pod: PodView, columns: CsvColumns, fixed: ColumnsStatus) -> str | None:
    """Return a message if the names do not show which column of a file is which input of the model."""
    names = fixed.model.names
    origin = context.status.origin
    if columns.names == names or list(map(hashed, columns.names)) == list(map(hashed, names)):
        return None
    if not are_matched(columns.names, names):
        spec = context.spec
        own = client_group(context.job, pod.index).data if pod.role is PodRole.CLIENT else spec.evaluation.data
        if effective_data(spec.data, own).parameters.get("features"):  # the user has stated their order
            return None
        return (
            f"has {'other column names than' if columns.names else 'no column names, unlike'} {fixed.source}"
            f"{_difference(columns, fixed)}; name them alike, or list them in its data.parameters.features in "
            "the order of the model"
        )
    knows_initial_order = bool(origin and origin.columns)
    if context.spec.model.init_from and not knows_initial_order:
        return (
            f"has its columns in another order than {fixed.source}, and the initial model does not tell its own; "
            "list that in data.parameters.features"
        )
    return None


def _difference(columns: CsvColumns, fixed: ColumnsStatus) -> str:
    model = fixed.model
    are_all_named = len(columns.names) == columns.count and len(model.names) == model.count
    if not are_all_named:
        return ""
    parts = (("it", only_in(columns.names, model.names)), (fixed.source, only_in(model.names, columns.names)))
    return "".join(f"; only {owner} has {names}" for owner, names in parts if names)
