"""Write a job to the folder of a local run, as a new run or as the continuation of one.

This does an API server's work: it gives a new job its uid, and refuses changes of fixed fields on ``--resume``. A
job's packing is the ``clientsPerPod`` of its groups: how many clients share a process.
"""

from contextlib import suppress
from pathlib import Path
from uuid import uuid4

from fedjob._engine.migration import check_movable, migrate
from fedjob._engine.packing import is_sealed, packed_like, packing_of, with_packing
from fedjob._errors import ManifestError
from fedjob._local.code import CODE_FOLDER_ANNOTATION, MODULES_FOLDER
from fedjob._local.folder import MANIFEST_FOLDER_ANNOTATION, RunFolder
from fedjob._local.resumable import check_resumable
from fedjob._observer import observer
from fedjob._results.former_encodings import job_with_encodings, spec_with_encodings
from fedjob._results.models import manifest_folder
from fedjob_operator._adapters.local import JobFile
from fedjob_operator._adapters.run_folder import leader_folder
from fedjob_operator._api.accepted_spec import spec_record
from fedjob_operator._api.migration import as_begun
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus, has_ended
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.acceptance import edited_layout_problems
from fedjob_operator._core.lifecycle.reopening import (
    asks_for_training,
    edit_obstacle,
    edit_problems,
    obstacle,
    reopened,
    starts_over,
    with_immediate_edits,
)
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.context import LOCAL, Context
from fedjob_operator._core.state.observed import Observed
from fedjob_operator._report.privacy import CERTIFICATE_ANNOTATION
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._storage.job_folder import MANIFEST_FILE, FolderError, parse_manifest


def with_certificate(job: FederatedJob, *, has_one: bool) -> FederatedJob:
    """Return a job that records whether its address has a certificate."""
    return job.with_annotation(CERTIFICATE_ANNOTATION, "true" if has_one else None)


def note_lost_certificate(wanted: FederatedJob, folder: RunFolder) -> None:
    """Record it if a run that began with a certificate goes on without one."""
    job = folder.load()
    had_one = CERTIFICATE_ANNOTATION in job.metadata.annotations
    has_one = CERTIFICATE_ANNOTATION in wanted.metadata.annotations
    if had_one and not has_one and not is_finished(job.status):
        JobFile(folder.job_file).create(with_certificate(job, has_one=False))


def created(wanted: FederatedJob, folder: RunFolder, home: Path, code: Path | None = None) -> FederatedJob:
    """Write a new job to its folder.

    Args:
        wanted: The job.
        folder: The folder.
        home: Start of relative data paths.
        code: Start of imports, if it is another folder.

    Raises:
        OSError: If it cannot be written.
    """
    annotations = {**wanted.metadata.annotations, MANIFEST_FOLDER_ANNOTATION: str(home)}
    annotations.pop(CODE_FOLDER_ANNOTATION, None)
    if code not in (None, home):
        annotations[CODE_FOLDER_ANNOTATION] = str(code)
    metadata = wanted.metadata.model_copy(
        update={"uid": str(uuid4()), "creation_timestamp": utc_now(), "annotations": annotations}
    )
    fresh = wanted.model_copy(update={"metadata": metadata, "status": FederatedJobStatus()})
    return JobFile(folder.job_file).create(fresh)


def with_begun_values(wanted: FederatedJob, folder: RunFolder) -> FederatedJob:
    """Return the manifest of a resumed run with the defaults and the guessed encodings of the release that began it."""
    stored = folder.load()
    if stored.status.accepted_by:
        return wanted
    spec = as_begun(wanted.spec, stored.spec)
    return wanted.model_copy(update={"spec": spec_with_encodings(spec, manifest_folder(stored))})


def check_resumed(wanted: FederatedJob, folder: RunFolder) -> None:
    """Check that an existing run can continue with the manifest.

    Raises:
        ManifestError: If the manifest changes what has to stay the same.
        FedjobError: If the folder cannot be read.
    """
    job = job_with_encodings(folder.load())
    status = job.status
    is_repacked = _changes_packing(wanted, job)
    # The packing may change, since each client's state has its own folder. So it is left out of the comparison.
    wanted = packed_like(wanted, job)
    problems = edit_problems(_as_in_folder(job, folder), wanted.spec)
    is_corrected = starts_over(_as_in_folder(job, folder), wanted.spec)
    if not problems and status.layout and not is_corrected:
        problems = edited_layout_problems(job, wanted.spec)
    # A sum of secure aggregation is sealed once its parties are fixed, and each process is one party.
    if is_repacked and is_sealed(job) and status.phase is not Phase.COMPLETE:
        problems.append(Problem("spec.clientGroups", "clientsPerPod must stay: a sealed masked sum needs its parties"))
    if wanted.metadata.name != job.metadata.name:
        problems.append(Problem("metadata.name", f"the folder has a run of {job.metadata.name}"))
    # A notebook's class is in a module that is named after its digest, so an edit looks like another trainer.
    has_notebook_classes = (folder.path / MODULES_FOLDER).exists()
    if has_notebook_classes:
        edited = f"its code or a global has changed; use another folder, or {observer().continuation(folder.path)}"
        both_have_own_algorithm = all(module_of(item.spec.strategy.name) for item in (job, wanted))
        fields = (".trainer", ".strategy.name") if both_have_own_algorithm else (".trainer",)
        problems = [Problem(item.path, edited) if item.path.endswith(fields) else item for item in problems]
    if problems:
        raise ManifestError(problems)
    if status.phase is not Phase.FAILED or not edit_obstacle(job, wanted.spec):
        check_resumable(folder.path, job)
        check_movable(folder, job)


def _as_in_folder(job: FederatedJob, folder: RunFolder) -> FederatedJob:
    """Return a job whose status has round 1 if the run has ended between its commit and its evaluation."""
    file = folder.path / leader_folder(job) / MANIFEST_FILE
    if job.status.rounds.committed > 0 or not file.exists():
        return job
    with suppress(FolderError, OSError):  # `check_resumable` reports a damaged folder
        checkpoint = parse_manifest(file).committed
        if checkpoint and checkpoint.round == 1:
            rounds = job.status.rounds.model_copy(update={"committed": 1})
            return job.model_copy(update={"status": job.status.model_copy(update={"rounds": rounds})})
    return job


def _changes_packing(wanted: FederatedJob, job: FederatedJob) -> bool:
    """Return whether the manifest states another ``clientsPerPod`` than the stored job runs with."""
    stored = packing_of(job.spec)
    return any(stated != (stored.get(name) or 1) for name, stated in packing_of(wanted.spec).items() if stated)


def resumed(wanted: FederatedJob, folder: RunFolder, *, retries: bool = True) -> FederatedJob:
    """Return the job of an existing run, with the changes of the manifest.

    A run that has ended is reopened if it can go on: a complete one after a change, a failed one if ``retries``.
    """
    migrate(folder)
    job = folder.load()
    has_failed = job.status.phase is Phase.FAILED
    is_asked = retries if has_failed else asks_for_training(job.spec, wanted.spec)
    if has_ended(job.status) and is_asked and not edit_obstacle(job, wanted.spec):
        edited = job.model_copy(update={"spec": wanted.spec})
        status = reopened(Context(job=edited, seen=Observed(), now=utc_now(), platform=LOCAL))
        JobFile(folder.job_file).create(job.model_copy(update={"status": status}))
        if not starts_over(job, packed_like(wanted, job).spec):
            observer().notify(f"note: the run goes on after round {max(status.rounds.committed, 0)}")
    elif has_failed and retries:
        observer().notify(f"note: the run cannot go on: {obstacle(job.status, wanted.spec)}; this was its result")
    note_lost_certificate(wanted, folder)
    job = folder.load()
    spec = wanted.spec
    if has_ended(job.status):  # its report describes the spec that ran
        spec = job.spec if is_finished(job.status) else job.spec.model_copy(update={"results": spec.results})
        if packed_like(wanted, job).spec != spec:
            cause = obstacle(job.status, wanted.spec) or "the training has ended"
            observer().notify(f"note: the changes of the settings have no effect: {cause}")
    return job if spec == job.edited_spec else JobFile(folder.job_file).create(_edited(job, spec))


def _edited(job: FederatedJob, spec: FederatedJobSpec) -> FederatedJob:
    """Return a job with another spec. The status has the former one for as long as an edit is pending."""
    if spec.rounds != job.spec.rounds:
        observer().notify(f"note: spec.rounds: changed from {job.spec.rounds} to {spec.rounds}")
    if packing_of(spec) != packing_of(job.spec):  # `overdue` and `replaced` refer to the former processes
        clients = job.status.clients.model_copy(update={"overdue": (), "replaced": ()})
        job = job.model_copy(update={"status": job.status.model_copy(update={"clients": clients})})
    metadata = job.metadata.model_copy(update={"generation": job.metadata.generation + 1})
    repacked = job.model_copy(update={"spec": with_packing(job.spec, packing_of(spec))})
    in_effect = with_immediate_edits(repacked, spec) if job.status.layout else spec
    if in_effect != spec and starts_over(repacked, spec):
        observer().notify("note: the run has no trained round, so it starts over with the corrected settings")
    status = job.status.model_copy(update={"accepted_spec": None if in_effect == spec else spec_record(in_effect)})
    return job.model_copy(update={"spec": spec, "metadata": metadata}).with_status(status)
