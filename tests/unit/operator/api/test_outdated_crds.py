"""Which CRDs the operator takes for outdated."""

import pytest
import yaml

from fedjob_operator._api.outdated_crds import crd_problem
from tests.support.repository import ROOT


@pytest.fixture
def schemas():
    """The schemas of today's CRDs, under the names that an API server gives them."""
    crds = [yaml.load(file.read_bytes(), yaml.CSafeLoader)["spec"] for file in (ROOT / "crds").glob("*.yaml")]
    return {
        f"dev.fedjob.v1alpha1.{crd['names']['kind']}": crd["versions"][0]["schema"]["openAPIV3Schema"] for crd in crds
    }


def problem(schemas):
    return crd_problem({"components": {"schemas": schemas}})


def test_current_newer_open_and_absent_crds_are_accepted(schemas):
    assert problem(schemas) is None
    parts = schemas["dev.fedjob.v1alpha1.FederatedJob"]["properties"]
    parts["spec"]["properties"]["newer"] = {"type": "string"}
    parts["status"] = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    del schemas["dev.fedjob.v1alpha1.Federation"]
    assert problem(schemas) is None


@pytest.mark.parametrize(
    ("kind", "path"),
    [
        ("FederatedJob", "spec.privacy"),
        ("FederatedJob", "spec.privacy.differential.maxEpsilon"),
        ("FederatedJob", "spec.clientGroups[].external.federation"),
        ("FederatedJob", "status.images.protocol"),
        ("Federation", "spec.tlsSecretRef"),
    ],
)
def test_a_missing_field_is_named(schemas, kind, path):
    *sections, name = path.split(".")
    schema = schemas[f"dev.fedjob.v1alpha1.{kind}"]
    for section in sections:
        schema = schema["properties"][section.removesuffix("[]")]
        schema = schema.get("items", schema)
    del schema["properties"][name]
    assert problem(schemas).startswith(f"the CRD of {kind} is older")
    assert problem(schemas).endswith(f"would drop {path}")
