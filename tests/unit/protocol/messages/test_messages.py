"""Messages: camelCase on the wire, strict for requests, lenient for responses."""

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import ValidationError

from fedjob_protocol import aggregator_api, config
from fedjob_protocol._messages.client_api import ClientInfo, Destination, ModelOrigin, TrainingConfig
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._steps.api import StepTask, StepView
from fedjob_protocol.aggregator_api import (
    EvaluationReport,
    FailedClient,
    FailureReport,
    RoundSpec,
)
from fedjob_protocol.config import ClientConfig, Termination
from fedjob_protocol.wire import Answer, Message
from tests.support.builders import chain_digest, contribution, failure, info, record, seen

BASE = {"round": 2, "digest": chain_digest(2)}
SPEC = {
    "jobUid": "uid",
    "term": 1,
    "attempt": 1,
    "base": BASE,
    "participants": [{"client": 0, "name": "a"}, {"client": 1, "name": "b"}],
    "clientsPerRound": 2,
    "minReports": 1,
    "deadlineSeconds": 60,
}
GOAL = {
    "term": 1,
    "attempt": 1,
    "bootId": "b",
    "uploadUrl": "http://a/v1/rounds/3/updates/0",
    "failureUrl": "http://a/v1/rounds/3/failures/0",
    "deadlineSeconds": 60,
}


def models():
    found = {**vars(aggregator_api), **vars(config)}
    return [item for item in found.values() if isinstance(item, type) and issubclass(item, Message)]


@pytest.mark.parametrize("model", models(), ids=lambda model: model.__name__)
def test_names_are_camel_case_and_every_field_of_a_request_is_checked(model):
    for name, field in model.model_fields.items():
        alias = field.alias or name
        assert "_" not in alias
        assert alias[0].islower()
    assert model.model_config["extra"] == ("ignore" if issubclass(model, Answer) else "forbid")
    assert model.model_config["frozen"]


@pytest.mark.parametrize(
    "message",
    [
        RoundSpec.model_validate(SPEC),
        record(3, 0, 1, failed=[failure(2)], metrics={"accuracy": 0.1 + 0.2}, best=True),
        seen().round(3, RoundState.EVALUATED, reported=[0, 1]).view,
        seen().aggregator(committed=2).state,
        info(3),
        contribution(1),
        StepTask(
            job_uid="uid",
            round=3,
            clients=(0,),
            origin=ModelOrigin(**BASE, model_url="http://a/v1/models/2"),
            config=TrainingConfig(seed=2**63 - 1, learning_rate=0.1),
            seeds={0: 1},
            destination=Destination.model_validate(GOAL),
        ),
        EvaluationReport(job_uid="uid", term=1, digest=chain_digest(3), metrics={"loss": 1e-300}),
        Termination(reason="Crashed", message="exit code 1"),
    ],
    ids=lambda message: type(message).__name__,
)
def test_messages_round_trip(message):
    assert type(message).model_validate_json(message.model_dump_json(by_alias=True)) == message


def spec_with(**changes):
    document = {**SPEC, **changes}
    return {name: value for name, value in document.items() if value is not ...}


@pytest.mark.parametrize(
    ("changes", "where"),
    [
        ({"deadline": 60}, "deadline"),
        ({"jobUid": ...}, "jobUid"),
        ({"term": 0}, "term"),
        ({"base": {"round": 2, "digest": "sha256:short"}}, "base.digest"),
        ({"participants": [{"client": -1, "name": "a"}]}, "participants.0.client"),
        ({"maxWeight": 2**53 + 1}, "maxWeight"),
        ({"minReports": 3}, ""),
        ({"clientsPerRound": 3}, ""),
        ({"participants": [{"client": 0, "name": "a"}, {"client": 0, "name": "b"}]}, ""),
    ],
)
def test_a_contradictory_request_is_rejected_with_the_location(changes, where):
    with pytest.raises(ValidationError) as refused:
        RoundSpec.model_validate(spec_with(**changes))
    assert ".".join(str(part) for part in refused.value.errors()[0]["loc"]) == where


@pytest.mark.parametrize("value", ["NaN", "Infinity", "-Infinity"])
def test_invalid_numbers_are_rejected(value):
    document = json.dumps({"jobUid": "uid", "term": 1, "digest": chain_digest(1), "metrics": {"loss": 0}})
    with pytest.raises(ValidationError):
        EvaluationReport.model_validate_json(document.replace('"loss": 0', f'"loss": {value}'))
    with pytest.raises(ValidationError):
        StepView.model_validate_json(
            f'{{"round": 1, "state": "Training", "term": 1, "attempt": 1, "metrics": {{"a": {value}}}}}'
        )


@pytest.mark.parametrize("url", ["ftp://a/x", "//a/x", "javascript:alert(1)", "http:/a", "", "http://" + "x" * 3000])
def test_only_http_urls_are_accepted(url):
    with pytest.raises(ValidationError):
        Destination.model_validate({**GOAL, "uploadUrl": url})


def test_request_text_fields_have_length_limits():
    with pytest.raises(ValidationError):
        FailureReport(job_uid="u", term=1, attempt=1, boot_id="b", reason="x", message="m" * 1025)
    with pytest.raises(ValidationError):
        EvaluationReport(job_uid="u", term=1, digest=chain_digest(1), metrics={f"m{index}": 0.0 for index in range(65)})


def test_a_peers_text_cannot_control_a_terminal():
    hostile = "\x1b]0;title\x07\x1b[2J patient\n\x9b31m\u202egnp.exe"
    harmless = " ]0;title  [2J patient  31m gnp.exe"
    given = {"job_uid": "a", "term": 1, "attempt": 1, "boot_id": "b", "reason": "TrainerError"}
    report = FailureReport(**given, message=hostile, traceback=hostile)
    assert report.message == harmless
    assert report.traceback == harmless.replace("patient ", "patient\n")
    assert FailedClient(client=1, reason=hostile, message=hostile).reason == harmless
    assert EvaluationReport(job_uid="a", term=1, digest="sha256:" + "0" * 64, metrics={hostile: 1.0}).metrics == {
        harmless: 1.0
    }


@pytest.mark.costly
@given(
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.floats() | st.text(),
        lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from([*SPEC, "x"]), inner, max_size=4),
        max_leaves=8,
    )
)
def test_any_document_is_read_or_refused(document):
    """Any input from a peer yields either a message or a ValidationError."""
    for model in (RoundSpec, ClientInfo, StepView, ClientConfig):
        with suppress(ValidationError):
            assert isinstance(model.model_validate(document), model)
