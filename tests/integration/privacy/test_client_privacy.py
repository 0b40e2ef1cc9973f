"""Real runs with differential privacy for clients: whatever is killed, each committed round is charged once."""

import numpy as np
import pytest
from safetensors.numpy import load_file

from fedjob import Job
from fedjob_operator._api.types import Phase
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.accountant import spent
from fedjob_protocol.aggregator_api import checkpoint_name
from tests.integration.cli.test_run_standbys import leader_of
from tests.integration.steering import holding
from tests.support.runs import Folder, fedjob, live_run, manifest, write_manifest

NOISE, CLIP, CLIENTS = 30, 0.5, 3
EPSILONS = [spent(1, NOISE, rounds, 1e-5) for rounds in range(1, 5)]


def a_job(budget=EPSILONS[-1], **fields):
    differential = {"unit": "Client", "clipNorm": CLIP, "noiseMultiplier": NOISE, "maxEpsilon": budget}
    settings = {
        "rounds": 9,
        "seed": 5,
        "model": {"name": "softmax"},
        "data": {"name": "digits", "partition": {"scheme": "IID"}},
        "clientGroups": [{"name": "clients", "replicas": CLIENTS, "clientsPerPod": CLIENTS}],
        "strategy": {"weighting": "Uniform"},
        "evaluation": {"modes": []},
        "privacy": {"differential": differential},
    }
    return manifest("private", **{**settings, **fields})


def run(folder, document, *arguments, code=0):
    done = fedjob("run", write_manifest(folder, document), "--dir", folder / "run", *arguments, cwd=folder)
    assert done.returncode == code, done.stdout + done.stderr
    return Folder(folder / "run")


def assert_spent_exactly(folder):
    status = folder.status()
    assert (status.phase, status.reason) == (Phase.COMPLETE, Reason.PRIVACY_BUDGET_SPENT)
    assert (status.rounds.committed, status.privacy.epsilon, status.privacy.is_exhausted) == (4, EPSILONS[-1], True)


@pytest.fixture(scope="module")
def first(tmp_path_factory):
    return run(tmp_path_factory.mktemp("first"), a_job(evaluation={"modes": ["Evaluator"], "periodRounds": 5}))


def test_the_job_ends_exactly_at_its_budget_with_an_evaluated_model(first):
    assert_spent_exactly(first)
    assert [record.spending.epsilon for record in first.rounds()[1:]] == EPSILONS
    assert [record.round for record in first.rounds() if record.metrics] == [4]


def test_a_round_has_the_noise_that_it_is_charged_for(first):
    """The clipped updates are negligible beside it. The limits are seven standard errors of 650 values."""
    before, after = (load_file(first.path / "aggregator" / checkpoint_name(number)) for number in (3, 4))
    step = np.concatenate([(after[name] - before[name]).ravel() for name in after])
    assert step.std() == pytest.approx(NOISE * CLIP / CLIENTS, rel=0.2)


@pytest.mark.slow
def test_equal_seeds_give_different_models(first, tmp_path):
    second = run(tmp_path, a_job())
    assert [ours == theirs for ours, theirs in zip(first.digests(), second.digests(), strict=True)] == [
        True,
        *[False] * 4,
    ]


@pytest.mark.slow
def test_a_killed_run_that_is_resumed_with_more_rounds_gets_no_new_budget(tmp_path):
    with live_run(write_manifest(tmp_path, a_job(rounds=4)), tmp_path / "run", settings=holding(tmp_path, 3)) as live:
        live.wait_until(lambda: live.folder.committed() == 2, "round 2")
    assert_spent_exactly(run(tmp_path, a_job(rounds=9), "--resume"))


@pytest.mark.slow
def test_a_budget_below_one_round_trains_nothing(tmp_path):
    status = run(tmp_path, a_job(budget=EPSILONS[0] / 2), code=1).status()
    assert (status.reason, status.model) == (Reason.PRIVACY_BUDGET_TOO_SMALL, None)


@pytest.mark.slow
def test_a_job_that_samples_clients_ends_where_validate_said(tmp_path):
    groups = [{"name": "clients", "replicas": 12, "clientsPerPod": 12}]
    document = a_job(rounds=40, clientGroups=groups, roundPolicy={"clientsPerRound": 3})
    status = run(tmp_path, document).status()
    assert 4 < status.rounds.committed == Job.from_dict(document).budget().known.rounds < 40
    assert status.privacy.epsilon == EPSILONS[-1]


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 3])
def test_killing_the_aggregator_neither_forgets_nor_repeats_a_charge(tmp_path, replicas):
    file = write_manifest(tmp_path, a_job(aggregator={"replicas": replicas}))
    with live_run(file, tmp_path / "run", settings=holding(tmp_path, 2, 4)) as live:
        for number in (2, 4):
            live.wait_until(lambda number=number: live.folder.committed() == number - 1, f"round {number - 1}")
            leader = live.wait_until(lambda: leader_of(live.folder), "a leader") if replicas > 1 else "aggregator"
            live.programs()[leader].kill()
            (tmp_path / f"hold-{number}").unlink()
        assert live.finish() == 0, live.output
    assert_spent_exactly(live.folder)


IGNORES_MU = """
import numpy as np
from fedjob_client.trainer import Update

class Trainer:
    def __init__(self, context):
        assert context.clients == 3

    def init(self, seed):
        return {"w": np.zeros(2)}

    def train(self, params, config):
        return Update(delta={"w": np.ones(2)}, num_examples=1)
"""


@pytest.mark.parametrize(("strategy", "code"), [({}, 0), ({"name": "FedProx", "parameters": {"mu": 1}}, 1)])
def test_an_ignored_setting_fails_the_job_and_no_other_is_logged(tmp_path, strategy, code):
    (tmp_path / "own.py").write_text(IGNORES_MU)
    group = {"name": "clients", "replicas": CLIENTS, "clientsPerPod": CLIENTS, "trainer": "own:Trainer"}
    own = {"model": {"name": "own"}, "data": {"name": "own"}}
    document = a_job(rounds=2, clientGroups=[group], strategy={"weighting": "Uniform", **strategy}, **own)
    folder = run(tmp_path, document, code=code)
    assert (folder.status().reason == Reason.SETTING_IGNORED) == bool(code)
    unread = {item.unread for record in folder.rounds()[1:] for item in record.contributors}
    assert unread == {("proximal_mu",) if code else None}
