"""Write a site's own model from its folder. Nothing is sent, and no code of the job runs."""

import tempfile
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from fedjob_client._datasets.downloads import local_data
from fedjob_client._datasets.reading.reader import read_table
from fedjob_client._federation.folder import AgentFolder
from fedjob_client._federation.received import Received, received_by_agent, received_by_member
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._tables.preprocessing import wanted_by
from fedjob_client._tables.site_table import table_settings
from fedjob_client._training.model_files import read_model_file
from fedjob_client.data.dataset import path_of
from fedjob_client.errors import DataError, SettingsError
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._storage.own_model import OwnModel
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import DataConfig
from fedjob_workloads._finetuning.policy import tuned_data_set
from fedjob_workloads._finetuning.programs.export import Request, export
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.xgboost_format import FileColumn, as_xgboost


def export_own_model(
    folder: AgentFolder, job: str, path: Path, *, is_alone: bool, as_folder: bool, force: bool
) -> OwnModel:
    """Write a file of safetensors, or a folder for transformers; raise `ClientError` or `OSError`."""
    has_agent = folder.enrolment_file.exists()
    received = received_by_agent(folder, job) if has_agent else received_by_member(folder.state_dir, job)
    _check_place(received, path, as_folder=as_folder, force=force)
    own, blocks = received.own_model(is_alone=is_alone)
    if as_folder:
        _write_folder(received, blocks, path.resolve(), folder.policy() if has_agent else None)
    else:
        write_durably(path, blocks)
    return own


def export_trees(folder: AgentFolder, job: str, path: Path, *, is_alone: bool, force: bool) -> tuple[str, ...]:
    """Write the trees of a job for XGBoost, and return the notes for its user; raise `ClientError` or `OSError`."""
    received = received_by_agent(folder, job)
    config, model = received.config, read_model_file(str(received.model_file), None)
    if is_alone or not (preparation := model.preparation) or not preparation.is_raw:
        lacking = "that this site has grown alone; omit --alone" if is_alone else "for XGBoost; omit --format"
        raise SettingsError(f"job {config.job_name} has no trees {lacking}")
    if path.suffix.lower() != ".json":
        raise SettingsError(f"{path}: the file is JSON, and XGBoost goes by the ending; name it {path.stem}.json")
    _check_place(received, path, as_folder=False, force=force)
    if (entry := folder.policy().data.get(config.data.name)) is None:
        raise SettingsError(
            f"the policy has no data {config.data.name}, whose file names the columns; offer them again"
        )
    data = local_data(DataConfig(name=TABLE, path=entry.path, parameters=entry.model_extra or {}))
    settings, wanted = table_settings(data), wanted_by(preparation)
    table = read_table(path_of(data), settings, replace(wanted, allows_idle_rules=True))
    columns = [
        FileColumn(
            key=key,
            name=each.name,
            spellings=dict(zip(each.levels, each.spellings, strict=True)),
            is_yes_or_no=each.is_worded,
        )
        for key, each in table.columns.items()
    ]
    spelt = {value_key(name): str(name) for name in config.data.parameters.get("classes") or ()}
    try:
        content, notes = as_xgboost(Forest.of(model.params), preparation, columns, spelt)
    except ValueError as error:
        raise DataError(f"{received.model_file}: {error}") from None
    write_durably(path, [memoryview(content)])
    rules = "the file lacks the rules of this site's policy for names, units and gaps; apply them to your table first"
    return (*notes, rules) if settings.recode or settings.missing_values else notes


def _check_place(received: Received, path: Path, *, as_folder: bool, force: bool) -> None:
    if as_folder:
        if not tuned_data_set(received.config):
            raise SettingsError(f"job {received.config.job_name} has no built-in pretrained model; omit --format")
        if path.exists():
            raise SettingsError(f"{path} exists; name a new folder")
    elif path.is_dir():
        raise SettingsError(f"{path} is a folder; name a file, or use --format pretrained and a new folder")
    elif path.suffix.lower() in (".pt", ".pth", ".npz"):
        raise SettingsError(f"{path}: the file has the format safetensors; name it {path.stem}.safetensors")
    elif path.exists() and path.samefile(received.model_file):
        raise SettingsError(f"{path} is the job's model; name another file")
    elif path.exists() and not force:
        raise SettingsError(f"{path} exists; use --force to replace it, or another file")


def _write_folder(received: Received, blocks: Iterable[memoryview], target: Path, policy: SitePolicy | None) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=f".{target.name[:100]}-", dir=target.parent) as scratch:
        fresh, file = Path(scratch, "new"), Path(scratch, "model.safetensors")
        write_durably(file, blocks)
        preparation = read_model_file(str(file), None).preparation
        spelt = {value_key(name): str(name) for name in received.config.data.parameters.get("classes") or ()}
        classes = tuple(spelt.get(key, key) for key in (preparation.classes if preparation else ()))
        fresh.mkdir(mode=0o700)
        export(Request(config=received.serving(file, policy), classes=classes), fresh)
        fresh.rename(target)
