"""The part ``predict``: `fedjob-client predict` applies a model that was trained on tables to a site's new rows."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from typing_extensions import override

from fedjob_agent._models.workload import Predictions, ReceivedModel, WorkloadPredict, file_content
from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_protocol._storage.prediction_table import prediction_table
from fedjob_workloads._tables.site.prediction import predict_rows, read_rows


class TablePredict(WorkloadPredict):
    """Reads the rows as the job has read its own."""

    @override
    def predictions(self, model: ReceivedModel, path: Path, parameters: Mapping[str, Any]) -> Predictions:
        content = file_content(path)
        loaded = load_job(model.serving, Settings())
        trainer = loaded.table
        if trainer is None or loaded.model is None or loaded.model.preparation is None:
            return super().predictions(model, path, parameters)
        preparation = loaded.model.preparation  # how the job has turned the columns into the model's inputs
        trainer.prepare(preparation)
        rows = read_rows(None, {path.name: content}, parameters, preparation)
        answer = predict_rows(trainer, dict(loaded.model.params), rows)
        return prediction_table(answer, model.class_names), answer.get("notes", [])


PREDICT: Final = TablePredict()
