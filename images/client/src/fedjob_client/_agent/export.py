"""Write a site's own model from its folder. Nothing is sent, and no code of the job runs."""

import tempfile
from collections.abc import Iterable
from pathlib import Path

from fedjob_client._agent.folder import AgentFolder
from fedjob_client._agent.received import Received, received_by_agent, received_by_member
from fedjob_client.checks._export import Request, export
from fedjob_client.errors import SettingsError
from fedjob_client.local.model_files import read_model_file
from fedjob_client.site._bases import tuned_data_set
from fedjob_client.site.policy import Site
from fedjob_protocol._durable import write_durably
from fedjob_protocol._own_model import OwnModel
from fedjob_protocol.tables._keys import value_key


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


def _write_folder(received: Received, blocks: Iterable[memoryview], target: Path, policy: Site | None) -> None:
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
