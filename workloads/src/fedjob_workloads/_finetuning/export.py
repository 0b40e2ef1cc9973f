"""Write a fine-tuned model as a folder for its own library. The client program does that, since it needs PyTorch."""

import json
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from fedjob._errors import ProgramError, UsageError, file_errors
from fedjob._local.processes import BASE_SECONDS, run_module
from fedjob._observer import observer, option
from fedjob._results.models import manifest_folder
from fedjob_operator._api.examples import pretrained_settings
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import server_config
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol.config import Device

PRETRAINED: Final = "pretrained"
CARD: Final = "fedjob.json"
"""The model's card in the folder. Its ``files`` lists the folder's content."""


def write_pretrained(
    job: FederatedJob,
    model: bytes,
    digest: str,
    card: Mapping[str, Any],
    folder: Path,
    *,
    force: bool,
    is_own: bool = False,
) -> None:
    """Write the folder beside its place, and then rename it. ``is_own``: the model has a client's personal layers.

    Raises:
        FedjobError: If the job has fine-tuned no base, the base is not available, or the folder has other files.
    """
    _check_model(job, is_own=is_own)
    target = folder.resolve()
    with file_errors(folder):
        _check_folder(folder, force=force)
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=f".{target.name[:100]}-", dir=target.parent) as scratch:
            fresh, earlier, checkpoint = (Path(scratch, name) for name in ("new", "old", "model.safetensors"))
            checkpoint.write_bytes(model)
            fresh.mkdir()
            _export(job, checkpoint, digest, fresh, card.get("classes", []))
            text = json.dumps({**card, "files": sorted(_entries(fresh))}, indent=1)
            (fresh / CARD).write_text(f"{text}\n", encoding="utf-8")
            for file in filter(Path.is_file, fresh.rglob("*")):  # safetensors lets only the owner read
                shutil.copymode(fresh / CARD, file)
            _check_folder(folder, force=force)  # minutes may have passed
            _swap(fresh, target, earlier)
    if window := card.get("window"):
        observer().notify(
            "warning: transformers does not apply this model's window; read pictures with more than 8 bits with "
            f"fedjob_client.data.picture_files.read_picture(path, window={window})"
        )


def _check_model(job: FederatedJob, *, is_own: bool) -> None:
    model, others = job.spec.model, f"use {option('--format')} safetensors, npz or pt"
    if trainer := next((group.trainer for group in job.spec.client_groups if group.trainer), None):
        raise UsageError(f"only the trainer {trainer} knows the base and the processor of this model; {others}")
    if pretrained_settings(job) is None:
        raise UsageError(f"the model {model.name} is not fine-tuned from a pretrained base; {others}")
    if model.exclude and not is_own:
        found = f"{shortened([*model.exclude], 5)} stayed at the sites, so the model is not whole"
        raise UsageError(f"{found}; name one with {option('--client')}, or {others}")


def _check_folder(folder: Path, *, force: bool) -> None:
    if not folder.exists():
        return
    if not folder.is_dir():
        raise UsageError(f"{folder} is a file; name a new folder")
    if folder.samefile(Path()):
        raise UsageError(f"{folder} is the current folder, which cannot be replaced; name a new one, such as tuned/")
    found = _entries(folder)
    if foreign := sorted(found - _pulled_entries(folder)):
        raise UsageError(f"{folder} has files that fedjob has not written: {shortened(foreign, 3)}; name a new folder")
    if found and not force:
        raise UsageError(f"{folder} has a model; use {option('--force', 'True')} to replace it, or another folder")


def _entries(folder: Path) -> set[str]:
    return {path.relative_to(folder).as_posix() for path in folder.rglob("*")}


def _pulled_entries(folder: Path) -> set[str]:
    try:
        return {CARD, *json.loads((folder / CARD).read_bytes())["files"]}
    except (FileNotFoundError, ValueError, TypeError, KeyError):
        return set()


def _export(job: FederatedJob, checkpoint: Path, digest: str, folder: Path, classes: Sequence[str]) -> None:
    config = server_config(job, digest=digest, model_file=str(checkpoint)).model_copy(update={"device": Device.CPU})
    done = run_module(
        "fedjob_workloads._finetuning.programs.export",
        str(folder),
        folder=manifest_folder(job),
        task="writing the model",
        text=json.dumps({"config": dump(config), "classes": classes}),
        seconds=BASE_SECONDS,
    )
    if done.returncode:
        raise ProgramError(done.stderr)


def _swap(fresh: Path, target: Path, earlier: Path) -> None:
    if target.exists():
        target.rename(earlier)
    try:
        fresh.rename(target)
    except BaseException:
        if earlier.exists():
            earlier.rename(target)
        raise
