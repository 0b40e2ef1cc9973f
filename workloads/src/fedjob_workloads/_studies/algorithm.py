"""The algorithm Study, which runs all analyses that a model formula asks for side by side.

In each round, the aggregator calls `Study.ask`, every site `Study.contribute`, and the aggregator `Study.update` with
the totals. The first round is the *census* of rows and levels. After it, each *section* of the results lists its
*tasks*, such as a fit, and a round takes one step of every task that has not ended.

The whole state is the tasks' *memories*, in ``state.arrays``. Their entries and their sums carry the name of the task:
the sum ``score`` of the task ``model`` travels as ``model.score``.

A site's *frame* has the rows that are analysed. The *selection* is the formula with its columns, in which the *dot* of
``y ~ .`` has been expanded. The *view* gives the sections the results of the census and of the tasks so far.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, NamedTuple, cast

import numpy as np
from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._formula.tree import FormulaError
from fedjob_protocol._schemas.study_parameters import STUDY, Selection, StudyParameters
from fedjob_protocol._schemas.study_result import StudyResult
from fedjob_protocol._steps.layout import MAX_EXACT
from fedjob_protocol.algorithms import AlgorithmError, Analysis, Channel, Result, Site, State, Sum, Totals
from fedjob_protocol.algorithms._interface import derived
from fedjob_protocol.declaration import built_in
from fedjob_workloads._studies.design.model_frame import Frame, FramedRows
from fedjob_workloads._studies.rounds.census import Census
from fedjob_workloads._studies.rounds.task import Memory, Task, prefixed
from fedjob_workloads._studies.rounds.view import CENSUS, Section, View
from fedjob_workloads._studies.sections.order import SECTIONS


class _OpenTask(NamedTuple):
    """A task that takes a step in the current round."""

    name: str
    task: Task
    memory: Memory
    sums: Mapping[str, Sum]

    def contribute(self, frame: Frame) -> Memory:
        if not len(frame):
            return {name: np.zeros(channel.shape) for name, channel in self.sums.items()}
        return self.task.contribute(self.memory, frame)


@contextmanager
def _as_algorithm_errors() -> Iterator[None]:
    """Report a fault of the formula as an error of the job, without a traceback."""
    try:
        yield
    except FormulaError as error:
        raise AlgorithmError(str(error)) from None


@built_in(STUDY, StudyParameters)
class Study(StudyParameters, Analysis):
    """Fit a formula to the rows without missing values, and compute the descriptive statistics for a paper."""

    @override
    @_as_algorithm_errors()
    def ask(self, state: State) -> Mapping[str, Channel]:
        if _is_census(state):
            return prefixed(CENSUS, self._census(state).ask())
        return _joined({task.name: task.sums for task in derived(state, self._round_tasks)})

    @override
    @_as_algorithm_errors()
    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        frame = cast("FramedRows", site.table).frame
        columns_here = frame.selection.surveyed
        common_columns = self._selection(state).surveyed
        if differing := sorted(columns_here ^ common_columns):
            problem = f"only some sites can use {shortened(differing, 5)}, which the dot stands for"
            raise AlgorithmError(f"{problem}; list that in data.parameters.ignore")
        if _is_census(state):
            return prefixed(CENSUS, self._census(state).contribute(frame))
        return _joined({task.name: task.contribute(frame) for task in derived(state, self._round_tasks)})

    @override
    @_as_algorithm_errors()
    def update(self, state: State, totals: Totals) -> State:
        memories = _by_task(state.arrays)
        totals_by_task = _by_task(totals.values)
        if _is_census(state):
            memories[CENSUS] = self._census(state).update(totals_by_task[CENSUS], totals.weights)
        else:
            for name, task, memory, _ in derived(state, self._round_tasks):
                memories[name] = task.update(memory, totals_by_task[name])
        arrays = {name: np.array(value, dtype=np.float64, order="C") for name, value in _joined(memories).items()}
        state = state.replace(arrays=arrays)
        if next(self._open_tasks(state), None) is None:
            return state.complete("the study has its results")
        return state

    @override
    @_as_algorithm_errors()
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
        view = View(self._census(state), _by_task(state.arrays))
        return [section(view) for section in SECTIONS]

    def _round_tasks(self, state: State) -> tuple[_OpenTask, ...]:
        """Return all open tasks. A round's steps share them, since planning costs more than a small table's sums."""
        return tuple(self._open_tasks(state))

    def _open_tasks(self, state: State) -> Iterator[_OpenTask]:
        """Yield the tasks of this round. Those that an upload has no room for wait for a later one."""
        sections = self._sections(state)
        view = sections[0].view  # which all sections share
        tasks: dict[str, Task] = {}
        for section in sections:
            tasks.update(section.tasks())  # two sections may need the same task

        upload_size = 0
        for name, task in tasks.items():
            if view.is_done(name):
                continue
            memory = view.memory(name)
            sums = task.ask(memory)
            size = sum(int(np.prod(channel.shape)) for channel in sums.values())
            is_first = upload_size == 0  # it never waits, or the study could not advance
            if is_first or upload_size + size <= MAX_EXACT:
                upload_size += size
                yield _OpenTask(name, task, memory, sums)


def _is_census(state: State) -> bool:
    return not state.arrays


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
