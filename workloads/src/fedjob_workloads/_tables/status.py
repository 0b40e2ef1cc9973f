"""The warnings and failures of any job whose tables were surveyed."""

from collections.abc import Iterable
from typing import Final

from typing_extensions import override

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._core.state.workload import WorkloadStatus
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_workloads._tables.jobs.member_advice import with_member_advice
from fedjob_workloads._tables.jobs.regression import excess_parameters, regression_warnings


class TableStatus(WorkloadStatus):
    """The part ``status`` of tables."""

    @override
    def shown_survey(self, spec: FederatedJobSpec, survey: TableSurvey, /) -> TableSurvey:
        return with_member_advice(spec, survey)

    @override
    def preparation_problem(self, spec: FederatedJobSpec, preparation: Preparation, /) -> str | None:
        return excess_parameters(spec, preparation)

    @override
    def fit_warnings(self, record: RoundRecord, /) -> Iterable[tuple[str, str]]:
        return regression_warnings(record)


STATUS: Final = TableStatus()
