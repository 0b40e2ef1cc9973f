"""Fit a study's model to all sites but one, for an internal-external cross-validation.

The validation then tests that model on the site that was left out. A *task* is a computation over several rounds, such
as a fit, and its *memory* is what it has stored so far. To leave out client 2, the task ``fit`` runs once more as
``site-2-out-fit``, and that client adds zeros to its sums.

Totals with and without a site differ by its own sums, which undoes its masks. So each site must allow estimates of its
own.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from typing_extensions import override

from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import Memory, Task, zeros_for
from fedjob_workloads._studies.rounds.view import CENSUS, DESIGN, View


class ViewWithout(View):
    """The study without one site. It shares the counts and the design of the whole, but has its own other tasks."""

    def __init__(self, whole: View, client: int) -> None:
        super().__init__(whole.census, {CENSUS: whole.counts})
        self._whole = whole
        self._client = client

    @override
    def memory(self, task: str) -> Memory:
        return self._whole.memory(task if task in (CENSUS, DESIGN) else self._name(task))

    def renamed(self, tasks: Mapping[str, Task]) -> dict[str, Task]:
        """Return tasks for the whole study to run: with names of their own, and without the site's rows."""
        others = frozenset(self.sites) - {self._client}
        return {self._name(name): AtSomeSites(task, others) for name, task in tasks.items()}

    def _name(self, task: str) -> str:
        return f"site-{self._client}-out-{task}"


@dataclass(frozen=True)
class AtSomeSites(Task):
    """A task to which only some clients add their rows."""

    task: Task
    clients: frozenset[int]

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        # Each sum keeps its own kinds, and gets one more, which the site's gate admits only with its consent.
        return sent.at_some_sites.added_to(self.task.ask(memory))

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if frame.client in self.clients:
            return self.task.contribute(memory, frame)
        return zeros_for(self.ask(memory))

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        return self.task.update(memory, totals)
