"""The part ``statistics`` of a workload: its exchanges between the operator and the sites, before round 1.

A workload's ``statistics.py`` has an object ``STATISTICS``, of a subclass of `WorkloadStatistics`. Operator, clients
and aggregator load it. So it imports no program, and NumPy only within a method for the aggregator.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from fedjob_protocol._statistics.interface import PooledSurvey, Statistic, SurveyCheck
from fedjob_protocol._tables.summary import Question, TableSurvey
from fedjob_protocol.algorithms import State, Totals

# ruff: noqa: ARG002 - the defaults ignore arguments that workloads need


class WorkloadStatistics:
    """The statistics of a workload. By default, there are none."""

    def statistics(self) -> Sequence[Statistic[Any, Any]]:
        """Return each statistic that sites answer, created without arguments. Each needs a member of `Purpose`."""
        return ()

    def survey(
        self, model: str | None, site_names: Mapping[int, str], *, has_noise: bool
    ) -> Statistic[Question, PooledSurvey] | None:
        """Return the survey of its data sets for a job. ``model`` is ``None`` with a custom trainer."""
        return None

    def checks_of_job(self, parameters: Mapping[str, Any], site_names: Mapping[int, str]) -> Sequence[SurveyCheck[Any]]:
        """Return the checks that the operator runs after a job's survey, given its valid ``strategy.parameters``."""
        return ()

    def confounded(self, survey: TableSurvey, state: State, totals: Totals) -> tuple[str, ...] | None:
        """Return `RoundRecord.confounded`, given the state and the totals of a regression's first round."""
        return None
