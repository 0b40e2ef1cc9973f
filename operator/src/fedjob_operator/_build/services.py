"""Build the two Services of a job: one for its aggregators, and one for the model servers of ``spec.serve``."""

from fedjob_operator._api.status_models import Serving
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.names import (
    SERVER_ROLE,
    owned,
    selecting_labels,
    service_name,
)
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.routes import AGGREGATOR_PORT, CLIENT_PORT


def aggregator_service(job: FederatedJob) -> Document:
    """Return the headless Service of all aggregators, for users and dashboards."""
    extra = {"clusterIP": "None", "ipFamilyPolicy": "PreferDualStack"}
    return _service(job, service_name(job), PodRole.AGGREGATOR, AGGREGATOR_PORT, extra)


def server_service(job: FederatedJob, serving: Serving) -> Document:
    """Return the Service in front of the job's model servers.

    It has only the cluster's primary IP family: they run the user's image, whose program may not listen on IPv6.
    """
    return _service(job, serving.service, SERVER_ROLE, CLIENT_PORT, extra={})


def _service(job: FederatedJob, name: str, role: str, port: int, extra: Document) -> Document:
    ports = [{"name": "http", "port": port, "targetPort": "http", "appProtocol": "https"}]
    spec = {"selector": selecting_labels(job.metadata.uid, role), "ports": ports, **extra}
    return owned(job, "v1", "Service", name, spec=spec)
