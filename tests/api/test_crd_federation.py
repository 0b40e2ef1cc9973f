"""The API server's own checks of a Federation."""

import pytest

from fedjob_operator._api.federation_resource import Federation
from fedjob_operator._api.types import dump
from tests.support.cluster.access import MERGE, path
from tests.support.cluster.hubs import EXAMPLE, a_federation


@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ({"name": "h" * 41}, "metadata.name"),
        ({"url": None}, "spec.url"),
        ({"url": "heart.example.org"}, "spec.url"),
        ({"url": "https://me:secret@heart.example.org"}, "spec.url"),
        ({"url": "http://heart.example.org"}, "insecure: true"),
        ({"url": "https://example.org/heart"}, "has a path"),
        ({"members": ["north", "north"]}, "Duplicate"),
        ({"members": ["St. Mary"]}, "spec.members[0]"),
        ({"url": "http://hub", "insecure": True, "tlsSecretRef": {"name": "public"}}, "spec.tlsSecretRef"),
        ({"service": {"nodePort": 30443}}, "spec.service.nodePort"),
    ],
)
def test_a_mistake_is_refused_with_its_field(api_server, fields, named):
    answer = api_server.request("POST", path("federations", "default") + "?dryRun=All", a_federation(**fields))
    assert answer.status == 422
    assert named in answer.message


@pytest.mark.parametrize(
    "fields",
    [
        {"members": None, "url": "https://[2001:db8::1]:8443/"},
        {"url": "https://example.org/heart", "plain": True},
        {"url": "http://hub:9443", "insecure": True},
        {"tlsSecretRef": {"name": "public"}, "service": {"type": "LoadBalancer", "annotations": {"a/b": "c"}}},
    ],
)
def test_the_server_and_the_operator_have_the_same_defaults(api_server, fields):
    given = a_federation(**fields)
    stored = api_server.request("POST", path("federations", "default") + "?dryRun=All", given).ok()
    assert stored["spec"] == dump(Federation.from_document(given).spec)


def test_the_volume_cannot_be_exchanged(api_server, namespace):
    api_server.request("POST", path("federations", namespace), a_federation()).ok()
    heart, change = path("federations", namespace, "heart"), {"spec": {"storage": {"claimName": "empty"}}}
    answer = api_server.request("PATCH", heart, change, content_type=MERGE)
    api_server.request("DELETE", heart).ok()
    assert "spec.storage: Forbidden: cannot be changed" in answer.message


def test_a_storage_class_cannot_be_swapped_for_a_claim(api_server, namespace):
    api_server.request("POST", path("federations", namespace), a_federation(storage={"storageClassName": "a"})).ok()
    heart = path("federations", namespace, "heart")
    change = {"spec": {"storage": {"storageClassName": None, "claimName": "empty"}}}
    answer = api_server.request("PATCH", heart, change, content_type=MERGE)
    api_server.request("DELETE", heart).ok()
    assert "spec.storage: Forbidden: cannot be changed" in answer.message


@pytest.mark.parametrize("name", ["federation", "job", "site"])
def test_the_example_is_valid(api_server, name):
    done = api_server.kubectl("apply", "--dry-run=server", "--validate=strict", "-f", EXAMPLE / f"{name}.yaml")
    assert (done.returncode, done.stderr) == (0, "")
