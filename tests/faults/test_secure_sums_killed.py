"""Each program is killed at each step of the secure sums of rounds, of evaluations and of the survey."""

import shutil
from collections import Counter, defaultdict
from dataclasses import dataclass

import pytest

from tests.faults.evidence import lines_of
from tests.faults.report import require_fault
from tests.support.cohorts import COLUMNS, cohorts, study
from tests.support.faults.local import Job, LiveJob, job
from tests.support.faults.points import Fault

SECURE = {"secureAggregation": {}}
ROUNDS = job("rounds", clients=3, rounds=2, evaluation={"modes": ["Clients"]})
FICKLE = """
import secrets
from steady import Steady

class Fickle(Steady):
    def train(self, params, config):
        params["b"] += secrets.randbelow(10**6) / 10**6
        return super().train(params, config)
"""

CALLS = {
    "rounds": {
        ("fedjob", "call"): 60,
        ("fedjob", "status write"): 24,
        ("aggregator", "ready"): 6,
        ("aggregator", "receive masked"): 6,
        ("aggregator", "seeds"): 2,
        ("aggregator", "unmask"): 2,
        ("aggregator", "commit"): 3,
        ("client-1", "announce"): 4,
        ("client-1", "report ready"): 2,
        ("client-1", "roster"): 4,
        ("client-1", "upload masked"): 2,
        ("client-1", "reveal"): 4,
    },
    "study": {  # its survey, the comparison of its sites, and its first step
        ("fedjob", "call"): 39,
        ("fedjob", "status write"): 16,
        ("aggregator", "open"): 2,
        ("aggregator", "unmask"): 1,
        ("client-0", "announce"): 3,
        ("client-0", "roster"): 3,
        ("client-0", "reveal"): 3,
        ("client-0", "upload"): 1,
    },
}
CERTAIN = {"call": 20, "status write": 16}
"""Calls and writes that every operator makes. The number of its further ones depends on timing."""


@dataclass
class Ended:
    exit: int
    status: object
    records: list
    seals: dict
    """By sum, those under which any party has revealed."""
    trainings: Counter
    output: str


def ended(root, what, *faults, **how):
    live = LiveJob(root, what, faults, **how)
    try:
        code, seals = live.finish(), defaultdict(set)
        assert code == 0, live.output
        may_miss = any(fault.nth > CERTAIN.get(fault.point, fault.nth) for fault in faults)
        require_fault(live.happened() == len(faults), may_miss=may_miss)
        for call in live.calls():
            if call["point"] == "seal":
                seals[call["sum"]].add(call["seal"])
        trainings = Counter((note["client"], note["round"]) for note in lines_of(root / "trainings"))
        return Ended(code, live.folder.status(), live.folder.rounds(), seals, trainings, live.output)
    finally:
        live.stop()


def results(run):
    assert run.exit == 0, run.output
    return [(record.digest, pytest.approx(record.metrics), record.evaluation_problem) for record in run.records]


@pytest.fixture(scope="module")
def jobs(tmp_path_factory):
    """By name: the secure job, and the results of the plain one."""
    folder = tmp_path_factory.mktemp("plain")
    plain = Job(
        name="study", spec=study(folder, cohorts(), parameters={"positive": [1]}, evaluation={"modes": []})["spec"]
    )
    pairs = ((ROUNDS, SECURE), (plain, SECURE | {"columns": COLUMNS}))
    return {
        each.name: (each.having(privacy=privacy), results(ended(folder / each.name, each))) for each, privacy in pairs
    }


@pytest.mark.matrix
@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize(
    ("name", "program", "point", "nth"),
    [(name, *place, nth) for name in CALLS for place, count in CALLS[name].items() for nth in range(1, count + 1)],
)
def test_a_job_ends_with_the_plain_results_and_one_seal_for_each_sum(jobs, tmp_path, name, program, point, when, nth):
    secure, expected = jobs[name]
    run = ended(tmp_path, secure, Fault(program=program, point=point, when=when, nth=nth))
    assert run.exit == 0, run.output
    assert [(record.digest, record.metrics, record.evaluation_problem) for record in run.records] == expected
    assert {len(seals) for seals in run.seals.values()} == {1}
    assert all(run.seals[f"Update {record.round}"] == {record.seal} for record in run.records[1:])
    if program != "fedjob":  # whose end is that of all programs
        assert {count for (client, _), count in run.trainings.items() if f"client-{client}" != program} <= {1}


def fickle(root):
    (root / "fickle.py").write_text(FICKLE, encoding="utf-8")
    return job("fickle", clients=3, rounds=1, privacy=SECURE).group(trainer="fickle:Fickle")


@pytest.mark.parametrize(("point", "when"), [("upload masked", "before"), ("reveal", "before"), ("reveal", "after")])
def test_a_party_that_drops_out_costs_an_attempt_and_no_training(tmp_path, point, when):
    run = ended(tmp_path, fickle(tmp_path), Fault(program="client-1", point=point, when=when))
    assert run.exit == 0, run.output
    assert (run.records[1].attempt, run.trainings) == (2, {(0, 1): 1, (1, 1): 1, (2, 1): 1})


def test_a_sealed_input_that_cannot_be_reproduced_ends_the_job(tmp_path):
    def lose_update(live):
        live.stop()
        live.until_gone()
        (folder,) = live.folder.path.glob("clients/*/party-1")
        shutil.rmtree(folder)

    fault = Fault(program="aggregator", point="seeds", action="stop")
    live = LiveJob(tmp_path, fickle(tmp_path), (fault,), lose_update)
    try:
        live.until(live.happened, "the seeds are at the aggregator")
        live.kill()
        assert live.finish() == 1, live.output
    finally:
        live.stop()
    assert (live.folder.status().reason, live.folder.committed()) == ("SealBroken", 0)
    assert len([call for call in live.calls() if call["point"] == "seal"]) == 3
