"""The audit log names a step by its purpose, and a round by the traits of the job's algorithm."""

import json

import pytest

from fedjob_agent._member.answers import described, undelivered
from fedjob_client._policy.outgoing import round_task
from fedjob_protocol._messages.registration import MemberAnswer, MemberRequest
from fedjob_protocol._steps.api import StepView
from tests.unit.client.builders import a_config

BASE = {"round": 3, "digest": "sha256:" + "0" * 64}


@pytest.mark.parametrize(
    ("purpose", "value", "task", "told"),
    [
        ("Evaluation", {"base": BASE, "sums": {"rows": "9p0"}}, "evaluate", {"base": BASE, "sums": "..."}),
        ("Survey", {"rows": 9}, "survey", {"summary": "..."}),
    ],
)
def test_an_answer_and_its_substitute_have_the_task_of_their_statistic(purpose, value, task, told):
    step = {"purpose": purpose, "round": 3}
    request = MemberRequest(id="1", method="POST", path="/v1/steps?wait=25", body=json.dumps(step))
    answer = MemberAnswer(boot_id="b", status=200, body=json.dumps(step | {"answers": {4: {"value": value}}}))
    line = described(request, answer, a_config(), {})
    assert (line.task, line.round, line.sent_bytes, line.told) == (task, 3, len(answer.body), told)
    short = undelivered(answer, "too large")
    line = described(request, short, a_config(), {})
    assert (line.task, line.error) == (task, "TransferFailed: too large")
    assert StepView.model_validate_json(short.body).answers[4].reason == "TransferFailed"


@pytest.mark.parametrize("purpose", ["Survey", "Comparison", "Evaluation"])
def test_a_party_that_fails_has_sent_nothing_without_masks(purpose):
    step = {"purpose": purpose, "round": 0}
    request = MemberRequest(id="1", method="POST", path="/v1/steps", body=json.dumps(step))
    view = StepView(**step, state="Failed", answers={0: {"reason": "RefusedBySite", "message": "too few rows"}})
    answer = MemberAnswer(boot_id="b", status=200, body=view.model_dump_json(by_alias=True))
    line = described(request, answer, a_config(privacy={"secureAggregation": {}}), {})
    assert (line.refused, line.sent_bytes, line.privacy) == ("too few rows", 0, None)


def test_rounds_are_named_by_what_they_compute():
    jobs = [
        {},
        {"algorithm": {"name": "Scaffold"}},
        {"newton": True},
        {"algorithm": {"name": "Own", "traits": {"trains": False}}},
    ]
    assert [round_task(a_config(**job)) for job in jobs] == ["train", "train", "newton", "analyse"]
