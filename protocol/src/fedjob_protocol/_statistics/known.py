"""List the statistics: the exchanges between rounds whose small answers go to the operator.

Clients look up the statistic of a request in `STATISTICS`, by its purpose. The operator asks `survey_checks` what
follows a job's survey. A new statistic needs a member of `Purpose`, and an entry here or in a workload's
``statistics.py``.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._registry.workloads import all_parts, part_of_job, part_of_tables
from fedjob_protocol._statistics.evaluation import Evaluation
from fedjob_protocol._statistics.interface import Statistic, SurveyCheck
from fedjob_protocol._statistics.screening import COUNTING_STATISTICS, Screening
from fedjob_protocol._statistics.workload import WorkloadStatistics


def _installed() -> Iterator[Statistic[Any, Any]]:
    """Yield the common statistics first, so that a search imports no workload that the job does not need."""
    yield Evaluation()
    yield Screening()
    yield from COUNTING_STATISTICS
    yield from part_of_tables("statistics", WorkloadStatistics).statistics()
    for part in all_parts("statistics", WorkloadStatistics):
        yield from part.statistics()


class _ByPurpose(Mapping[str, Statistic[Any, Any]]):
    """The installed statistics. A round, with the purpose ``Update``, has none."""

    @override
    def __getitem__(self, purpose: str) -> Statistic[Any, Any]:
        if purpose != Purpose.UPDATE:
            for statistic in _installed():
                if statistic.purpose == purpose:
                    return statistic
        raise KeyError(purpose)

    @override
    def __iter__(self) -> Iterator[str]:
        return (purpose for purpose in Purpose if purpose in self)

    @override
    def __len__(self) -> int:
        return sum(1 for _ in self)


STATISTICS: Final = _ByPurpose()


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
    of_tables = part_of_tables("statistics", WorkloadStatistics)
    of_job = part_of_job("statistics", WorkloadStatistics, model, algorithm)
    return [*of_tables.checks_of_job(parameters, site_names), *of_job.checks_of_job(parameters, site_names)]
