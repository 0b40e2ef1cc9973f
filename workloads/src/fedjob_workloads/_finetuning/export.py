"""Write a fine-tuned model as a folder for transformers, for `fedjob model pull --format pretrained`.

A checkpoint may lack the frozen weights of the base. It always lacks the processor. A child process adds them, since
that needs PyTorch. A script's model is written from its description, or else by the script. This module checks the
request, adds the model card, and replaces an earlier folder whole or not at all. It never replaces a file that it has
not written.
"""

import json
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, Final

from typing_extensions import override

from fedjob._errors import ProgramError, ResultError, UsageError, file_errors
from fedjob._local.processes import BASE_SECONDS, run_module
from fedjob._observer import observer, option
from fedjob._results.models import code_folder, manifest_folder
from fedjob._results.workload import FolderFormat, ModelFormat, SuggestedFolder, WorkloadExport
from fedjob_operator._api.examples import job_traits
from fedjob_operator._api.resolve import scripts_of
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config, server_config
from fedjob_operator._core.state.roles import PodRole
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._numerics.tensors import Block
from fedjob_protocol.config import Device
from fedjob_workloads._finetuning.described_export import export_described
from fedjob_workloads._finetuning.rules import pretrained_settings

PRETRAINED: Final = "pretrained"
CARD: Final = "fedjob.json"
"""The model's card in the folder. Its ``files`` lists the folder's content."""
_NOT_DESCRIBED: Final = (
    "the job does not have a whole model of transformers or an adapter of PEFT, with its configuration; "
    "use the format pt, load that file into your model, and call save_pretrained"
)


def write_pretrained(  # noqa: PLR0913 - named options
    job: FederatedJob,
    model: Block,
    digest: str,
    card: Mapping[str, Any],
    folder: Path,
    *,
    force: bool,
    is_own: bool = False,
    description: ModelDescription | None = None,
    base: str | None = None,
) -> None:
    """Fill a temporary folder beside the target, and then rename it.

    ``is_own`` means that the checkpoint is one client's, and so includes the layers that stayed at that client.

    Raises:
        FedjobError: If the job has fine-tuned no base, the base is not available, or the folder has other files.
    """
    _check_model(job, is_own=is_own)
    if base and not scripts_of(job.spec):
        raise UsageError(f"{option('--base')} is for the model of a script; this job's manifest names its base")
    target = folder.resolve()
    with file_errors(folder):
        _check_folder(folder, force=force)
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=f".{target.name[:100]}-", dir=target.parent) as scratch:
            checkpoint = Path(scratch, "model.safetensors")
            fresh = Path(scratch, "new")
            fresh.mkdir()
            if not scripts_of(job.spec):
                checkpoint.write_bytes(model)
                _export(job, checkpoint, digest, fresh, card.get("classes", []))
            elif lack := _export_without_script(job, model, None if is_own else description, fresh, base):
                checkpoint.write_bytes(model)
                _export_by_script(job, checkpoint, digest, fresh, lack)
            _add_card(fresh, card)
            _check_folder(folder, force=force)  # minutes may have passed
            _swap(fresh, target, earlier=Path(scratch, "old"))
    if window := card.get("window"):  # the stored values that become black and white, as for CT images
        observer().notify(
            "warning: transformers does not apply this model's window; read images with more than 8 bits with "
            f"fedjob_client.data.picture_files.read_picture(path, window={window})"
        )


class FineTuningExport(WorkloadExport):
    """Adds the format ``pretrained``, and suggests it for fine-tuned models."""

    formats: ClassVar[Mapping[str, ModelFormat]] = {PRETRAINED: FolderFormat(card=CARD, write=write_pretrained)}

    @override
    def suggested_folder(self, job: FederatedJob) -> SuggestedFolder | None:
        has_custom_trainer = job_traits(job).data_set is None
        if has_custom_trainer:
            return None
        return SuggestedFolder(PRETRAINED, "tuned")


def _check_model(job: FederatedJob, *, is_own: bool) -> None:
    model = job.spec.model
    remedy = f"use {option('--format')} safetensors, npz or pt"
    trainers = [group.trainer for group in job.spec.client_groups if group.trainer]
    has_script = bool(scripts_of(job.spec))
    if trainers and not has_script:
        raise UsageError(f"only the trainer {trainers[0]} knows the base and the processor of this model; {remedy}")
    if not has_script and pretrained_settings(job) is None:
        raise UsageError(f"the model {model.name} is not fine-tuned from a pretrained base; {remedy}")
    if model.exclude and not is_own:
        problem = f"{shortened([*model.exclude], 5)} stayed at the sites, so the model is not whole"
        raise UsageError(f"{problem}; name one with {option('--client')}, or {remedy}")


def _check_folder(folder: Path, *, force: bool) -> None:
    if not folder.exists():
        return
    if not folder.is_dir():
        raise UsageError(f"{folder} is a file; name a new folder")
    if folder.samefile(Path()):
        raise UsageError(f"{folder} is the current folder, which cannot be replaced; name a new one, such as tuned/")
    entries = _entries(folder)
    if foreign := sorted(entries - _pulled_entries(folder)):
        raise UsageError(f"{folder} has files that fedjob has not written: {shortened(foreign, 3)}; name a new folder")
    if entries and not force:
        raise UsageError(f"{folder} has a model; use {option('--force', 'True')} to replace it, or another folder")


def _add_card(folder: Path, card: Mapping[str, Any]) -> None:
    text = json.dumps({**card, "files": sorted(_entries(folder))}, indent=1)
    (folder / CARD).write_text(f"{text}\n", encoding="utf-8")
    for path in folder.rglob("*"):
        if path.is_file():  # safetensors lets only the owner read, while the card has the user's usual mode
            shutil.copymode(folder / CARD, path)


def _entries(folder: Path) -> set[str]:
    return {path.relative_to(folder).as_posix() for path in folder.rglob("*")}


def _pulled_entries(folder: Path) -> set[str]:
    """Return the paths that an earlier pull has written, according to its card."""
    try:
        return {CARD, *json.loads((folder / CARD).read_bytes())["files"]}
    except (FileNotFoundError, ValueError, TypeError, KeyError):
        return set()


def _export(job: FederatedJob, checkpoint: Path, digest: str, folder: Path, classes: Sequence[str]) -> None:
    config = server_config(job, digest=digest, model_file=str(checkpoint)).model_copy(update={"device": Device.CPU})
    process = run_module(
        "fedjob_workloads._finetuning.programs.export",
        str(folder),
        folder=manifest_folder(job),
        task="writing the model",
        text=json.dumps({"config": dump(config), "classes": classes}),
        seconds=BASE_SECONDS,
    )
    if process.returncode:
        raise ProgramError(process.stderr)


def _export_without_script(
    job: FederatedJob, model: Block, description: ModelDescription | None, folder: Path, base: str | None
) -> str | None:
    """Write the folder from round 0's description. If the script has to be tried instead, return why."""
    try:
        if description is None or description.pretrained is None:
            raise ResultError(_NOT_DESCRIBED)  # noqa: TRY301 - one of several causes
        export_described(model, description, folder, base, manifest_folder(job))
    except ResultError as error:
        if base or all(group.external for group in job.spec.client_groups):
            raise
        return str(error)
    return None


def _export_by_script(job: FederatedJob, checkpoint: Path, digest: str, folder: Path, lack: str) -> None:
    """Start the script as the job's first client that has it, in one process. ``lack`` is the reason for that."""
    home = manifest_folder(job).resolve()
    code = str(code_folder(job))
    groups = {job.spec.client_groups[position].name for position in scripts_of(job.spec)}
    index = next(entry.first for entry in job.status.layout if entry.group in groups)
    config = client_config(
        job, role=PodRole.CLIENT, index=index, trainer_path=code, model_file=str(checkpoint), model_digest=digest
    )
    processes = 1 if config.torchrun_processes else None  # such a script needs a process group
    alone = {"device": Device.AUTO, "torchrun_processes": processes, "nodes": None, "startup_seconds": None}
    config = config.model_copy(update=alone)
    process = run_module(
        "fedjob_client._checks.script_export",
        str(folder),
        folder=home,
        task="letting the script write the model",
        text=json.dumps(dump(config)),
        seconds=BASE_SECONDS,
    )
    if process.returncode:
        remedy = (
            f"This format has run {config.trainer} up to its loop, which needs the script and its data, because {lack}."
        )
        raise ProgramError(process.stderr, remedy=remedy)


def _swap(fresh: Path, target: Path, earlier: Path) -> None:
    """Put a folder in place. An existing one is moved to ``earlier``, and back if that fails."""
    if target.exists():
        target.rename(earlier)
    try:
        fresh.rename(target)
    except BaseException:
        if earlier.exists():
            earlier.rename(target)
        raise


EXPORT: Final = FineTuningExport()
