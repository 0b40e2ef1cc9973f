"""The resource's typed models: parsing, validation and serialization."""

import json
from datetime import UTC, datetime, timedelta, timezone

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import BaseModel, ValidationError

from fedjob_operator._api.status_models import Metric
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import (
    dump,
)
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._field_descriptions import field_descriptions
from tests.unit.operator.api_samples import document, job

NOON = datetime(2026, 1, 31, 12, 0, 0, tzinfo=UTC)


def refused(**fields):
    """Return the location of the first error that a spec with these fields has."""
    with pytest.raises(ValidationError) as caught:
        job(**fields)
    return caught.value.errors()[0]["loc"][1:]


def all_models(model, seen=None):
    """Collect every model that can be nested in this one."""
    seen = {} if seen is None else seen
    seen[model.__name__] = model
    for field in model.model_fields.values():
        for kind in kinds_in(field.annotation):
            if issubclass(kind, BaseModel) and kind.__name__ not in seen:
                all_models(kind, seen)
    return seen


def kinds_in(annotation):
    if isinstance(annotation, type) and not hasattr(annotation, "__args__"):
        return [annotation]
    return [kind for item in getattr(annotation, "__args__", ()) for kind in kinds_in(item)]


MODELS = all_models(FederatedJob)


@pytest.mark.parametrize("name", ["", "A", "1a", "-a", "a-", "a.b", "a_b", "a" * 41, "a\n", "ä"])
def test_other_names_are_refused(name):
    assert refused(clientGroups=[{"name": name, "replicas": 1}])[:3] == ("clientGroups", 0, "name")


def test_unknown_metadata_is_ignored():
    sample = document()
    sample["metadata"] |= {"managedFields": [{}], "selfLink": "x", "uid": "u", "resourceVersion": "7", "generation": 2}
    metadata = FederatedJob.from_document(sample).metadata
    assert (metadata.uid, metadata.resource_version, metadata.generation) == ("u", "7", 2)


def test_a_newer_status_can_be_read():
    sample = document()
    sample["status"] = {"term": 3, "invented": {"later": 1}, "rounds": {"committed": 2, "total": 3, "skipped": 1}}
    status = FederatedJob.from_document(sample).status
    assert (status.term, status.rounds.committed) == (3, 2)


@pytest.mark.parametrize(
    "value", ["2026-01-31T12:00:00Z", "2026-01-31T13:00:00+01:00", NOON.astimezone(timezone(timedelta(hours=5)))]
)
def test_times_are_in_utc(value):
    time = CurrentRound.model_validate({"number": 1, "deadline": value}).deadline
    assert time == NOON
    assert time.tzinfo is UTC
    assert dump(CurrentRound(number=1, deadline=time))["deadline"] == "2026-01-31T12:00:00Z"


@pytest.mark.parametrize("value", ["2026-01-31T12:00:00", "noon", 1769860800, "1769860800", True])
def test_an_invalid_time_is_rejected(value):
    with pytest.raises(ValidationError):
        CurrentRound.model_validate({"number": 1, "deadline": value})


@pytest.mark.parametrize("value", [float("nan"), float("inf"), "0.5"])
def test_a_metric_is_a_finite_number(value):
    with pytest.raises(ValidationError):
        Metric(name="loss", value=value)


specs = st.fixed_dictionaries(
    {"rounds": st.integers(1, 1_000_000), "seed": st.integers(0, 2**53 - 1)},
    optional={
        "training": st.fixed_dictionaries(
            {},
            optional={
                "epochs": st.integers(1, 1000),
                "learningRate": st.floats(1e-9, 1e6),
                "parameters": st.dictionaries(st.text(max_size=3), st.none() | st.integers() | st.text(max_size=3)),
            },
        ),
        "roundPolicy": st.fixed_dictionaries(
            {"overSelect": st.integers(0, 9) | st.integers(1, 100).map("{}%".format)},
            optional={"minReports": st.integers(1, 9), "onQuorumLoss": st.sampled_from(["Wait", "Fail"])},
        ),
        "suspend": st.booleans(),
        "stop": st.fixed_dictionaries({"target": st.floats(-1e9, 1e9)}),
    },
)


@given(specs)
def test_a_spec_round_trips(fields):
    sample = job(**fields)
    assert FederatedJob.from_document(json.loads(json.dumps(dump(sample)))) == sample


@pytest.mark.costly
@pytest.mark.parametrize("model", MODELS.values(), ids=MODELS)
def test_every_field_is_described_and_bounded_for_a_crd(model):
    """A structural schema has no references to types, and the API server refuses rules on unbounded lists."""
    schema = model.model_json_schema()
    for name, field in schema["properties"].items():
        where = f"{model.__name__}.{name}"
        assert field.get("description") or "$ref" in field, where  # the referenced model has one
        choices = [choice for choice in field.get("anyOf", [field]) if choice.get("type") != "null"]
        if "x-kubernetes-int-or-string" in json.dumps(field):
            assert '"maxLength"' in json.dumps(field), where
            assert '"pattern"' in json.dumps(field) or model.__name__ == "DeclaredColumn", where  # it takes any text
            continue
        assert len(choices) == 1, f"{where} is a union"
        assert_bounded(choices[0], where)


@pytest.mark.costly
@pytest.mark.parametrize("model", MODELS.values(), ids=MODELS)
def test_every_default_reaches_the_schema(model):
    """The API server fills defaults in from the schema: without one there, a job would mean two things."""
    schema = model.model_json_schema()["properties"]
    for name, field in model.model_fields.items():
        if not field.is_required() and field.get_default(call_default_factory=True, validated_data={}) is not None:
            assert "default" in schema[field.alias or name], f"{model.__name__}.{name}"


def assert_bounded(choice, where):
    match choice.get("type"):
        case "array":
            assert "maxItems" in choice, where
            assert_bounded(choice["items"], where)
        case "string":
            assert {"maxLength", "enum", "const", "format"} & set(choice), where
        case "integer":
            assert {"minimum", "maximum"} <= set(choice), where


def test_optional_fields_document_their_default():
    """The reference must explain the effect of omitting a field."""
    undocumented = [
        f"{model.__name__}.{name}"
        for model in MODELS.values()
        if model.model_config.get("extra") == "forbid" and model is not FederatedJob
        for name, field in model.model_fields.items()
        if not field.is_required()
        and not any(code in field_descriptions(model)[name] for code in ("Default", "default", "equired"))
    ]
    assert undocumented == ["InitFrom.federated_job", "InitFrom.claim", "InitFrom.file"]  # one of them
