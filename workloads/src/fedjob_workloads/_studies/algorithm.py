"""A study: the analyses that a formula asks for, with the figures that R gives for the pooled rows.

The first round is the census. After it, each round takes one step of every task that has not ended.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, cast

import numpy as np
from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._formula.tree import FormulaError
from fedjob_protocol._schemas.study_parameters import STUDY, Selection, StudyParameters
from fedjob_protocol._schemas.study_result import StudyResult
from fedjob_protocol._steps.layout import MAX_EXACT
from fedjob_protocol.algorithms import AlgorithmError, Analysis, Channel, Result, Site, State, Sum, Totals
from fedjob_protocol.declaration import built_in
from fedjob_workloads._studies.design.model_frame import FramedRows
from fedjob_workloads._studies.rounds.census import Census
from fedjob_workloads._studies.rounds.plan import CENSUS, Plan, Section
from fedjob_workloads._studies.rounds.task import Memory, Task, prefixed
from fedjob_workloads._studies.sections.order import SECTIONS


@contextmanager
def _refusing() -> Iterator[None]:
    try:
        yield
    except FormulaError as error:
        raise AlgorithmError(str(error)) from None


@built_in(STUDY, StudyParameters)
class Study(StudyParameters, Analysis):
    """Fit a formula to the rows without missing values, and compute the descriptive statistics for a paper."""

    @override
    @_refusing()
    def ask(self, state: State) -> Mapping[str, Channel]:
        if not state.arrays:
            return prefixed(CENSUS, self._census(state).ask())
        asked = {name: sums for name, _, _, sums in self._steps(state)}
        return _joined(asked)

    @override
    @_refusing()
    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        frame = cast("FramedRows", site.table).frame
        if differing := sorted(frame.selection.surveyed ^ self._selection(state).surveyed):
            problem = f"only some sites can use {shortened(differing, 5)}, which the dot stands for"
            raise AlgorithmError(f"{problem}; list that in data.parameters.ignore")
        if not state.arrays:
            return prefixed(CENSUS, self._census(state).contribute(frame))
        return _joined(
            {
                name: task.contribute(memory, frame) if len(frame) else {at: np.zeros(sums[at].shape) for at in sums}
                for name, task, memory, sums in self._steps(state)
            }
        )

    @override
    @_refusing()
    def update(self, state: State, totals: Totals) -> State:
        memories, answers = _split(state.arrays), _split(totals.values)
        if not state.arrays:
            memories[CENSUS] = self._census(state).update(answers[CENSUS], totals.weights)
        else:
            memories |= {name: task.update(memory, answers[name]) for name, task, memory, _ in self._steps(state)}
        arrays = {name: np.array(value, dtype=np.float64, order="C") for name, value in _joined(memories).items()}
        state = state.replace(arrays=arrays)
        return state if next(self._steps(state), None) else state.complete("the study has its results")

    @override
    @_refusing()
    def report(self, state: State) -> Sequence[Result]:
        sections = self._sections(state)
        fields = {name: value for section in sections for name, value in section.results().items()}
        warnings = [line for section in sections for line in section.warnings()]
        notes = [line for section in sections for line in section.notes()]
        return [StudyResult(version=__version__, warnings=tuple(warnings), notes=tuple(notes), **fields)]

    def _selection(self, state: State) -> Selection:
        if state.preparation is None:
            raise AlgorithmError("a study needs tables; set spec.data.name to table")
        return self.selection(feature.key for feature in state.preparation.features)

    def _census(self, state: State) -> Census:
        selection = self._selection(state)
        assert state.preparation is not None
        return Census(selection, state.preparation)

    def _sections(self, state: State) -> list[Section]:
        plan = Plan(self._census(state), _split(state.arrays))
        return [section(plan) for section in SECTIONS]

    def _steps(self, state: State) -> Iterator[tuple[str, Task, Memory, Mapping[str, Sum]]]:
        """Yield the open tasks with their sums. Those that an upload has no room for wait for a later round."""
        sections, room = self._sections(state), MAX_EXACT
        plan = sections[0].plan
        for name, task in {name: task for section in sections for name, task in section.tasks().items()}.items():
            if not plan.is_done(name):
                sums = task.ask(plan.memory(name))
                size = sum(int(np.prod(each.shape)) for each in sums.values())
                if size <= room or room == MAX_EXACT:
                    room -= size
                    yield name, task, plan.memory(name), sums


def _joined(by_task: Mapping[str, Memory]) -> dict[str, Any]:
    return {name: value for task, entries in by_task.items() for name, value in prefixed(task, entries).items()}


def _split(entries: Memory) -> dict[str, Memory]:
    by_task: dict[str, dict[str, Any]] = {}
    for full_name, value in entries.items():
        task, _, name = full_name.partition(".")
        by_task.setdefault(task, {})[name] = value
    return {**by_task}
