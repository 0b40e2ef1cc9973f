"""Apply the model of a complete job to new data at the site. Nothing is sent, and no code of the job runs."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from fedjob_client._agent.approval.records import JobStore
from fedjob_client._agent.example_prediction import example_predictions
from fedjob_client._agent.folder import AgentFolder
from fedjob_client.errors import DataError, SettingsError
from fedjob_client.program.service import load_job
from fedjob_client.settings import Settings
from fedjob_client.site._bases import permitted_model, tuned_data_set
from fedjob_client.site._studies import study_in
from fedjob_client.tables.prediction import predict_rows, read_rows
from fedjob_client.tables.trainer import TableTrainer
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol.config import ClientConfig, DataConfig, Device, Role
from fedjob_protocol.tables._keys import value_key
from fedjob_protocol.tables.summary import TABLE


def predictions(folder: AgentFolder, job: str, file: Path) -> tuple[Iterator[list[Any]], list[str]]:
    """Return a table of predictions with its header, and notes on the file; raise `ClientError`."""
    config, model_file = _received(folder, job)
    policy = folder.policy()
    if (entry := policy.data.get(config.data.name)) is None:
        raise SettingsError(f"the policy has no data {config.data.name}, whose rules the model needs; offer them again")
    if data_set := tuned_data_set(config):
        # The policy decides here too which base is loaded, and from where.
        data = DataConfig(name=data_set, parameters=config.data.parameters)
        serving = _serving(config, model_file).model_copy(
            update={"model": permitted_model(policy, config.model), "data": data}
        )
        return example_predictions(serving, entry.model_extra or {}, file)
    try:
        content = file.read_bytes()
    except OSError as error:
        raise DataError(f"{file} cannot be read: {error.strerror}") from None
    loaded = load_job(_serving(config, model_file), Settings())
    trainer, model = loaded.trainer, loaded.model
    if not isinstance(trainer, TableTrainer) or model is None or model.preparation is None:
        raise SettingsError(f"the model was not trained on tables; load {model_file} in your own program")
    trainer.prepare(model.preparation)
    rows = read_rows(None, {file.name: content}, entry.model_extra or {}, model.preparation)
    found = predict_rows(trainer, model.params, rows)
    return _table(found, config), found.get("notes", [])


def _received(folder: AgentFolder, job: str) -> tuple[ClientConfig, Path]:
    store = JobStore(folder)
    record = store.find(job)
    file = folder.results_folder(record.notice) / JobFile.MODEL.value
    analysis = store.analysis(record.notice.uid, record.notice.analysis) if record.approval else None
    if analysis is None or not file.is_file():
        remedy = f"give the id of a job for which `{folder.command('jobs')}` lists results"
        raise SettingsError(f"this site has no model of job {record.notice.name}; {remedy}")
    config = analysis.config
    if study_in(config):
        report = file.with_name(JobFile.REPORT.value)
        raise SettingsError(f"a formula gives estimates, which are in {report}; to predict, ask for a job with --label")
    if config.trainer or config.model.exclude:
        raise SettingsError(f"the job has its own trainer or personal layers; load {file} in your own program")
    return config, file


def _serving(config: ClientConfig, model_file: Path) -> ClientConfig:
    """Keep only the architecture, so that nothing that the job names is imported or opened."""
    return ClientConfig(
        job_uid=config.job_uid,
        job_name=config.job_name,
        name=config.name,
        role=Role.SERVER,
        device=Device.CPU,
        model=config.model,
        newton=config.newton,
        data=DataConfig(name=TABLE),
        model_file=str(model_file),
    )


def _table(found: Mapping[str, Any], config: ClientConfig) -> Iterator[list[Any]]:
    spelt = {value_key(name): name for name in config.data.parameters.get("classes") or ()}
    names = {key: spelt.get(str(key), key) for key in found.get("classes", ())}
    chances = found.get("probabilities")
    yield ["row", "prediction", *(f"probability_{name}" for name in names.values() if chances)]
    for at, output in enumerate(found["outputs"]):
        yield [at + 1, names.get(output, output), *(f"{each:.6g}" for each in (chances[at] if chances else ()))]
