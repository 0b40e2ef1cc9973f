"""A job whose clients disagree about their classes or their base fails, wherever they run, and commits none of it."""

import json
from contextlib import ExitStack

import pytest

from fedjob_protocol._records.model_signature import hashed
from tests.support.outside import hand_started
from tests.support.runs import Folder, fedjob, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

pytestmark = pytest.mark.slow

TRAINER = """
import json, os
from pathlib import Path
import numpy as np
from fedjob_client.trainer import Update

class Told:
    num_examples = num_test_examples = 5

    def __init__(self, context):
        self.who = "evaluator" if context.role == "Evaluator" else str(context.index)
        self.learn("replaced" if Path(f"killed-{self.who}").exists() else "start")

    def learn(self, moment):
        plan = json.loads(Path(__file__).with_name("plan.json").read_text())
        vars(self).update(plan.get(f"{moment} {self.who}", plan.get(moment, {})))

    def init(self, seed):
        return {"w": np.zeros(1, np.float32)}

    def train(self, params, config):
        self.learn(f"train-{config.round}")
        if vars(self).get("dies") and not Path(f"killed-{self.who}").exists():
            Path(f"killed-{self.who}").touch()
            os._exit(137)
        return Update(delta={"w": np.ones(1, np.float32)}, num_examples=5)

    def evaluate(self, params, config):
        self.learn("evaluate")
        return {"loss": 1.0}
"""
ALL = {"class_to_idx": {"fern": 0, "moss": 1, "reed": 2}}
FEWER = {"class_to_idx": {"fern": 0, "moss": 1}}
SHIFTED = {"class_to_idx": {"moss": 0, "reed": 1}}
SITES = ("north", "south", "lake")
MASKED = {"privacy": {"secureAggregation": {}}}


def a_job(folder, plan, *, per_site=1, **spec):
    (folder / "told.py").write_text(TRAINER)
    (folder / "plan.json").write_text(json.dumps(plan))
    groups = [{"name": name, "replicas": per_site, "clientsPerPod": per_site, "trainer": "told:Told"} for name in SITES]
    defaults = {"rounds": 3, "model": {"name": "own"}, "clientGroups": groups, "evaluation": {"modes": []}}
    return write_manifest(folder, manifest("told", inputs=["plan.json"], **defaults | spec))


def failure(folder):
    """Return the message of a job that has failed for a disagreement, and the last round in its log."""
    run = Folder(folder / "run")
    (condition,) = [each for each in run.document()["status"]["conditions"] if each["type"] == "Failed"]
    assert condition["reason"] == "ClientsDisagree", condition
    return condition["message"], max((record.round for record in run.rounds()), default=0)


def failed(folder, plan, **settings):
    done = fedjob("run", a_job(folder, plan, **settings), "--dir", "run", cwd=folder)
    assert done.returncode == 1, done.stdout + done.stderr
    return failure(folder)


@pytest.mark.parametrize("settings", [{}, MASKED, {"clientPods": "PerRound"}], ids=["plain", "masked", "per round"])
def test_other_classes_in_a_training_keep_round_1_from_its_commit(tmp_path, settings):
    message, last = failed(tmp_path, {"train-1": ALL, "train-1 1": SHIFTED}, **settings)
    assert message.startswith("the classes are numbered differently at south and at north, lake: they have 2 and 3")
    assert "the data set images" in message
    assert last == 0


@pytest.mark.parametrize("settings", [{}, MASKED], ids=["plain", "masked"])
def test_the_second_client_of_a_host_is_compared_too(tmp_path, settings):
    plan = {"start": {"base_digest": "one"}, "start 3": {"base_digest": "another"}}
    message, last = failed(tmp_path, plan, per_site=2, **settings)
    assert message.startswith("the base model differs at south-3 and at north-0, north-1")
    assert last == 0


def test_the_evaluator_is_compared_too(tmp_path):
    message, last = failed(tmp_path, {"start": ALL, "start evaluator": SHIFTED}, evaluation={"modes": ["Evaluator"]})
    assert "at the evaluator and at north" in message
    assert last <= 1  # a job does not wait for its evaluator


@pytest.mark.parametrize("settings", [{}, MASKED], ids=["plain", "masked"])
def test_held_out_classes_are_compared_with_those_of_the_training(tmp_path, settings):
    plan = {"start": ALL, "evaluate 2": SHIFTED}
    message, _ = failed(tmp_path, plan, evaluation={"modes": ["Clients"]}, **settings)
    assert message.startswith("lake: ")


def test_a_replaced_process_is_compared_with_the_earlier_rounds(tmp_path):
    plan = {"start": {"base_digest": "one"}, "train-2 0": {"dies": True}, "replaced": {"base_digest": "another"}}
    groups = [{"name": "north", "replicas": 1, "trainer": "told:Told"}]
    message, last = failed(tmp_path, plan, clientGroups=groups)
    assert message.startswith("the base model differs at north and earlier at north")
    assert last == 1


@pytest.mark.parametrize("settings", [{}, MASKED], ids=["plain", "masked"])
def test_numberings_that_do_not_conflict_complete(tmp_path, settings):
    file = a_job(tmp_path, {"start": ALL, "start 0": FEWER}, evaluation={"modes": ["Clients"]}, **settings)
    done = fedjob("run", file, "--dir", "run", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    last = Folder(tmp_path / "run").rounds()[-1]
    assert [(each.client, each.classes.count) for each in last.meanings] == [(0, 2), (1, 3)]


def test_members_are_compared_without_a_name_or_its_hash(tmp_path):
    groups = [{"name": "outside", "external": {"minClients": 2}, "trainer": "told:Told"}]
    file = a_job(
        tmp_path,
        {"start 0": ALL, "train-2 1": SHIFTED},
        clientGroups=groups,
        data={"name": "digits"},
    )
    address = f"127.0.0.1:{free_port()}"
    with live_run(file, tmp_path / "run", "--listen", address) as run, ExitStack() as stack:
        stack.enter_context(
            hand_started(tmp_path, f"http://{address}", 2, "--trainer", "told:Told", PYTHONPATH=str(tmp_path))
        )
        assert run.finish() == 1, run.output
    message, last = failure(tmp_path)
    assert "the classes are numbered differently" in message
    assert last == 1
    kept = b"".join(path.read_bytes() for path in (tmp_path / "run").rglob("*") if path.is_file())
    assert b'"checks"' in kept
    assert not any(text.encode() in kept for name in ALL["class_to_idx"] for text in (f"'{name}'", hashed(name, 8)))
