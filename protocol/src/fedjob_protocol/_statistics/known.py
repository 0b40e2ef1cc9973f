"""List the statistics: the exchanges between rounds whose small answers go to the operator.

Clients look up the statistic of a request in `STATISTICS`, by its purpose. The operator asks `survey_checks` what
follows a job's survey. A new statistic needs a member of `Purpose`, and an entry here or in a workload's
``statistics.py``.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from fedjob_protocol._registry.workloads import all_parts, part_of_job
from fedjob_protocol._statistics.evaluation import Evaluation
from fedjob_protocol._statistics.interface import Statistic, SurveyCheck
from fedjob_protocol._statistics.screening import COUNTING_STATISTICS, Screening
from fedjob_protocol._statistics.workload import WorkloadStatistics
from fedjob_workloads._tables.survey.comparison import Comparison
from fedjob_workloads._tables.survey.statistic import SurveyStatistic


def _all_statistics() -> Iterator[Statistic[Any, Any]]:
    yield Screening()
    yield from COUNTING_STATISTICS
    yield SurveyStatistic()
    yield Comparison()
    for part in all_parts("statistics", WorkloadStatistics):
        yield from part.statistics()
    yield Evaluation()


STATISTICS: Final[dict[str, Statistic[Any, Any]]] = {statistic.purpose: statistic for statistic in _all_statistics()}


def survey_checks(
    model: str | None, algorithm: str, parameters: Mapping[str, Any], site_names: Mapping[int, str]
) -> list[SurveyCheck[Any]]:
    """Return the checks that may follow a job's survey, in order. One that does not apply has no question.

    Args:
        model: Name of the built-in model; ``None`` for a custom trainer.
        algorithm: The job's ``strategy.name``.
        parameters: The job's ``strategy.parameters``.
        site_names: The name of each client in warnings.
    """
    statistics = dict(STATISTICS)
    part = part_of_job("statistics", WorkloadStatistics, model, algorithm)
    for check in part.checks_of_job(parameters, site_names):
        statistics[check.purpose] = check  # replaces the instance without parameters, and keeps its place
    return [statistic for statistic in statistics.values() if isinstance(statistic, SurveyCheck)]
