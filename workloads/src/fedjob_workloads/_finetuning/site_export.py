"""Write a site's own fine-tuned model as a folder for transformers, for `fedjob-client export --format pretrained`.

Its *own* model is the job's final one with the layers that stayed at the site, or the one that it has trained alone.
The checkpoint may lack the frozen weights of the pretrained model, which are loaded from where the site's policy says.
The agent's folder has the policy and the results of jobs.
"""

import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import ClassVar, Final

from fedjob_agent._models.received import Received, received_by_site
from fedjob_agent._models.workload import ModelWriter, WorkloadSiteExport
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.model_files import read_model_file
from fedjob_client.errors import SettingsError
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._storage.durable import write_durably
from fedjob_workloads._finetuning.programs.export import ExportRequest, export


def _write_pretrained(folder: AgentFolder, job: str, path: Path, *, is_alone: bool, force: bool) -> list[str]:  # noqa: ARG001
    """Write a new folder. Even ``force`` replaces none, since it may have other files."""
    received = received_by_site(folder, job)
    config = received.config
    is_pretrained = bool(model_traits(config.model.name).data_set)
    if config.trainer or not is_pretrained:
        raise SettingsError(f"job {config.job_name} has no built-in pretrained model; omit --format")
    if path.exists():
        raise SettingsError(f"{path} exists; name a new folder")
    identity, checkpoint_blocks = received.own_model(is_alone=is_alone)
    has_agent = folder.enrolment_file.exists()
    policy = folder.policy() if has_agent else None  # otherwise the job was stored with the policy already applied
    _write_folder(received, checkpoint_blocks, path.resolve(), policy)
    return [f"The {identity.title} is in {path}."]


def _write_folder(
    received: Received, checkpoint_blocks: Iterable[memoryview], target: Path, policy: SitePolicy | None
) -> None:
    """Fill a folder beside the target and then rename it, so that a failure leaves nothing."""
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=f".{target.name[:100]}-", dir=target.parent) as scratch:
        checkpoint = Path(scratch, "model.safetensors")
        write_durably(checkpoint, checkpoint_blocks)
        preparation = read_model_file(str(checkpoint), digest=None).preparation
        normalised_classes = preparation.classes if preparation else ()
        spellings = received.class_names
        classes = tuple(str(spellings.get(name, name)) for name in normalised_classes)
        fresh = Path(scratch, "new")
        fresh.mkdir(mode=0o700)
        export(ExportRequest(config=received.serving(checkpoint, policy), classes=classes), fresh)
        fresh.rename(target)


class FineTuningSiteExport(WorkloadSiteExport):
    """Adds the format ``pretrained``."""

    formats: ClassVar[Mapping[str, ModelWriter]] = {"pretrained": _write_pretrained}


SITE_EXPORT: Final = FineTuningSiteExport()
