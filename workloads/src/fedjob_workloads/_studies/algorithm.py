"""The algorithm Study, which runs all analyses that a model formula asks for side by side.

In each round, the aggregator calls `Study.ask`, every site `Study.contribute`, and the aggregator `Study.update` with
the totals. The first round is the *census* of rows and levels. After it, each *section* of the results lists its
*tasks*, such as a fit, and a round takes one step of every task that has not ended.

The state has the tasks' *memories*, for each model of the study's *plan*; `Progress` reads it.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Protocol, cast

from typing_extensions import override

from fedjob_protocol.algorithms import AlgorithmError, Analysis, Channel, Result, Site, State, Totals
from fedjob_protocol.algorithms._interface import derived
from fedjob_protocol.declaration import STUDY, built_in
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.plan.progress import Progress
from fedjob_workloads._studies.plan.results import study_result
from fedjob_workloads._studies.rounds.gate import Gate
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.sections.order import SECTIONS
from fedjob_workloads._tables.formula.tree import FormulaError


class FramedRows(Protocol):
    """The type of ``site.table`` in a study."""

    @property
    def frames(self) -> Mapping[str, Frame]:
        """The site's frame of each model, by its name."""

    @property
    def min_parties(self) -> int:
        """The fewest sites with rows that secure aggregation needs; 0 without it."""

    @property
    def gate(self) -> Gate:
        """The site's check of every sum."""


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
        return derived(state, self._progress).ask()

    @override
    @_as_algorithm_errors()
    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        rows = cast("FramedRows", site.table)
        with rows.gate.answering(state.round):
            return derived(state, self._progress).contribute(rows.frames, rows.min_parties, rows.gate)

    @override
    @_as_algorithm_errors()
    def update(self, state: State, totals: Totals) -> State:
        state = derived(state, self._progress).updated(state, totals)
        if self._progress(state).is_complete():
            return state.complete("the study has its results")
        return state

    @override
    @_as_algorithm_errors()
    def report(self, state: State) -> Sequence[Result]:
        return [study_result(self._progress(state), SECTIONS)]

    def _progress(self, state: State) -> Progress:
        """Read a state. A round's steps share the result, since planning costs more than a small table's sums."""
        return Progress(self, state)
