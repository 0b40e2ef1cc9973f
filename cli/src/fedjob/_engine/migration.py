"""Continue a run of a release up to 0.5: name the encodings of its tables, and let it repeat an open masked round.

The round is repeated if this release asks for other sums in it, since a seal allows only the same inputs again. A seal
protects sites from the server, so it can be lifted if the run's folder has every party's key and input anyway. A run
with other sites is held, as a job on a cluster is.
"""

from fedjob._errors import ResultError
from fedjob._local.folder import RunFolder
from fedjob._results.former_encodings import job_with_encodings
from fedjob_operator._adapters.local import JobFile
from fedjob_operator._adapters.run_folder import leader_folder
from fedjob_operator._api.resolve import algorithm_name, built_in_parameter, is_secure
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import has_external
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._storage.job_folder import FORMAT, MANIFEST_FILE, FolderManifest, parse_manifest
from fedjob_protocol._tables.fit import NEWTON
from fedjob_protocol.declaration import STUDY


def check_movable(folder: RunFolder, job: FederatedJob) -> None:
    """Raise `ResultError` if other sites have sealed a sum that this release cannot repeat."""
    stored = job.status.secure_sum
    if stored and (stored.seal or stored.others) and has_external(job) and _changed_round(folder, job) == stored.round:
        problem = "an earlier release has sealed a masked sum with other sites, for which this one has other inputs"
        remedy = "finish the run with that release at all sites, or start it anew, which gives the same results"
        raise ResultError(f"{folder.path} cannot be resumed, and was not changed: {problem}; {remedy}")


def migrate(folder: RunFolder) -> None:
    """Store the encodings, and make the run's own parties compute the inputs of such a round anew."""
    stored = folder.load()
    job = job_with_encodings(stored)
    if job != stored:
        job = JobFile(folder.job_file).create(job)
    if has_external(job) or _changed_round(folder, job) is None:
        return
    for name in ("seals", "update"):
        for file in folder.path.glob(f"clients/*/party-*/{name}"):
            file.unlink()
    status = job.status.model_copy(update={"secure_sum": None})
    JobFile(folder.job_file).create(job.model_copy(update={"status": status}))


def _changed_round(folder: RunFolder, job: FederatedJob) -> int | None:
    """Return the open round if it is an earlier release's survey or census, or a step of its Poisson model."""
    spec = job.spec
    has_ended = job.status.phase is Phase.COMPLETE or job.status.reason == Reason.SEAL_BROKEN
    if job.status.accepted_by or has_ended or not is_secure(spec):
        return None
    file = folder.path / leader_folder(job) / MANIFEST_FILE
    manifest = parse_manifest(file) if file.exists() else FolderManifest()
    if manifest.format == FORMAT:  # this release has worked in the folder
        return None
    number = manifest.committed.round + 1 if manifest.committed else 0
    if algorithm_name(spec) == STUDY:
        models = [spec.strategy.parameters, *built_in_parameter(spec.strategy, "models", ())]
        census = 1 if len(models) == 1 else 2  # a plan begins with a roll call
        is_changed = number <= census or any(model_traits(model.get("model")).is_count for model in models)
    else:
        is_changed = number == 0 or (algorithm_name(spec) == NEWTON and model_traits(spec.model.name).is_count)
    return number if is_changed else None
