"""Read a study's state as that of its models, and advance them all by one round.

Arrays and sums carry the name of their task: ``score`` of the task ``model`` is ``model.score`` in the main model, and
``2:model.score`` in the second further one. The state's notes say which models have ended, and why any has failed.

A study with one model fails with it. In a plan, a failed model keeps its reason, and the others go on; the main one
still finishes Table 1. An error at a site always ends the job: if that site sent zeros instead, the total would be
wrong, and its difference from an earlier one could show the site's own sums.

A census before release 0.6.0 does not tell whether patients have several rows. The interrupted round may be sealed,
so it stays as it was. The next one repeats the census, and the study begins again if its errors would be too small.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cached_property, lru_cache
from typing import Any, Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._steps.layout import MAX_EXACT
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms import AlgorithmError, DisclosureError, State, Totals
from fedjob_protocol.wire import MAX_MESSAGE
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.factors import factors_of_others
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import PlanOutcome
from fedjob_workloads._studies.plan.outcomes import plan_outcomes
from fedjob_workloads._studies.rounds import roll_call
from fedjob_workloads._studies.rounds.census import Census
from fedjob_workloads._studies.rounds.gate import Gate
from fedjob_workloads._studies.rounds.model_run import MODEL_ERRORS, ModelRun, OpenTask
from fedjob_workloads._studies.rounds.roll_call import ROLL_CALL
from fedjob_workloads._studies.rounds.task import Memory, as_arrays, prefixed, upload_size
from fedjob_workloads._studies.rounds.view import CENSUS, View
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import MAIN, in_model
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.sections.flow import FlowSection
from fedjob_workloads._studies.sections.order import SECTIONS
from fedjob_workloads._studies.sections.refusals import UnsettledError
from fedjob_workloads._studies.sections.table_one import TableOneSection
from fedjob_workloads._tables.formula.tree import FormulaError
from fedjob_workloads._tables.schemas import withheld

DESCRIPTIVE: Final = (FlowSection, TableOneSection)
"""The sections that the main model keeps after a failure."""
_RECOUNT: Final = "recount"
"""The note that the interrupted round of an earlier release has ended."""


class Progress:
    """The models of a study at the start of a round. The aggregator and every site derive it alike."""

    def __init__(self, study: StudyParameters, state: State) -> None:
        if state.preparation is None:
            raise AlgorithmError("a study needs tables; set spec.data.name to table")
        self._preparation = state.preparation
        keys = tuple(feature.key for feature in state.preparation.features)
        self.selections, self._factors_of_others = _columns_of_models(study, keys)
        self._positions = {name: position for position, name in enumerate(self.selections)}
        self._is_plan = bool(study.models)
        self._memories = _by_task(state.arrays)
        self._notes = dict(state.notes)
        """Also has the failures that planning finds. They follow from the state, so all programs find the same."""
        self._is_roll_call = self._is_plan and not self._memories and not state.preparation.design.clearance

    def ask(self) -> dict[str, StudySum]:
        """Return the sums of this round."""
        if self._is_roll_call:
            return prefixed(ROLL_CALL, roll_call.ask(len(self.selections)))
        if not self._round and (reason := self.failure(MAIN)):
            raise AlgorithmError(reason)
        return _joined({self._prefix(model) + task.name: task.sums for model, task in self._round})

    def contribute(self, frames: Mapping[str, Frame], min_parties: int, gate: Gate) -> dict[str, Any]:
        """Return a site's part of each sum, given its frame of each model."""
        for model, frame in frames.items():
            _check_dot(frame.selection, self.selections[model])
        if self._is_roll_call:
            gate.admit_sums(MAIN, frames[MAIN], self.ask())
            return prefixed(ROLL_CALL, roll_call.contribute(frames.values(), min_parties))
        parts = {}
        for model, task in self._round:
            try:
                parts[self._prefix(model) + task.name] = task.contribute(model, frames[model], gate)
            except (AlgorithmError, FormulaError, DisclosureError) as error:
                error.args = (in_model(model, str(error)),)
                raise
        return _joined(parts)

    def updated(self, state: State, totals: Totals) -> State:
        """Return the state after this round."""
        totals_by_task = _by_task(totals.values)
        if self._is_roll_call:
            memory = roll_call.update(totals_by_task[ROLL_CALL], totals.weights)
            return state.replace(arrays=prefixed(ROLL_CALL, as_arrays(memory)))
        tasks = self._round
        memories = dict(self._memories)
        failures: dict[str, Exception] = {}
        for model, task in tasks:
            name = self._prefix(model) + task.name
            try:
                memories[name] = self._checked(task.update(totals_by_task[name], totals.weights))
            except MODEL_ERRORS as error:
                failures.setdefault(model, error)
        notes = dict(self._notes)  # a copy, since a commit may be repeated
        for run, name in self._outdated.values():
            notes[_RECOUNT] = "1"
            view = View(run.census, {CENSUS: as_arrays(memories[name])})
            if not view.is_outdated and (view.is_clustered or view.parameters.family.has_poisson_variance):
                return state.replace(arrays={}, notes={})
        for model, failure in failures.items():
            self._record(notes, model, failure)
        return state.replace(arrays=as_arrays(_joined(memories)), notes=notes)

    def is_complete(self) -> bool:
        """Return whether no model has an open task."""
        return not self._outdated and next(self._open_tasks(), None) is None

    def failure(self, model: str) -> str | None:
        """Return the reason why a model cannot go on, or ``None``."""
        self._tasks_of(model)  # may find one
        return self._notes.get(self._note("failure", model))

    def run_of(self, model: str) -> ModelRun:
        """Return one model with its own memories."""
        return self._run_of(model, self._outcomes.get(model))

    @cached_property
    def _outdated(self) -> dict[str, tuple[ModelRun, str]]:
        """Return the models whose census is of an earlier release, each with the name of that memory."""
        names = {model: self._prefix(model) + CENSUS for model in self.selections}
        return {
            model: (self.run_of(model), name)
            for model, name in names.items()
            if name in self._memories and "dependent" not in self._memories[name]
        }

    @cached_property
    def _outcomes(self) -> Mapping[str, PlanOutcome]:
        """The outcome of each of a plan's models that has taken its census, as all of them have found it."""
        runs = {model: self._run_of(model, None) for model in self.selections if self._is_plan}
        return plan_outcomes(
            {model: View(run.census, run.memories) for model, run in runs.items() if CENSUS in run.memories}
        )

    def _run_of(self, model: str, outcome: PlanOutcome | None) -> ModelRun:
        own_prefix = self._prefix(model)
        memories = {}
        for name, memory in self._memories.items():
            position, colon, task = name.partition(":")
            prefix, task = (position + colon, task) if position.isdecimal() else ("", name)
            if prefix == own_prefix:
                memories[task] = memory
        census = Census(
            self.selections[model],
            self._preparation_of(model),
            client_slots=int(self._memories.get(ROLL_CALL, {}).get("slots", 0)),
            factors_of_others=self._factors_of_others[model],
            plan_outcome=outcome,
        )
        return ModelRun(census, memories, SECTIONS)

    def _preparation_of(self, model: str) -> Preparation:
        """Return the result of the survey, in a project with the sites' verdict on one model."""
        design = self._preparation.design
        if design.clearance is None:
            return self._preparation
        design = design.model_copy(update={"clearance": withheld.for_model(design.clearance, model)})
        return self._preparation.model_copy(update={"design": design})

    @cached_property
    def _round(self) -> list[tuple[str, OpenTask]]:
        """The tasks of this round, with their models. Those that an upload has no room for wait for a later one."""
        tasks = []
        filled = 0
        due = list(self._open_tasks())
        if _RECOUNT in self._notes or not due:
            due = [(model, run.census_task()) for model, (run, _) in self._outdated.items()] + due
        for model, task in due:
            size = upload_size(task.sums)
            is_first = filled == 0  # it never waits, or the study could not advance
            if is_first or filled + size <= MAX_EXACT:
                filled += size
                tasks.append((model, task))
        return tasks

    def _open_tasks(self) -> Iterator[tuple[str, OpenTask]]:
        if not self._is_plan:
            return ((MAIN, task) for task in self.run_of(MAIN).open_tasks())
        return ((model, task) for model in self.selections for task in self._tasks_of(model))

    def _tasks_of(self, model: str) -> list[OpenTask]:
        """Return the open tasks of a plan's model, and note its end or its failure."""
        if self._note("ended", model) in self._notes:
            return []
        run = self.run_of(model)
        if self._note("failure", model) in self._notes:
            run = replace(run, sections=DESCRIPTIVE)
        try:
            if refusal := withheld.refusal_of(run.census.clearance):
                raise AlgorithmError(refusal)
            roll_call.check(self._memories.get(ROLL_CALL, {}), self._positions[model])
            tasks = list(run.open_tasks())
        except MODEL_ERRORS as error:
            self._record(self._notes, model, error)
            return self._tasks_of(model)  # a second failure ends any model
        if not tasks:
            self._notes[self._note("ended", model)] = "1"
        return tasks

    def _record(self, notes: dict[str, str], model: str, error: Exception) -> None:
        """Note a failure, or raise it if the study has no other model, or the plan has to be corrected."""
        if not self._is_plan:
            raise error
        if isinstance(error, UnsettledError):
            raise AlgorithmError(in_model(model, str(error)))
        if model != MAIN or self._note("failure", model) in notes:
            notes[self._note("ended", model)] = "1"
        notes.setdefault(self._note("failure", model), str(error)[:MAX_MESSAGE])

    def _checked(self, memory: Memory) -> Memory:
        """Fail a plan's model for a memory that no checkpoint could hold."""
        if self._is_plan and not all(np.isfinite(array).all() for array in as_arrays(memory).values()):
            raise AlgorithmError("its figures are not finite; look for extreme values, or use fewer terms")
        return memory

    def _prefix(self, model: str) -> str:
        return "" if model == MAIN else f"{self._positions[model]}:"

    def _note(self, kind: str, model: str) -> str:
        return f"{kind}-{self._positions[model]}"


@lru_cache(maxsize=4)  # they are the same in every round
def _columns_of_models(
    study: StudyParameters, keys: tuple[str, ...]
) -> tuple[Mapping[str, Selection], Mapping[str, frozenset[str]]]:
    selections = study.selections(keys)
    return selections, factors_of_others(selections)


def _check_dot(here: Selection, common: Selection) -> None:
    if differing := sorted(here.surveyed ^ common.surveyed):
        problem = f"only some sites can use {shortened(differing, 5)}, which the dot stands for"
        raise AlgorithmError(f"{problem}; list that in data.parameters.ignore")


def _joined(by_task: Mapping[str, Memory]) -> dict[str, Any]:
    """Turn ``{"model": {"score": x}}`` into ``{"model.score": x}``."""
    return {name: value for task, entries in by_task.items() for name, value in prefixed(task, entries).items()}


def _by_task(entries: Memory) -> dict[str, Memory]:
    """Turn ``{"model.score": x}`` into ``{"model": {"score": x}}``."""
    by_task: dict[str, dict[str, Any]] = {}
    for full_name, value in entries.items():
        task, _, name = full_name.partition(".")
        by_task.setdefault(task, {})[name] = value
    return {**by_task}
