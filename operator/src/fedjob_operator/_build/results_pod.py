"""Build the pod that tests ``spec.results`` or writes to it, before the templates are merged over it.

It has no token for the API server, so it gets the job in its environment. Of the job's credentials it gets only the one
that reads models and rounds. The kubelet, not the operator, reads the Secret for the store.
"""

from typing import Final

from fedjob_operator._api.results import JOB_VARIABLE, SOURCE_VARIABLE, TARGET_VARIABLE, WRITER_MODULE, located
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._api.volumes import recorded_spec
from fedjob_operator._build.access import AUTHORITY_KEY, READER_SECRET, secret_variable
from fedjob_operator._build.names import RESULTS_CONTAINER, TOKEN_KEY, secret_name
from fedjob_operator._build.pod_parts import pod_spec, program_container
from fedjob_operator._core.lifecycle.delivery import as_complete
from fedjob_protocol._privacy.credentials import SHOWN_VARIABLE, TLS_AUTHORITY_VARIABLE
from fedjob_protocol._runtime.long_variables import as_variables

RESULTS_FOLDER: Final = "/results"
"""Mount path of the claim."""
_REPORT_BYTES: Final = 1 << 30


def writer_variables(job: FederatedJob, source: str) -> dict[str, str]:
    """Return the task of the writer as environment variables; ``source`` is an aggregator's URL or a run's folder."""
    assert job.spec.results is not None
    folder = located(job, job.spec.results)
    described = as_complete(job).model_copy(update={"spec": recorded_spec(job.spec)})
    unneeded = {"metadata": {"annotations"}, "status": {"accepted_spec", "ended_pods"}}  # they may be large
    return {
        **as_variables(JOB_VARIABLE, described.model_dump_json(by_alias=True, exclude_none=True, exclude=unneeded)),
        TARGET_VARIABLE: folder.url or f"{RESULTS_FOLDER}/{folder.path}",
        SOURCE_VARIABLE: source,
    }


def results_pod_spec(job: FederatedJob, aggregator_url: str | None, settings: JobSettings) -> Document:
    """Return the spec of the pod. One that only tests the destination has no aggregator."""
    assert job.spec.results is not None
    container = program_container(
        name=RESULTS_CONTAINER,
        image=settings.results.image,
        port=0,
        resources=settings.aggregator.resources,
        environment=writer_variables(job, aggregator_url or ""),
    )
    container["command"] = ["python", "-m", WRITER_MODULE]
    container["ports"] = []
    del container["startupProbe"]
    if aggregator_url:  # this Secret is created with the first aggregator
        reader = secret_name(job, READER_SECRET)
        container["env"].append(secret_variable(SHOWN_VARIABLE, reader, TOKEN_KEY))
        container["env"].append(secret_variable(TLS_AUTHORITY_VARIABLE, reader, AUTHORITY_KEY))
    scratch_bytes = 3 * job.spec.model.max_bytes + _REPORT_BYTES  # the last and the best model, and one download
    volumes: list[Document] = [{"name": "tmp", "emptyDir": {"sizeLimit": str(scratch_bytes)}}]
    if claim := job.spec.results.claim_name:
        container["volumeMounts"].append({"name": "results", "mountPath": RESULTS_FOLDER})
        volumes.append({"name": "results", "persistentVolumeClaim": {"claimName": claim}})
    return pod_spec(container, volumes, settings)
