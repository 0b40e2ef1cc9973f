"""The survey of tables, and the comparison of sites that follows it under masks."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._statistics.interface import Statistic, SurveyCheck
from fedjob_protocol._statistics.workload import WorkloadStatistics
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.algorithms import State, Totals
from fedjob_workloads._tables.survey.comparison import Comparison
from fedjob_workloads._tables.survey.statistic import SurveyStatistic


class TableStatisticsPart(WorkloadStatistics):
    """The part ``statistics`` of tables."""

    @override
    def statistics(self) -> Sequence[Statistic[Any, Any]]:
        return [SurveyStatistic(), Comparison()]

    @override
    def survey(self, model: str | None, site_names: Mapping[int, str], *, has_noise: bool) -> SurveyStatistic:
        return SurveyStatistic(model=model, site_names=site_names, has_noise=has_noise)

    @override
    def checks_of_job(self, parameters: Mapping[str, Any], site_names: Mapping[int, str]) -> Sequence[SurveyCheck[Any]]:
        return [Comparison()]

    @override
    def confounded(self, survey: TableSurvey, state: State, totals: Totals) -> tuple[str, ...] | None:
        from fedjob_workloads._tables.newton.confounding import confounded  # noqa: PLC0415 - the operator has no NumPy

        return confounded(survey, state, totals.values)


STATISTICS: Final = TableStatisticsPart()
