"""Apply the model of a complete job to new data at the site. Nothing is sent, and no code of the job runs."""

import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from fedjob_client._federation.folder import AgentFolder
from fedjob_client._federation.received import Received, received_by_agent
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._program.service import load_job
from fedjob_client._tables.prediction import predict_rows, read_rows
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client.errors import DataError, SettingsError
from fedjob_client.settings import Settings
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._storage.prediction_table import prediction_table
from fedjob_protocol._tables.keys import value_key
from fedjob_workloads._finetuning.policy import tuned_data_set
from fedjob_workloads._finetuning.predict import example_predictions


def predictions(
    folder: AgentFolder, job: str, file: Path, *, is_alone: bool = False
) -> tuple[Iterator[list[Any]], list[str]]:
    """Return a table of predictions with its header, and notes on the file; raise `ClientError`."""
    received = received_by_agent(folder, job)
    is_own = is_alone or received.config.model.exclude
    if received.config.trainer:
        model = f"the file of `{folder.command('export')}`" if is_own else received.model_file
        raise SettingsError(f"the job has its own trainer; load {model} in your own program")
    if not is_own:
        return _predictions(received, received.model_file, folder.policy(), file)
    with tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        write_durably(own := Path(scratch, "model.safetensors"), received.own_model(is_alone=is_alone)[1])
        return _predictions(received, own, folder.policy(), file)


def _predictions(
    received: Received, model_file: Path, policy: SitePolicy, file: Path
) -> tuple[Iterator[list[Any]], list[str]]:
    config = received.config
    if (entry := policy.data.get(config.data.name)) is None:
        raise SettingsError(f"the policy has no data {config.data.name}, whose rules the model needs; offer them again")
    serving = received.serving(model_file, policy)
    if tuned_data_set(config):
        return example_predictions(serving, entry.model_extra or {}, file)
    try:
        content = file.read_bytes()
    except OSError as error:
        raise DataError(f"{file} cannot be read: {error.strerror}") from None
    loaded = load_job(serving, Settings())
    trainer, model = loaded.trainer, loaded.model
    if not isinstance(trainer, TableTrainer) or model is None or model.preparation is None:
        is_own = model_file != received.model_file
        given = "the file of `fedjob-client export`" if is_own else model_file
        raise SettingsError(f"the model was not trained on tables; load {given} in your own program")
    trainer.prepare(model.preparation)
    rows = read_rows(None, {file.name: content}, entry.model_extra or {}, model.preparation)
    found = predict_rows(trainer, model.params, rows)
    spelt = {value_key(name): name for name in config.data.parameters.get("classes") or ()}
    return prediction_table(found, spelt), found.get("notes", [])
