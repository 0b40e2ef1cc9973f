"""Answer the command line's questions about a fine-tuning job, before it starts.

`DRAFT` takes every ``fedjob init`` with ``--base``, for images or texts on this machine or in a federation. The base is
a folder, or a name on the model hub. For any manifest, `DRAFT` also checks that the clients will find the base, and
estimates their memory from its size.
"""

import os
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from typing_extensions import override

from fedjob._manifest.request import CatalogueSource, FederationDraft
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_workloads._tables.drafting.request import Draft, ExamplesRequest, OfferedExamplesRequest, TablesRequest
from fedjob_workloads._tables.drafting.workload import TableDraft

AMPLE_BYTES: Final = 4 * 10**9
AMPLE_BASE_COPIES: Final = 10
"""A client surely fits into `AMPLE_BYTES` plus so many times the size of the base's files."""


class FineTuningDrafting(TableDraft):
    """Drafts and checks the manifests of jobs that fine-tune a base."""

    @override
    def from_files(self, request: TablesRequest | ExamplesRequest) -> Draft | None:
        if not isinstance(request, ExamplesRequest):
            return None
        from fedjob_workloads._finetuning.drafting import files  # noqa: PLC0415 - every draft loads this file

        return files.draft_fine_tuning(request)

    @override
    def from_catalogue(
        self, request: TablesRequest | OfferedExamplesRequest, source: CatalogueSource
    ) -> FederationDraft | None:
        if not isinstance(request, OfferedExamplesRequest):
            return None
        from fedjob_workloads._finetuning.drafting import catalogue  # noqa: PLC0415 - every draft loads this file

        return catalogue.draft_fine_tuning(request, source)

    @override
    def missing_here(self, job: FederatedJob, folder: Path) -> list[Problem]:
        spec = job.spec
        runs_only_elsewhere = all(group.external for group in spec.client_groups)
        if _has_custom_trainer(spec) or runs_only_elsewhere:
            return []
        problems = []
        base = _base_of(spec)
        is_path = base.startswith((".", "/"))
        if is_path and not (folder / base).is_dir():
            problems.append(Problem("spec.model.parameters.base", f"there is no folder {folder / base}"))
        if find_spec("transformers") is None:
            remedy = "install fedjob with the extra `pretrained`"
            problems.append(Problem("spec.model.name", f"{spec.model.name} needs transformers; {remedy}"))
        return problems

    @override
    def submission_warnings(self, job: FederatedJob, folder: Path) -> list[str]:
        if _has_custom_trainer(job.spec):
            return []
        base = _base_of(job.spec)
        is_folder = base.startswith((".", "~", "/")) or (folder / base).is_dir()
        # Another site's machine, a custom image or a pod template's volume may have the folder.
        all_may_have_it = all(group.external or group.image or group.template for group in job.spec.client_groups)
        if not is_folder or all_may_have_it:
            return []
        remedy = "put it on a volume or into the clients' image, or name a base on the hub"
        return [f"the base {base} is a folder, which is not sent to the cluster; {remedy}"]

    @override
    def ample_memory(self, spec: FederatedJobSpec, folder: Path) -> int | None:
        base_bytes = _base_bytes(_base_of(spec), folder)
        if not base_bytes:
            return None
        return AMPLE_BYTES + AMPLE_BASE_COPIES * base_bytes


def _has_custom_trainer(spec: FederatedJobSpec) -> bool:
    return any(group.trainer for group in spec.client_groups)


def _base_of(spec: FederatedJobSpec) -> str:
    return str(spec.model.parameters.get("base"))


def _base_bytes(base: str, folder: Path) -> int:
    """Return the size of a base's weights, below ``folder`` or in the hub's cache; 0 if they are not there yet."""
    with suppress(OSError, RuntimeError):
        cached = _hub_cache() / f"models--{base.replace('/', '--')}"
        copies = [folder / base, *cached.glob("snapshots/*")]
        return max(_weight_bytes(copy) for copy in copies)
    return 0


def _weight_bytes(folder: Path) -> int:
    return sum(file.stat().st_size for file in folder.glob("*.safetensors"))


def _hub_cache() -> Path:
    caches = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    hugging_face = Path(os.environ.get("HF_HOME") or caches / "huggingface")
    return Path(os.environ.get("HF_HUB_CACHE") or hugging_face / "hub")


DRAFT: Final = FineTuningDrafting()
