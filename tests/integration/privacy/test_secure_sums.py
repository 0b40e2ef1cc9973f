"""Real runs with secure sums give the results of plain ones, and their servers see no single client's."""

import base64
import json
import re
import sys
from contextlib import ExitStack

import numpy as np
import pytest

from fedjob_protocol._numerics.sums import to_fixed
from fedjob_protocol._privacy.masks import wide_bytes
from tests.integration.steering import running_first
from tests.support.cohorts import COLUMNS, cohorts, study, write_table
from tests.support.outside import hand_started
from tests.support.packings import completed, packed_job
from tests.support.runs import Folder, fedjob, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

slow = pytest.mark.slow
SECURE = {"secureAggregation": {}}
MARKED = """
import numpy as np
from fedjob_client.trainer import Update

class Marked:
    num_test_examples = 1

    def __init__(self, context):
        self.index, self.size = context.index, context.model.parameters["size"]
        self.num_examples = {3: 10**5, 4: 0}.get(self.index, 10 + self.index)

    def init(self, seed):
        return {"w": np.zeros(self.size, np.float32), "b": np.zeros(2)}

    def train(self, params, config):
        config.on_epoch(1, {"marker": 0.918273})
        values = np.random.default_rng([self.index, config.round]).normal(size=self.size).astype(np.float32)
        delta = {"w": values / np.float32(1 + self.index), "b": np.ones(2)}
        return Update(delta=delta, num_examples=self.num_examples, metrics={"marker": 0.918273})

    def evaluate(self, params, config):
        return {"score": 0.564738 if self.index == 0 else 1.0}
"""
"""Client 3 claims many examples, and 4 has none."""
RECORDER = """
import os, pathlib, prometheus_client
from fedjob_protocol._http.application import Application

registries, create, serve = [], prometheus_client.CollectorRegistry.__init__, Application.__call__

def created(self, *arguments, **named):
    create(self, *arguments, **named)
    registries.append(self)

def keep(data):
    with pathlib.Path(__file__).with_name(f"traffic-{os.getpid()}").open("ab") as file:
        file.write(data)

async def served(self, scope, receive, send):
    async def received():
        keep((message := await receive()).get("body", b""))
        return message

    async def sent(message):
        keep(message.get("body", b""))
        await send(message)

    keep(b" ".join(value for _, value in scope.get("headers", ())))
    await serve(self, scope, received, sent)
    keep(b"".join(map(prometheus_client.generate_latest, registries)))

prometheus_client.CollectorRegistry.__init__, Application.__call__ = created, served
"""
"""Records each program's requests and answers, and its page for Prometheus after each."""


def marked_job(folder, clients, per_pod, size, **spec):
    (folder / "marked.py").write_text(MARKED, encoding="utf-8")
    model = {"name": "own", "parameters": {"size": size}}
    return packed_job(folder, clients, per_pod, "marked:Marked", model=model, data=None, **spec)


def assert_same(secure, plain):
    assert secure.digests() == plain.digests()
    for ours, theirs in zip(secure.rounds(), plain.rounds(), strict=True):
        assert (ours.attempt, ours.evaluation_problem) == (1, None)
        assert ours.metrics == pytest.approx(theirs.metrics)
        assert (bool(ours.seal), len(ours.client_evaluations)) == (ours.round > 0, 0)
        assert list(ours.judgements) == [each for each in theirs.judgements if each.verdict != "Clipped"]


def exposed(folder, **spec):
    """Run a job; return its digests, and the secrets of client 0 that are in any message, page or server's file."""
    folder.mkdir()
    file = marked_job(folder, 3, 1, 16, rounds=1, evaluation={"modes": ["Clients"]}, **spec)
    done = fedjob("run", file, "--dir", "run", cwd=folder, **running_first(folder, RECORDER))
    assert done.returncode == 0, done.stdout + done.stderr
    stored = [folder / "run/job.json", folder / "run/logs/aggregator.log", *(folder / "run/aggregator").rglob("*")]
    seen = b"".join(path.read_bytes() for path in (*folder.glob("traffic-*"), *stored) if path.is_file())
    seen += b"".join(map(base64.b64decode, re.findall(rb'"masked":"([^"]+)"', seen))) + done.stdout.encode()
    assert all(part in seen for part in (b'"trainings":', b"# HELP fedjob_client_", b"# HELP fedjob_aggregator_"))
    update = np.random.default_rng([0, 1]).normal(size=16).astype("<f4")
    integers = np.rint(update.astype(float) * 2**30).astype("<i8")
    forms = {
        "update": [value.tobytes() for value in (*update.reshape(-1, 2), *integers, *(10 * integers))],
        "training": [b"marker", b"0.918273"],
        "evaluation": [b"0.564738", wide_bytes([to_fixed(0.564738)]), str(to_fixed(0.564738)).encode()],
    }
    return Folder(folder / "run"), {name for name, patterns in forms.items() if any(each in seen for each in patterns)}


def test_only_a_plain_run_exposes_a_client(tmp_path):
    (plain, in_plain), (secure, in_secure) = exposed(tmp_path / "plain"), exposed(tmp_path / "secure", privacy=SECURE)
    assert (in_plain, in_secure) == ({"update", "training", "evaluation"}, set())
    assert_same(secure, plain)


@slow
def test_hosts_with_clipping_a_weight_limit_and_standbys(tmp_path):
    strategy = {"name": "FedAdam", "maxWeightRatio": 2, "parameters": {"clipNorm": 100}}
    spec = {"strategy": strategy, "evaluation": {"modes": ["Clients"]}, "roundPolicy": {"clientsPerRound": 8}}
    plain = completed(marked_job(tmp_path, 9, 9, 150_000, **spec), "plain")
    assert {item.verdict for record in plain.rounds() for item in record.judgements} == {"Clipped", "Limited"}
    file = marked_job(tmp_path, 9, 2, 150_000, privacy=SECURE, aggregator={"replicas": 3}, **spec)
    assert_same(completed(file, "secure"), plain)


def untidy(model):
    """Return tables with gaps, another spelling, and a category that is rare at one site and absent at another."""
    sites = {name: {key: list(cells) for key, cells in table.items()} for name, table in cohorts(model).items()}
    sites["north"]["weight"][:20] = [""] * 20
    sites["lake"]["ward"][:25] = [""] * 25
    sites["south"]["ward"] = ["west"] * 3 + ["East", "main"] * 78 + ["main"]
    sites["north"]["ward"] = ["east", "main"] * 50
    return sites


@slow
@pytest.mark.parametrize(("model", "parameters"), [("logistic", {"positive": [1]}), ("linear", {}), ("cox", {})])
def test_a_study_has_the_plain_estimates(tmp_path, model, parameters):
    job = study(tmp_path, untidy(model), model, parameters)
    plain = completed(write_manifest(tmp_path, job), "plain").rounds()
    job["spec"]["privacy"] = SECURE | {"columns": COLUMNS}
    secure = completed(write_manifest(tmp_path, job), "secure").rounds()
    assert (secure[-1].fit, secure[-1].metrics) == (plain[-1].fit, pytest.approx(plain[-1].metrics))
    assert [record.digest for record in secure] == [record.digest for record in plain]
    assert [site.name for site in secure[0].survey.sites] == ["all sites"]


@slow
def test_members_that_demand_secure_sums_refuse_a_plain_job_and_log_their_proof(tmp_path):
    sites, address = cohorts(), f"127.0.0.1:{free_port()}"
    keys = {
        name: fedjob("-m", "fedjob_client", "key", "--state-dir", name, cwd=tmp_path, program=sys.executable).stdout
        for name in sites
    }
    rule = {"secureAggregation": {"parties": {name: key.strip() for name, key in keys.items()}}}
    data = {"patients": {"name": "table", "path": "patients.csv"}}
    policy = {"data": data, "trainers": ["builtin:logistic"], "statistics": {}, "require": rule}
    policy["trustResearchers"] = True
    spec = {
        "rounds": 25,
        "model": {"name": "logistic"},
        "strategy": {"name": "Newton"},
        "data": {"name": "patients", "parameters": {"label": "ill", "positive": [1]}},
        "clientGroups": [{"name": "hospitals", "external": {"members": list(sites)}}],
    }
    tokens = {"FEDJOB_MEMBER_TOKENS": str(tmp_path / "tokens")}
    (tmp_path / "tokens").mkdir()
    with ExitStack() as stack:
        for name, columns in sites.items():
            (tmp_path / "tokens" / name).write_text(token := f"token-of-{name}", encoding="utf-8")
            folder = tmp_path / name
            write_table(folder / "patients.csv", columns)
            (folder / "site.yaml").write_text(json.dumps(policy), encoding="utf-8")
            options = ("--site", str(folder / "site.yaml"), "--state-dir", str(folder))
            stack.enter_context(hand_started(folder, f"http://{address}", 1, *options, FEDJOB_REGISTRATION_TOKEN=token))
        file = write_manifest(tmp_path, manifest("plain", **spec))
        with live_run(file, tmp_path / "plain", "--listen", address, settings=tokens) as run:
            run.wait_until(
                lambda: "require.secureAggregation: the job has no secure aggregation" in run.output, "a refusal"
            )
        file = write_manifest(tmp_path, manifest("secure", **spec, privacy=SECURE | {"columns": COLUMNS}))
        with live_run(file, tmp_path / "secure", "--listen", address, settings=tokens) as run:
            assert run.finish() == 0, run.output

    seals = {record.round: record.seal for record in run.folder.rounds()[1:]}
    for name in sites:
        audit = [json.loads(line) for line in (tmp_path / name / "audit.jsonl").read_text().splitlines()]
        sent = [line for line in audit if line["sent_bytes"] and line["task"] != "init"]
        assert {line["job"] for line in sent} == {"secure"}
        assert {line["privacy"]["masked"] for line in sent} == {"Survey", "Comparison", "Update", "Evaluation"}
        assert {tuple(line["privacy"]["listed"]) for line in sent} == {tuple(sorted(sites))}
        assert {line["round"]: line["privacy"]["seal"] for line in sent if line["task"] == "newton"} == seals
