"""The folder that ``spec.results`` gives a job, and what the operator tells the program that writes to it.

That program, the *writer*, is ``fedjob._delivery``. It runs in a pod of the job, with the credentials of the job's
owner. The operator neither has those nor calls the destination.
"""

from typing import Final

from fedjob_operator._api.spec import FederatedJobSpec, Results
from fedjob_operator._api.status_models import ResultsStatus
from fedjob_operator._api.types import ResultsState
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._privacy.secure_api import digest_of

WRITER_MODULE: Final = "fedjob._delivery"
JOB_VARIABLE: Final = "FEDJOB_RESULTS_JOB"
"""Environment variable with the job as JSON. After the training, it has the status of a complete job."""
TARGET_VARIABLE: Final = "FEDJOB_RESULTS_TARGET"
"""Environment variable with the URL or the path of the job's folder."""
SOURCE_VARIABLE: Final = "FEDJOB_RESULTS_SOURCE"
"""Environment variable with the URL of the aggregator, or the folder of a local run."""


def destination_of(spec: FederatedJobSpec, *, on_cluster: bool) -> Results | None:
    """Return ``spec.results`` if it applies: a local run has no claims, and a reader of a volume has no new results."""
    if spec.results is None or spec.aggregator.storage.read_only:
        return None
    return spec.results if on_cluster or spec.results.url else None


def located(job: FederatedJob, destination: Results) -> ResultsStatus:
    """Return the first status of a destination. The folder has the job's unique id, so no other job writes to it."""
    folder = f"{job.metadata.name}-{job.metadata.uid}"
    if job.status.extended_after is not None:  # the first folder may be complete, and is never changed then
        folder += f"-after-{job.status.extended_after}"
    parents = [part for part in (destination.path or "").split("/") if part not in ("", ".")]
    return ResultsStatus(
        state=ResultsState.CHECKING,
        url=f"{destination.url.removesuffix('/')}/{folder}" if destination.url else None,
        claim_name=destination.claim_name,
        path="/".join([*parents, folder]) if destination.claim_name else None,
        spec_digest=digest_of("results", destination),
    )


def folder_text(results: ResultsStatus) -> str:
    """Name the job's folder in a message."""
    return results.url or f"{results.path} on claim {results.claim_name}"


def receipt(results: ResultsStatus) -> str:
    """Return the termination message of a writer that has done its task. Exit code 0 alone would prove nothing."""
    return f"{results.state} {results.spec_digest}"
