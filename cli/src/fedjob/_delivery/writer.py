"""Write the results of a job into its folder, or test that folder before the job starts.

Each file appears whole or not at all. The *index* comes last and has the digests of the others, so it marks a complete
set. The files depend only on the job and its rounds: after a kill, the next writer repeats the same bytes.
"""

import json
import logging
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from fedjob._api.model import Model
from fedjob._api.report import Report
from fedjob._delivery.sources import source_in
from fedjob._delivery.target import read_if_visible, store
from fedjob._errors import EXIT_FAILED, FedjobError, StorageError, file_errors
from fedjob._results.report import read_report
from fedjob._results.source import ResultSource
from fedjob_operator._api.resolve import yields_model
from fedjob_operator._api.results import JOB_VARIABLE, TARGET_VARIABLE, folder_text, receipt
from fedjob_operator._api.types import ResultsState, as_object
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.result import resulting_model
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._numerics.tensors import sha256_of
from fedjob_protocol._runtime.long_variables import long_variable
from fedjob_protocol._runtime.process import leave_termination, log_to_stderr

log = logging.getLogger(__name__)

START_FILE: Final = "started.json"
INDEX_FILE: Final = "results.json"


def run(environment: Mapping[str, str]) -> int:
    """Do the task in the environment, and leave its outcome as the termination message; return the exit code."""
    log_to_stderr()
    try:
        job = FederatedJob.from_document(json.loads(long_variable(environment, JOB_VARIABLE)))
    except ValueError:
        log.exception("cannot parse %s", JOB_VARIABLE)
        message = "the image cannot read this job; set the chart's jobs.results.image to the operator's version"
        leave_termination(environment, Reason.PROTOCOL_MISMATCH, message)
        return EXIT_FAILED
    results = job.status.results
    assert results is not None
    folder = environment[TARGET_VARIABLE]
    try:
        if results.state is ResultsState.CHECKING:
            check(job, folder)
        else:
            deliver(source_in(environment, job), folder)
    except FedjobError as error:
        place = f" ({folder_text(results)})" if results.claim_name else ""
        leave_termination(environment, Reason.CANNOT_WRITE_RESULTS, error.message + place)
        return EXIT_FAILED
    leave_termination(environment, Reason.WRITTEN, receipt(results), level=logging.DEBUG)
    return 0


def check(job: FederatedJob, folder: str) -> None:
    """Store one small file, which stays, so that no permission to delete is needed."""
    with file_errors(Path(tempfile.gettempdir())), tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        file = _saved_json(Path(scratch, START_FILE), _identity(job))
        store(file, folder)
        # A writer that follows a killed one has to replace files. A model's parts may need further permissions.
        store(file, folder, in_parts=yields_model(job.spec))


def deliver(source: ResultSource, folder: str) -> None:
    """Store all results of a complete job, and then their index."""
    job = source.load()
    model = resulting_model(job)
    assert model is not None
    identity = {**_identity(job), "round": model.round, "digest": model.digest}
    _refuse_other_results(folder, identity)
    with file_errors(Path(tempfile.gettempdir())), tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        _save_results(source, Path(scratch))
        entries = {}
        for file in sorted(Path(scratch).iterdir()):
            store(file, folder)
            entries[file.name] = {"bytes": file.stat().st_size, "digest": sha256_of(file)}
        store(_saved_json(Path(scratch, INDEX_FILE), {**identity, "files": entries}), folder)


def _save_results(source: ResultSource, scratch: Path) -> None:
    job = source.load()
    report = Report(read_report(source))
    for kind in ("html", "json", "csv"):
        report.save(scratch / f"report.{kind}")
    if not yields_model(job.spec):
        return
    Model(source, None).save(scratch / "model.safetensors")


def _refuse_other_results(folder: str, identity: Mapping[str, Any]) -> None:
    """Raise `StorageError` if the folder has another index. Copies of a local run share its unique id, for example."""
    content = read_if_visible(f"{folder}/{INDEX_FILE}")
    if content is None:
        return
    try:
        index = as_object(json.loads(content))
    except ValueError:
        index = {}
    if any(index.get(name) != value for name, value in identity.items()):
        raise StorageError(f"{folder}/{INDEX_FILE} lists other results; move that folder away, or change spec.results")


def _identity(job: FederatedJob) -> dict[str, Any]:
    return {"job": job.metadata.name, "uid": job.metadata.uid}


def _saved_json(file: Path, document: Mapping[str, Any]) -> Path:
    file.write_text(json.dumps(document, indent=1) + "\n", encoding="utf-8")
    return file
