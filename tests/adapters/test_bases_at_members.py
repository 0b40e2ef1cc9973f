"""The rules of a member that need the base itself."""

import json
import os
from unittest import mock

import pytest

from fedjob_client.errors import RefusedError
from fedjob_workloads._finetuning.trainers.bases import pin
from fedjob_workloads._tables.checks.rehearsal import rehearse
from tests.adapters.tiny_bases import write_base
from tests.unit.client.policy.example_member import BASE, DIGEST, ExampleMember, tuning
from tests.unit.client.policy.strict_member import ACCEPTED


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    return pin(str(write_base("gpt2", tmp_path_factory.mktemp("base"))))


@pytest.fixture
def member(tmp_path, base):
    lines = (json.dumps({"prompt": "a" * (2 + 20 * bool(at)), "answer": f"b{at}"}) for at in range(20))
    (tmp_path / "chats.jsonl").write_text("\n".join(lines))
    data = {"chats": {"name": "texts", "path": "chats.jsonl", "heldOut": 0}}
    with mock.patch.dict(os.environ):  # loading a job sets the client's identity there
        yield lambda **policy: ExampleMember(tmp_path, data=data, bases={BASE: base.base}, **policy)


def job(digest, **settings):
    return tuning("chats", model="language-model", settings={"digest": digest, **settings})


def examples_used(member, config):
    trainer = member.join(config).trainer
    rehearse(trainer)
    return trainer.prepared.num_examples


def test_a_job_cannot_choose_examples_by_their_length(member, base):
    assert examples_used(member(), job(base.digest)) == 20
    assert examples_used(member(statistics={"allowSmallGroups": True}), job(base.digest, maxLength=8)) == 1
    with pytest.raises(RefusedError, match=r"^statistics\.allowSmallGroups: .* raise model\.parameters\.maxLength"):
        examples_used(member(), job(base.digest, maxLength=8))


def test_the_folder_of_a_site_has_to_match_the_digest_of_the_job(member, base):
    assert member().answer(job(DIGEST)).startswith(f"hidden: base {base.base}: its files have the digest")


def test_the_limit_of_the_policy_holds_for_the_weights_that_are_sent(member, base):
    small = member(limits={"maxModelBytes": 4 * base.num_weights - 1})
    assert "limits.maxModelBytes" in small.answer(job(base.digest))
    assert small.answer(job(base.digest, lora={})) == ACCEPTED
