"""Choose the best model among the rounds whose figures can be compared.

A round's *figure* is the objective's metric, or without an objective its loss. Two figures can be compared if the same
clients or the same evaluator have measured them, with the same data, code and arguments. Otherwise the choice *begins
anew*: the next figure is the best one, and patience and the watch for divergence count from there. Until then the
earlier best model stays, so that a job can still recover from it.

A round that fewer clients have evaluated is *skipped* instead, since they may return. If they stay away for longer than
the best model had stood, the choice begins anew without them.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Final

from fedjob_operator._api.accepted_spec import BETWEEN_ROUNDS, GROUPS, changed_fields
from fedjob_operator._api.resolve import evaluation_modes, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_models import BestModel, Choice, Metric
from fedjob_operator._api.types import EvaluationMode, ObjectiveMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.conditions import with_warning
from fedjob_protocol._records.basis import Basis
from fedjob_protocol.aggregator_api import RoundRecord

CLIENTS_PREFIX: Final = "clients/"
"""Prefix of the clients' metrics in a job that also has an evaluator."""
_HELD_OUT_LOSS: Final = re.compile(r"((eval|val|valid|validation|test)[_/])?loss")
"""Other losses, such as a generator's, may well rise in a sound training."""
_ARGUMENTS: Final = re.compile(r"spec\.clientGroups\[\d+\]\.args")
_CLIENTS: Final = re.compile(r"spec\.clientGroups\[\d+\](\.args|\.replicas)?")


def held_out_loss(names: Iterable[str]) -> str | None:
    """Return the name of the loss among the metrics of an evaluation."""
    return min(filter(_HELD_OUT_LOSS.fullmatch, names), key=len, default=None)


def figure_name(spec: FederatedJobSpec, names: Iterable[str]) -> str | None:
    """Return the metric by which rounds compete."""
    if spec.objective:
        return spec.objective.metric
    return held_out_loss(names) if traits(spec).trains and not traits(spec).stops_itself else None


def clients_decide(spec: FederatedJobSpec) -> bool:
    """Return whether the figure comes from the clients, rather than from the evaluator."""
    modes = evaluation_modes(spec)
    is_named = spec.objective is not None and spec.objective.metric.startswith(CLIENTS_PREFIX)
    return EvaluationMode.CLIENTS in modes and (is_named or EvaluationMode.EVALUATOR not in modes)


def needs_figure(spec: FederatedJobSpec, record: RoundRecord) -> bool:
    """Return whether the job's result depends on the evaluation of a round."""
    return spec.objective is not None and record.round > 0 and not traits(spec).stops_itself


def changes_clients(record: RoundRecord) -> bool:
    """Return whether a round is the first with other clients, or with their other data, code or arguments."""
    return record.has_new_inputs or any(_CLIENTS.fullmatch(edit.field) for edit in record.edits or ())


def _changes_figures(spec: FederatedJobSpec, fields: Iterable[str]) -> bool:
    return any(map((_CLIENTS if clients_decide(spec) else _ARGUMENTS).fullmatch, fields))


def edit_changes_figures(old: FederatedJobSpec, new: FederatedJobSpec) -> bool:
    """Return whether the choice would begin anew with another spec."""
    added = (f"{GROUPS}[{index}]" for index in range(len(old.client_groups), len(new.client_groups)))
    return _changes_figures(old, [*changed_fields(old, new, BETWEEN_ROUNDS), *added])


def after_edit(job: FederatedJob, status: FederatedJobStatus, spec: FederatedJobSpec) -> FederatedJobStatus:
    """Return the status by which to judge whether a job goes on with another spec."""
    if not edit_changes_figures(job.spec, spec):
        return status
    return status.model_copy(update={"best": None, "last_improvement": None})


def current_choice(spec: FederatedJobSpec, status: FederatedJobStatus, last_round: int) -> Choice:
    """Return the state of the choice, which is outdated if an edit up to a round has changed the figures."""
    choice = status.choice
    known_until = choice.compared if choice else 0
    if choice is None:  # the statuses of releases up to 0.6 tell only of the best round
        best = status.best
        choice = Choice(compared=max(status.rounds.committed, 0), is_outdated=bool(best and best.examples))
        known_until = best.round if best else choice.compared
    fields = (edit.field for edit in status.edits or () if known_until < edit.round <= last_round)
    return choice.model_copy(update={"is_outdated": True}) if _changes_figures(spec, fields) else choice


def is_chosen_by_objective(spec: FederatedJobSpec, basis: Basis | None) -> bool:
    """Return whether a figure is that of the job's present objective."""
    objective = spec.objective
    return objective is not None and (basis is None or (basis.metric, basis.mode) == (objective.metric, objective.mode))


def _before(spec: FederatedJobSpec, status: FederatedJobStatus, record: RoundRecord) -> Choice:
    """Return the choice that a round enters."""
    choice = current_choice(spec, status, record.round)
    has_new_inputs = record.has_new_inputs and clients_decide(spec)
    is_outdated = has_new_inputs or _changes_figures(spec, (edit.field for edit in record.edits or ()))
    return choice.model_copy(update={"is_outdated": True}) if is_outdated else choice


def expected_clients(spec: FederatedJobSpec, status: FederatedJobStatus, record: RoundRecord) -> int:
    """Return the number of clients behind the figures that a round is to be compared with; 0 if there are none."""
    choice = _before(spec, status, record)
    return choice.basis.clients if choice.basis and not choice.is_outdated and clients_decide(spec) else 0


def last_answered(spec: FederatedJobSpec, status: FederatedJobStatus, record: RoundRecord) -> int | None:
    """Return the number of clients behind the evaluation before a round; ``None`` if there may be others now."""
    choice = _before(spec, status, record)
    return None if choice.is_outdated else choice.answered


def is_skipped(spec: FederatedJobSpec, status: FederatedJobStatus, record: RoundRecord) -> bool:
    """Return whether a round does not compete, since answers are missing."""
    if record.basis is None:  # the records of releases up to 0.6 have none
        return not record.metrics
    if status.best is None or status.choice is None or record.basis.clients >= expected_clients(spec, status, record):
        return False
    stood = status.choice.compared - status.best.round
    return record.round - status.choice.compared <= max(stood, spec.evaluation.period_rounds)


def begins_anew(spec: FederatedJobSpec, status: FederatedJobStatus, record: RoundRecord) -> bool:
    """Return whether the figure of a round that is not skipped cannot be compared with the best one."""
    choice = _before(spec, status, record)
    has_other_basis = choice.basis and record.basis and choice.basis.digest != record.basis.digest
    return bool(choice.is_outdated or has_other_basis)


def is_best(spec: FederatedJobSpec, status: FederatedJobStatus, record: RoundRecord) -> bool:
    """Return whether the model of an evaluated round is to be kept as the best one."""
    name, mode = _goal(spec, record)
    value = (record.metrics or {}).get(name or "")
    if value is None or record.round == 0 or record.overflow or is_skipped(spec, status, record):
        return False
    # The result of an algorithm that stops itself is the model at which it converges.
    if traits(spec).stops_itself or begins_anew(spec, status, record):
        return True
    return improves(mode, value, _measured_by(status, name))


def improves(mode: str | None, value: float, best: BestModel | None, min_delta: float = 0.0) -> bool:
    """Return whether a figure beats that of a model by more than ``min_delta``."""
    return best is None or (value - best.value if mode == ObjectiveMode.MAX else best.value - value) > min_delta


def _goal(spec: FederatedJobSpec, record: RoundRecord) -> tuple[str | None, str | None]:
    """Return metric and mode by which a round has competed. The objective may have been edited since."""
    if record.basis:
        return record.basis.metric, record.basis.mode
    return (spec.objective.metric, spec.objective.mode) if spec.objective else (None, None)


def _measured_by(status: FederatedJobStatus, name: str | None) -> BestModel | None:
    """Return the best model with its value of a metric, so that it also competes under another objective."""
    best = status.best
    if best is None or best.metrics is None:
        return best
    value = next((metric.value for metric in best.metrics if metric.name == name), None)
    return None if value is None else best.model_copy(update={"value": value})


def with_choice(
    spec: FederatedJobSpec, status: FederatedJobStatus, record: RoundRecord, metrics: Mapping[str, float]
) -> FederatedJobStatus:
    """Return the status with a round's part in the choice. Only the record tells which model the aggregator keeps."""
    choice = _before(spec, status, record)
    basis = record.basis
    if not (record.expects_evaluation or record.metrics) or record.round == 0:
        return status.model_copy(update={"choice": choice}) if choice.is_outdated else status
    choice = choice.model_copy(update={"answered": basis.clients if basis else 0})
    is_anew = begins_anew(spec, status, record)
    is_left_out = is_skipped(spec, status, record) or (is_anew and not record.best)
    expected = expected_clients(spec, status, record)
    has_other_clients = expected > 0 and choice.answered != expected and not (spec.model.exclude and record.best)
    if spec.objective and (has_other_clients or (is_left_out and record.evaluation_problem)):
        status = _with_warning(status, record, expected, is_left_out=is_left_out)
    if is_left_out:
        choice = choice.model_copy(update={"skipped": choice.skipped + spec.evaluation.period_rounds})
        return status.model_copy(update={"choice": choice})

    name, mode = _goal(spec, record)
    best = status.best
    last = None if is_anew else status.last_improvement
    update: dict[str, object] = {"compared": record.round, "is_outdated": False}
    if name and name in metrics and not record.overflow:
        former = (choice.basis.metric, choice.basis.mode) if choice.basis else (name, mode)
        has_other_goal = (former[0], former[1] or ObjectiveMode.MIN) != (name, mode or ObjectiveMode.MIN)
        if (is_anew or has_other_goal or best is None) and record.round > spec.evaluation.period_rounds:
            update["since"] = record.round
        update["basis"] = basis
        model = BestModel(round=record.round, value=metrics[name], digest=record.digest)
        all_metrics = tuple(Metric(name=each, value=value) for each, value in sorted(metrics.items()))
        best = model.model_copy(update={"metrics": all_metrics}) if record.best else _measured_by(status, name)
        # Early stopping counts its patience from the last gain above minDelta, which may precede the best model.
        last = None if has_other_goal or spec.stop is None else last
        if spec.stop and mode and improves(mode, model.value, last, spec.stop.min_delta):
            last = model
            update["skipped"] = 0
    return status.model_copy(
        update={"choice": choice.model_copy(update=update), "best": best, "last_improvement": last}
    )


def _with_warning(
    status: FederatedJobStatus, record: RoundRecord, expected: int, *, is_left_out: bool
) -> FederatedJobStatus:
    cause = record.evaluation_problem
    if record.basis and expected and record.basis.clients != expected:
        cause = f"{record.basis.clients} clients have evaluated it, and {expected} the best model"
    effect = "it could not become the best model" if is_left_out else "the choice of the best model has begun anew"
    message = f"round {record.round} was not compared with the earlier ones, so {effect}: {cause}"
    return with_warning(status, "RoundNotCompared", message, first_round=record.round)
