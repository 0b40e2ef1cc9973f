"""Sample specs for rule tests: a minimal spec with overrides."""

from typing import Any

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from tests.support.weighting import weighted

SMALLEST: dict[str, Any] = {
    "rounds": 3,
    "model": {"name": "mlp"},
    "data": {"name": "digits", "partition": {"scheme": "IID"}},
    "clientGroups": [{"name": "clients", "replicas": 5}],
}


def document(**fields: Any) -> dict[str, Any]:
    """Build a job from the minimal spec with overrides; None removes a field."""
    spec = {name: value for name, value in {**SMALLEST, **fields}.items() if value is not None}
    return {
        "apiVersion": "fedjob.dev/v1alpha1",
        "kind": "FederatedJob",
        "metadata": {"name": "job"},
        "spec": weighted(spec),
    }


def job(**fields: Any) -> FederatedJob:
    return FederatedJob.from_document(document(**fields))


def spec(**fields: Any) -> FederatedJobSpec:
    return job(**fields).spec
