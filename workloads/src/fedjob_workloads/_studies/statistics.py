"""Add a study's exchanges to the survey: they compare its subset, dates, computed terms and outcomes between sites."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._statistics.interface import Statistic, SurveyCheck
from fedjob_protocol._statistics.workload import WorkloadStatistics
from fedjob_workloads._studies.inputs.outcomes import OutcomeComparison
from fedjob_workloads._studies.inputs.statistics import InputComparison, InputSurvey
from fedjob_workloads._studies.schemas.parameters import StudyParameters


class StudyStatisticsPart(WorkloadStatistics):
    """The part ``statistics`` of studies."""

    @override
    def statistics(self) -> Sequence[Statistic[Any, Any]]:
        return [InputSurvey(), InputComparison(), OutcomeComparison()]

    @override
    def checks_of_job(self, parameters: Mapping[str, Any], site_names: Mapping[int, str]) -> Sequence[SurveyCheck[Any]]:
        study = StudyParameters.model_validate(parameters)
        return [InputSurvey(study=study, site_names=site_names), OutcomeComparison(study=study, site_names=site_names)]


STATISTICS: Final = StudyStatisticsPart()
