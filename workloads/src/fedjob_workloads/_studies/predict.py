"""Let `fedjob-client predict` apply a study's formula, whose equation is in the report that the site has received.

A study's checkpoints only record the progress of its sums, so there is nothing to export.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from typing_extensions import override

from fedjob_agent._models.workload import WorkloadPredict
from fedjob_client.errors import SettingsError
from fedjob_protocol._storage.prediction_table import PredictedColumns
from fedjob_workloads._studies.new_rows.reading import predict_table, read_inputs
from fedjob_workloads._studies.schemas.equation import stored_equation


class StudyPredict(WorkloadPredict):
    """Predicts from the report in place of a model."""

    predicts_from_report = True

    @override
    def check_has_model(self, report: Path) -> None:
        raise SettingsError(f"a formula gives estimates, which are in {report}; `fedjob-client predict` applies them")

    @override
    def report_predictions(
        self, report: Mapping[str, Any], files: Mapping[str, bytes], parameters: Mapping[str, Any], site: str
    ) -> PredictedColumns:
        try:
            equation = stored_equation(report)
        except ValueError as error:
            raise SettingsError(str(error)) from None
        equation = equation.model_copy(update={"reading": {**equation.reading, **parameters}})
        return predict_table(equation, read_inputs(equation, None, files), site=site)


PREDICT: Final = StudyPredict()
