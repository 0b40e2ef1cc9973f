"""Warnings about a doubtful round, faults that fail a job, and the rounds that look alike but are sound."""

import pytest

from fedjob_operator._core.diagnostics.round_faults import round_fault
from fedjob_operator._core.diagnostics.round_warnings import round_warnings
from fedjob_protocol.aggregator_api import ClientEvaluation
from tests.support.builders import a_job, contribution, record

OWN = a_job().clients(3, trainer="own:Trainer")
DIRECTED = (
    a_job().clients(3, trainer="fedjob_client.flower:App").having(model={"name": "flower", "parameters": {"stage": 1}})
)
SCHEDULED = OWN.having(training={"learningRateSchedule": {"name": "Cosine"}})
LOSS = {"loss": 1.0}


def reported(number, **fields):
    contributors = [contribution(0), contribution(1).model_copy(update=fields)]
    return record(number, 0, 1).model_copy(update={"contributors": contributors})


def answered(**fields):
    answers = [ClientEvaluation(client=0, examples=5, metrics=LOSS), ClientEvaluation(client=1, **fields)]
    return record(1, 0, 1, metrics=LOSS, client_evaluations=answers)


DOUBTFUL = {
    "update of client 1 in round 2 is all zeros": (OWN, reported(2, notices=("ZeroUpdate",))),
    "update of all clients together in round 1": (a_job(), record(1, 0, 1, is_zero_total=True)),
    "not known at client 1; set self.num_test_examples": (OWN, answered(metrics=LOSS)),
}
SOUND = {
    "a built-in model has converged": (a_job(), reported(2, notices=("ZeroUpdate",))),
    "a ServerApp only evaluates": (DIRECTED, reported(1, notices=("ZeroUpdate",), examples=1, unread=("proximal_mu",))),
    "settings are kept from round 1": (OWN, reported(2, unread=("learning_rate", "partition"))),
    "a client could not evaluate": (OWN, answered(problem="no held-out examples")),
    "a median has no weights": (OWN.having(strategy={"name": "Median"}), answered(metrics=LOSS)),
}


@pytest.mark.parametrize("words", DOUBTFUL)
def test_a_doubtful_round_has_one_warning(words):
    job, done = DOUBTFUL[words]
    ((_, message),) = round_warnings(job.accepted().build(), done)
    assert words in message


@pytest.mark.parametrize("case", SOUND)
def test_a_sound_round_has_none(case):
    job, done = SOUND[case]
    assert list(round_warnings(job.accepted().build(), done)) == []
    assert round_fault(job.accepted().build(), done) is None


def with_code(*versions, differing=(1,)):
    """Return a round whose clients have these versions of one class, and have begun with others if ``differing``."""
    prints = [{"trainer_fingerprint": f"{'a' * 8}:{version * 32}"} for version in versions]
    contributors = [contribution(client).model_copy(update=fields) for client, fields in enumerate(prints)]
    discrepancies = {"CodeDiffers": differing} if differing else None
    return record(2, 0, 1).model_copy(update={"contributors": contributors, "discrepancies": discrepancies})


IDLE = {"notices": ("ZeroUpdate", "Idle")}
LOST = {"notices": ("Rounded", "ChannelLost")}
ALL_LOST = record(1, 0).model_copy(update={"contributors": [contribution(0).model_copy(update=LOST)]})
ALGORITHM = OWN.having(strategy={"name": "own:Algorithm"})
GROUPS = a_job().having(clientGroups=[{"name": name, "replicas": 1, "trainer": "own:Trainer"} for name in "ab"])
FAULTY = {
    "a channel of own:Algorithm at every client": ("ChannelLost", ALGORITHM, ALL_LOST),
    "at client 1 differs from that of other clients of the group": ("MixedCode", OWN, with_code("1", "2", "1")),
    "client 1 did not read FedProx's mu in round 1": ("SettingIgnored", OWN, reported(1, unread=("proximal_mu",))),
    "did not read training.learningRateSchedule": ("SettingIgnored", SCHEDULED, reported(2, unread=("learning_rate",))),
    "client 1 did not change the model in round 2": ("ModelUnchanged", OWN, reported(2, **IDLE)),
    "the tensor 'var' below zero": ("NegativeVariance", OWN, record(3, 0, 1, negative_variances=("var",))),
}
ALLOWED = {
    "other clients have larger values": (ALGORITHM, reported(1, **LOST)),
    "groups may have their own code": (GROUPS, with_code("1", "2", differing=(0, 1))),
    "the code was corrected at all clients": (OWN, with_code("2", "2")),
    "one site has edited its code": (OWN, with_code("1", "2", differing=())),
    "it has metrics, so it may have converged": (OWN, reported(2, notices=("ZeroUpdate",))),
    "round 1 may warm up": (OWN, reported(1, **IDLE)),
    "only personal layers train": (OWN.having(model={"name": "own", "exclude": ["head.*"]}), reported(2, **IDLE)),
    "a median expects faulty clients": (OWN.having(strategy={"name": "Median"}), reported(2, **IDLE)),
    "nobody has set the rate": (
        OWN.having(training={"optimizer": {"name": "Adam"}}),
        reported(1, unread=("learning_rate",)),
    ),
}


@pytest.mark.parametrize("words", FAULTY)
def test_a_round_that_did_not_run_as_declared_fails_the_job(words):
    expected, job, done = FAULTY[words]
    reason, message = round_fault(job.accepted().build(), done)
    assert reason == expected
    assert words in message


@pytest.mark.parametrize("case", ALLOWED)
def test_a_similar_round_does_not(case):
    job, done = ALLOWED[case]
    assert round_fault(job.accepted().build(), done) is None
