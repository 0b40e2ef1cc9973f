"""The part ``statistics`` of a workload: further exchanges between the operator and the sites, after the survey.

A workload is a kind of job with a folder in the package of workloads. If it needs such an exchange, its
``statistics.py`` has an object ``STATISTICS``, of a subclass of `WorkloadStatistics`. Every program imports that file
at its start, so it may import only the protocol, and no NumPy.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from fedjob_protocol._statistics.interface import Statistic, SurveyCheck

# ruff: noqa: ARG002 - the defaults ignore arguments that workloads need


class WorkloadStatistics:
    """The statistics of a workload. By default, there are none."""

    def statistics(self) -> Sequence[Statistic[Any, Any]]:
        """Return each statistic that sites answer, created without arguments. Each needs a member of `Purpose`."""
        return ()

    def checks_of_job(self, parameters: Mapping[str, Any], site_names: Mapping[int, str]) -> Sequence[SurveyCheck[Any]]:
        """Return the checks that the operator runs after a job's survey, given its valid ``strategy.parameters``."""
        return ()
