"""Queries within a round between real processes: kills at a query, failures and deadlines, large answers."""

import functools
import shutil

import numpy as np
import pytest

from tests.support.cohorts import COLUMNS, cohorts, write_table
from tests.support.faults.points import Fault, environment_of
from tests.support.repository import ROOT
from tests.support.runs import fedjob, live_run, manifest, write_manifest

SITES = ("north", "south", "lake")
ASKED = ["weight", "age"]
MASKED = {"privacy": {"secureAggregation": {}, "columns": COLUMNS}}


def write_job(root, per_pod=1, parameters=None, **spec):
    shutil.copy(ROOT / "tests/support/queries.py", root / "own_queries.py")
    for name, columns in cohorts().items():
        write_table(root / f"{name}.csv", columns)
    place = {"replicas": per_pod, "clientsPerPod": per_pod}
    data = {"name": "table", "parameters": {"ignore": ["ill"]}}
    divided = data | {"partition": {"scheme": "IID"}} if per_pod > 1 else {}
    job = {
        "rounds": 5,
        "model": {"name": "none"},
        "strategy": {"name": "own_queries:Medians", "parameters": {"columns": ASKED, **(parameters or {})}},
        "data": data,
        "clientGroups": [{"name": name, **place, "data": {"path": f"{name}.csv", **divided}} for name in SITES],
        "evaluation": {"modes": []},
    }
    return write_manifest(root, manifest("medians", **job | spec))


def run(root, *faults, **job):
    with live_run(write_job(root, **job), root / "run", settings=environment_of(faults, root)) as live:
        return live.finish(), live


def pooled_medians():
    pooled = {name: np.sort(np.concatenate([each[name] for each in cohorts().values()])) for name in ASKED}
    return [(name, values[(len(values) - 1) // 2]) for name, values in pooled.items()]


def medians_of(live):
    return [tuple(row) for row in live.folder.rounds()[-1].results[0].rows]


@pytest.fixture(scope="module")
def digests(tmp_path_factory):
    @functools.cache
    def undisturbed(per_pod):
        code, live = run(tmp_path_factory.mktemp("undisturbed"), per_pod=per_pod)
        assert code == 0, live.output
        assert medians_of(live) == pooled_medians()
        return live.folder.digests()

    return undisturbed


@pytest.mark.slow
@pytest.mark.parametrize(
    ("per_pod", "spec"),
    [(1, {}), (2, {}), (1, MASKED), (2, MASKED), (1, {"aggregator": {"replicas": 3}, "privacy": {"tls": True}})],
    ids=["plain", "hosts", "masked", "masked hosts", "standbys and TLS"],
)
def test_kills_at_a_query_change_no_digest_and_count_as_no_failure(per_pod, spec, digests, tmp_path):
    faults = [
        Fault(program=f"client-{per_pod}", point="query", nth=3 * per_pod),
        Fault(program="client-0", point="query", when="after", nth=12 * per_pod),
        Fault(program="aggregator", point="next query", nth=7),
    ]
    policy = {"deadlineSeconds": 3600, "maxAttempts": 1, "onQuorumLoss": "Fail"}

    code, live = run(tmp_path, *faults, per_pod=per_pod, roundPolicy=policy, **spec)

    assert code == 0, live.output
    assert len(list(tmp_path.glob("fuse-*"))) == len(faults)
    assert live.folder.digests() == digests(per_pod)


@pytest.mark.slow
@pytest.mark.parametrize("spec", [{}, MASKED], ids=["plain", "masked"])
def test_large_answers_are_added_too(spec, tmp_path):
    code, live = run(tmp_path, parameters={"padding": 600_000}, **spec)
    assert code == 0, live.output
    assert medians_of(live) == pooled_medians()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "seconds", "expected"),
    [
        (Fault(program="client-2", point="query", nth=4, action="EIO"), 3600, "client 3 (south): OSError"),
        (
            Fault(program="client-2", point="query", nth=4, action="stop"),
            6,
            "client 2: DeadlineExceeded: no answer to query 2",
        ),
    ],
    ids=["failure", "deadline"],
)
def test_only_the_site_that_holds_up_a_query_is_named(fault, seconds, expected, tmp_path):
    policy = {"deadlineSeconds": seconds, "maxAttempts": 1, "onQuorumLoss": "Fail"}

    code, live = run(tmp_path, fault, per_pod=2, roundPolicy=policy)

    (message,) = {each.message for each in live.folder.status().conditions if each.type == "Failed"}
    assert code != 0
    assert expected in message
    assert message.count("client ") == 1


def test_clients_that_take_turns_are_refused(tmp_path):
    code, live = run(tmp_path, clientPods="PerRound")
    assert code != 0
    assert "cannot take turns" in " ".join(live.output.split())


@pytest.mark.slow
def test_a_trial_runs_the_queries_of_one_client(tmp_path):
    done = fedjob("try", write_job(tmp_path), cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert "queries: 8 in round 1; the answers have 106 integers, the largest 17" in done.stdout
