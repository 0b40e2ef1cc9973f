"""One model of a study in one round: its open tasks, its next memories, and its result.

A model knows nothing of the others in its plan.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np

from fedjob_protocol._codes.routes import __version__
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.census import Census
from fedjob_workloads._studies.rounds.gate import Gate
from fedjob_workloads._studies.rounds.task import Memory, Task, zeros_for
from fedjob_workloads._studies.rounds.view import CENSUS, Section, View
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.schemas.result import StudyResult
from fedjob_workloads._tables.formula.tree import FormulaError

MODEL_ERRORS: Final = (AlgorithmError, FormulaError, np.linalg.LinAlgError)
"""The errors with which one model ends. A site's refusal is none of them."""


class OpenTask(NamedTuple):
    """A task that takes a step in the current round."""

    name: str
    task: Task | Census
    memory: Memory
    sums: Mapping[str, StudySum]

    def contribute(self, model: str, frame: Frame, gate: Gate) -> Memory:
        """Return a site's part of each sum, if its gate lets them pass."""
        sums = self.sums if model == MAIN else sent.further_model.added_to(self.sums)
        has_consent = gate.admit_sums(model, frame, sums)
        if isinstance(self.task, Census):
            return self.task.contribute(frame)
        if not len(frame):
            return zeros_for(self.sums)
        return self.task.contribute(self.memory, frame) if has_consent else self.task.declined(frame)

    def update(self, totals: Memory, weights: Mapping[int, int]) -> Memory:
        """Return the next memory; ``weights`` are the rows of each client."""
        if isinstance(self.task, Census):
            return self.task.update(totals, weights)
        return self.task.update(self.memory, totals)


@dataclass(frozen=True)
class ModelRun:
    """A model with the memories of its tasks. Its methods raise `MODEL_ERRORS`."""

    census: Census
    memories: Mapping[str, Memory]
    sections: Sequence[type[Section]]

    def census_task(self) -> OpenTask:
        """Return the first task."""
        return OpenTask(CENSUS, self.census, {}, self.census.ask())

    def open_tasks(self) -> Iterator[OpenTask]:
        """Yield the tasks whose inputs are ready, and that have not ended."""
        if CENSUS not in self.memories:
            yield self.census_task()
            return
        view = View(self.census, self.memories)
        tasks: dict[str, Task] = {}
        for section in self.sections:
            for name, task in section(view).tasks().items():
                # Two sections may need the same task, or a subclass of it. Different sums must not share a memory.
                if type(tasks.get(name, task)).contribute is not type(task).contribute:
                    raise TypeError(f"{section.__name__} and an earlier section have different tasks named {name!r}")
                tasks[name] = task
        for name, task in tasks.items():
            if not view.is_done(name):
                memory = view.memory(name)
                yield OpenTask(name, task, memory, task.ask(memory))

    def result(self, room: float = 1.0) -> StudyResult:
        """Return the figures once no task is open. Curves keep at most the share ``room`` of their usual points."""
        view = View(self.census, self.memories, room)
        sections = [section(view) for section in self.sections]
        fields = {name: value for section in sections for name, value in section.results().items()}
        warnings = [line for section in sections for line in section.warnings()]
        notes = [line for section in sections for line in section.notes()]
        return StudyResult(version=__version__, warnings=tuple(warnings), notes=tuple(notes), **fields)
