"""Workers that share their clients give the digests and results of workers that do not, also after kills."""

from collections import defaultdict

import pytest

from tests.contract import cells
from tests.contract.subjects import SUBJECTS, Subject
from tests.contract.test_contract import promised
from tests.support.shared_results import once_per_run

JOBS = {name: SUBJECTS[name] for name in ("FedAvg", "FedNova", "Median", "together", "own algorithm")} | {
    "8 bits": Subject("FedAvg", SUBJECTS["FedAvg"].traits, {}, "own_code:Forgetful", training={"updateType": "Int8"})
}
CASES = [
    pytest.param(name, fate, marks=() if (name, fate) == ("FedAvg", "killed") else pytest.mark.slow)
    for name in JOBS
    for fate in ("undisturbed", "killed")
]


def run(subject, fate, root, *, stateless):
    """Run three workers. In most rounds, one of them has two of the three participants."""
    group = {"name": "sites", "replicas": 6, "clientsPerPod": 2, "stateless": stateless}
    group |= {"trainer": subject.trainer} if subject.trainer else {}
    outcome = {"label": "ill", "positive": [1]}
    data = {"name": "table", "path": "south.csv", "parameters": outcome, "partition": {"scheme": "IID"}}
    fields = {"clientGroups": [group], "data": data, "roundPolicy": {"clientsPerRound": 3}, "rounds": 6}
    return cells.run(subject, cells.Cell("host", "plain", fate), root, rounds_before_kill=0, **fields)


@pytest.mark.matrix
@pytest.mark.parametrize(("name", "fate"), CASES)
def test_shared_clients_give_what_fixed_ones_give(name, fate, tmp_path, tmp_path_factory):
    def fixed(folder):
        outcome = run(JOBS[name], "undisturbed", folder, stateless=False)
        assert not has_guests(outcome.folder.rounds())
        return promised(outcome)

    expected = once_per_run(tmp_path_factory, f"sharing: {name}", fixed)
    outcome = run(JOBS[name], fate, tmp_path, stateless=True)
    assert promised(outcome) == expected
    assert outcome.kills == (2 if fate == "killed" else 0)
    assert has_guests(outcome.folder.rounds())


def has_guests(records):
    """Return whether some client has trained at two workers, which have different keys for their fingerprints."""
    keys = defaultdict(set)
    for record in records[1:]:
        for item in record.contributors:
            keys[item.client].add(item.data_fingerprint)
    return any(len(found) > 1 for found in keys.values())


@pytest.mark.slow
def test_a_trainer_with_state_fails_the_job_that_declares_none(tmp_path):
    outcome = run(SUBJECTS["trainer with state"], "undisturbed", tmp_path, stateless=True)
    assert outcome.exit != 0
    assert "declared stateless, but its trainer keeps velocity" in outcome.output
    assert outcome.folder.committed() == 0
