"""Write the model of an ended job from a site's folder, for `fedjob-client export`.

This module writes the model as safetensors. Other formats belong to a workload. Nothing is sent, and no code of the job
runs.
"""

from pathlib import Path

from fedjob_agent._models.received import Received, received_by_site
from fedjob_agent._models.workload import ModelWriter, site_formats
from fedjob_agent._state.folder import AgentFolder
from fedjob_client.errors import SettingsError
from fedjob_protocol._storage.durable import write_durably


def export_model(folder: AgentFolder, job: str, path: Path, *, kind: str, is_alone: bool, force: bool) -> list[str]:
    """Write a model in the format ``kind``, and return the lines to print; raise `ClientError` or `OSError`."""
    writers: dict[str, ModelWriter] = {"safetensors": _write_safetensors, **site_formats()}
    if kind not in writers:
        raise SettingsError(f"there is no format {kind!r}; use {' or '.join(writers)}")
    return writers[kind](folder, job, path, is_alone=is_alone, force=force)


def _write_safetensors(folder: AgentFolder, job: str, path: Path, *, is_alone: bool, force: bool) -> list[str]:
    received = received_by_site(folder, job)  # the job's final model, as the site has stored it
    check_target_file(received, path, force=force)
    identity, content = received.own_model(is_alone=is_alone)
    write_durably(path, content)
    return [f"The {identity.title} is in {path}."]


def check_target_file(received: Received, path: Path, *, force: bool) -> None:
    """Raise `SettingsError` if a model must not be written to a path."""
    if path.is_dir():
        raise SettingsError(f"{path} is a folder; name a file, or use --format pretrained and a new folder")
    if path.suffix.lower() in (".pt", ".pth", ".npz"):
        raise SettingsError(f"{path}: the file has the format safetensors; name it {path.stem}.safetensors")
    if path.exists() and path.samefile(received.model_file):
        raise SettingsError(f"{path} is the job's model; name another file")
    if path.exists() and not force:
        raise SettingsError(f"{path} exists; use --force to replace it, or another file")
