"""Apply the model of a complete job to new data at a site, for `fedjob-client predict`.

This module finds the model, and completes it with the layers that stayed at the site if the job has such. The job's
workload then reads the inputs, by the rules of the site's policy. Nothing is sent, and no code of the job runs.
"""

import json
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from fedjob_agent._models.received import Received, ended_job
from fedjob_agent._models.workload import Predictions, ReceivedModel, file_content, predict_of
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import DataError, SettingsError
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._storage.text import EncodingError, decode_text
from fedjob_protocol.config import ClientConfig

_EXPORTED_FILE: Final = "the file of `fedjob-client export`"


def predictions(folder: AgentFolder, job: str, file: Path, *, is_alone: bool = False) -> Predictions:
    """Return a table of predictions with its header, and notes on the file; raise `ClientError`.

    With ``is_alone``, use the model that the site has trained on its own data alone, for comparison.
    """
    received = ended_job(folder, job)
    if predict_of(received.config).predicts_from_report:
        if is_alone:
            raise SettingsError(f"no site has trained a model alone in job {received.config.job_name}; omit --alone")
        return _report_predictions(received, folder, file)
    has_personal_layers = bool(received.config.model.exclude)
    uses_global_model = not is_alone and not has_personal_layers
    if received.config.trainer:
        origin = received.model_file if uses_global_model else f"the file of `{folder.command('export')}`"
        raise SettingsError(f"the job has its own trainer; load {origin} in your own program")
    if uses_global_model:
        return _predictions(received, received.model_file, folder.policy(), file)
    with tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        model_file = Path(scratch, "model.safetensors")
        _, blocks = received.own_model(is_alone=is_alone)
        write_durably(model_file, blocks)
        return _predictions(received, model_file, folder.policy(), file)


@contextmanager
def in_utf8(file: Path, encoding: str | None) -> Iterator[Path]:
    """Yield a file, or with an ``encoding`` its copy in UTF-8; raise `DataError`."""
    if encoding is None:
        yield file
        return
    try:
        text = decode_text(file_content(file), encoding)
    except EncodingError as error:
        raise DataError(f"{file}: {error}") from None
    with tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        copy = Path(scratch, file.name)
        copy.write_bytes(text.encode("utf-8-sig"))  # the mark overrides the policy's encoding
        yield copy


def _predictions(received: Received, model_file: Path, policy: SitePolicy, file: Path) -> Predictions:
    config = received.config
    data_parameters = _data_parameters(config, policy)
    model = ReceivedModel(
        serving=received.serving(model_file, policy),
        class_names=received.class_names,
        origin=str(model_file) if model_file == received.model_file else _EXPORTED_FILE,
    )
    return predict_of(config).predictions(model, file, data_parameters)


def _report_predictions(received: Received, folder: AgentFolder, file: Path) -> Predictions:
    report_file = received.model_file.with_name(JobFile.REPORT_JSON.value)
    try:
        report = dict(json.loads(file_content(report_file)))
    except (TypeError, ValueError):
        raise SettingsError(f"{report_file} is no report in JSON; ask the coordinator for that file") from None
    parameters = _data_parameters(received.config, folder.policy())
    files = {file.name: file_content(file)}
    answer = predict_of(received.config).report_predictions(report, files, parameters, folder.site)
    return answer.lines(), answer.notes


def _data_parameters(config: ClientConfig, policy: SitePolicy) -> dict[str, Any]:
    offered = policy.data.get(config.data.name)
    if offered is None:
        raise SettingsError(f"the policy has no data {config.data.name}, whose rules the model needs; offer them again")
    return offered.model_extra or {}  # the entry's further keys say how to read its files
