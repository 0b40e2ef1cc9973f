"""The API server and pydantic agree on changing, removing and adding each field of the largest manifest."""

import copy
from itertools import count

import pytest
import yaml

from fedjob._manifest.reading import load_manifest
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from tests.api.test_crd_changes import accept
from tests.support.repository import ROOT
from tests.support.spec_changes import a_document, refusal

JOBS = "/apis/fedjob.dev/v1alpha1/namespaces/default/federatedjobs"
EVERYTHING = dump(load_manifest(ROOT / "tests/data/manifests/valid/everything.yaml"))["spec"]
OTHER_DATA = {
    "name": "npz",
    "path": "/a",
    "partition": {"scheme": "Dirichlet", "alpha": 0.5},
    "parameters": {"x": 1},
    "maxTrainSamples": 5,
    "maxTestSamples": 5,
}
OTHERS = {
    **EVERYTHING,
    "model": {**EVERYTHING["model"], "initFrom": {"claim": {"name": "models", "path": "a"}}, "exclude": ["a"]},
    "serve": {},
    "data": {"name": "mnist", "partition": {"scheme": "Shards", "shardsPerClient": 2}},
    "clientGroups": [
        {"name": "a", "replicas": 20, "data": OTHER_DATA},
        {"name": "b", "replicas": 20, "data": {"partition": {"scheme": "Shards", "shardsPerClient": 2}}},
    ],
    "aggregator": {"storage": {"claimName": "mine"}},
    "evaluation": {"modes": ["Clients"], "data": {"maxTrainSamples": 5}},
}
"""Fields that conflict with the largest manifest."""
NUMBERS = count(1)


def full(spec):
    """Return a spec with its defaults."""
    return dump(FederatedJob.from_document(a_document(spec)))["spec"]


def schema():
    crd = yaml.safe_load((ROOT / "crds/federatedjobs.fedjob.dev.yaml").read_text(encoding="utf-8"))
    return crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]


def field_paths(node, value, above=()):
    """Yield the path and schema of each field that has a value, without descending into free-form maps."""
    if "properties" in node:
        for name, field in node["properties"].items():
            if name in value:
                yield (*above, name), field
                yield from field_paths(field, value[name], (*above, name))
    for index, item in enumerate(value) if "properties" in node.get("items", {}) else ():
        yield from field_paths(node["items"], item, (*above, index))


SCHEMA = schema()


def parent(spec, path):
    for part in path[:-1]:
        spec = spec[part]
    return spec


def without(spec, path):
    changed = copy.deepcopy(spec)
    del parent(changed, path)[path[-1]]
    return changed


def with_another(spec, path, field):
    """Return the spec with a different value of the same type at a path."""
    changed = copy.deepcopy(spec)
    holder = parent(changed, path)
    holder[path[-1]] = another(holder[path[-1]], field)
    return changed


def another(value, field):
    if "enum" in field:
        return next(word for word in field["enum"] if word != value)
    match value:
        case bool():
            return not value
        case int():
            return value + 1 if value == field.get("minimum") else value - 1
        case float():
            return value / 2
        case str():
            return "49%" if value.endswith("%") else f"{value}x" if value[-1] != "i" else f"1{value}"
        case list():
            return value[:-1] if value else [{}]
        case _:
            return {**value, "more": 1}


def is_valid(spec):
    return not refusal(spec, spec)


def disagreements(server, old, candidates):
    """Return the changes to a job on which the API server and pydantic disagree."""
    name = f"every-field-{next(NUMBERS)}"
    server.request("POST", JOBS, a_document(old, name)).ok()
    made = accept(server, f"{JOBS}/{name}")
    for path, new in candidates:
        wanted = a_document(new, name)
        wanted["metadata"]["resourceVersion"] = made["metadata"]["resourceVersion"]
        answer = server.request("PUT", f"{JOBS}/{name}?dryRun=All&fieldValidation=Strict", wanted)
        assert answer.status in {200, 400, 422}, answer.message
        expected = refusal(old, new)
        if (answer.status == 200) == bool(expected):
            yield path, answer.message, expected


@pytest.fixture(
    params=[{**EVERYTHING, "suspend": True}, {**EVERYTHING, "suspend": False}, {**OTHERS, "suspend": False}],
    ids=["suspended", "running", "others"],
)
def whole(request):
    return full(request.param)


def test_changing_a_field(api_server, whole):
    fields = field_paths(SCHEMA, whole)
    changes = [(path, with_another(whole, path, field)) for path, field in fields if "properties" not in field]
    assert len(changes) > 50
    assert list(disagreements(api_server, whole, changes)) == []


def test_removing_a_field(api_server, whole):
    changes = [(path, without(whole, path)) for path, _ in field_paths(SCHEMA, whole)]
    assert list(disagreements(api_server, whole, changes)) == []


def test_adding_a_field(api_server, whole):
    smaller = [(path, without(whole, path)) for path, _ in field_paths(SCHEMA, whole)]
    valid = [(path, spec) for path, spec in smaller if is_valid(spec)]
    assert len(valid) > 40
    found = [difference for path, spec in valid for difference in disagreements(api_server, spec, [(path, whole)])]
    assert found == []
