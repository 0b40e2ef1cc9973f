"""The operator stores a seal before it asks for seeds, and holds a round to it."""

import re

from fedjob_operator._api.status_models import ModelSize
from fedjob_operator._api.status_rounds import SecureSum
from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.actions import AskParty, CallRoll, DeletePod, ReportFailure, SendSeeds
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.steps.secure_sums import FINISH_SECONDS, ROLL_SECONDS
from fedjob_protocol._messages.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol._privacy.secure_api import Purpose, SumName, seal_of
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import EPOCH, a_job, at, decided, failure, info, of_type, only, pod, seen, settled
from tests.unit.aggregator.builders import a_ready

ROSTER = tuple(map(a_ready, range(3)))
NAME = SumName(purpose=Purpose.UPDATE, round=1, attempt=1)
JOB = a_job().clients(5).policy(minReports=3).having(privacy={"secureAggregation": {}}).in_round(1, 0, 1, 2, 3)
SUM = SecureSum(purpose=Purpose.UPDATE, round=1, clients=(0, 1, 2), seal=seal_of(ROSTER), sealed_at=EPOCH)
FINGERPRINTS = " ".join(seal_of([ready])[-8:] for ready in ROSTER)
SEALED = JOB.with_status(secure_sum=SUM.model_copy(update={"fingerprints": FINGERPRINTS}))


def masked(state=RoundState.UNMASKING, roster=ROSTER, seed=None, **view):
    """Return the observation that all parties of a roster have masked."""
    pods = [pod(PodRole.CLIENT, index).incarnation for index in range(5)]
    infos = {
        key: info(index).model_copy(update={"identity": a_ready(index).identity}) for index, key in enumerate(pods)
    }
    ready = seen().aggregator(committed=0).ready(*range(5)).with_observed(infos=infos)
    for each in roster:
        call = AskParty(
            pod=pod(PodRole.CLIENT, each.party), sum=NAME, task=RosterTask(job_uid="j", sum=NAME, roster=roster)
        )
        ready = ready.answered(call, PartyView(sum=NAME, is_masked=True, seed=seed))
    return ready.round(1, state, reported=range(3), roster=roster, **view)


def test_seeds_are_asked_for_once_all_inputs_are_added_and_the_seal_is_stored():
    job, step = settled(JOB, masked(RoundState.MASKING))
    assert (job.status.secure_sum, of_type(step, AskParty)) == (None, [])
    job, step = settled(JOB, masked())
    there = masked()
    for call in of_type(step, CallRoll):
        assert settled(JOB, there)[0].status.secure_sum is None
        there = there.answered(call, info(call.pod.index))
    assert settled(JOB, there, now=at(ROLL_SECONDS + 1))[0].status.secure_sum is None
    step = decided(JOB, there)
    assert (step.status.secure_sum, of_type(step, AskParty)) == (SEALED.status.secure_sum, [])
    assert [type(call.task) for call in of_type(settled(SEALED, masked())[1], AskParty)] == [RevealTask] * 3
    assert only(settled(SEALED, masked(seed="7" * 64))[1], SendSeeds).seeds.seeds.keys() == {0, 1, 2}


def test_a_job_that_has_lost_a_party_of_its_seal_says_so_with_the_way_out():
    abandoned = masked(RoundState.ABANDONED).lost(1)
    status = settled(SEALED.policy(maxAttempts=1), abandoned)[0].status
    assert status.phase is Phase.WAITING_FOR_CLIENTS
    assert "the sum is sealed with client 1" in status.message
    assert "start a new job from the model of round 0" in status.message


def test_a_sealed_round_is_repeated_with_the_same_clients_and_fails_with_other_inputs():
    job, _ = settled(SEALED, masked(RoundState.ABANDONED, failed=[failure(1, "DeadlineExceeded")]))
    assert (job.status.current_round.attempt, job.status.current_round.selected) == (2, (0, 1, 2))
    other = (*ROSTER[:2], ROSTER[2].model_copy(update={"tag": "f" * 64}))
    step = decided(SEALED, masked(roster=other))
    assert (step.status.phase, step.status.reason, of_type(step, AskParty)) == (Phase.FAILED, "SealBroken", [])


def test_a_broken_seal_names_the_party_that_differs_unless_an_older_operator_wrote_it():
    other = masked(roster=(*ROSTER[:2], ROSTER[2].model_copy(update={"tag": "f" * 64})))
    message = decided(SEALED, other).status.message
    assert (re.findall(r"client (\d)", message), "another type of CPU" in message) == (["2"], True)
    message = decided(JOB.with_status(secure_sum=SUM), other).status.message
    assert (re.findall(r"client (\d)", message), "one of these parties" in message) == (["0", "1", "2"], True)
    assert re.findall(r"client (\d)", decided(SEALED, masked(roster=ROSTER[:2])).status.message) == ["2"]


def test_an_aggregator_cannot_put_its_own_key_in_a_roster():
    forged = (*ROSTER[:2], ROSTER[2].model_copy(update={"identity": a_ready(9).identity}))
    job, step = settled(JOB, masked(roster=forged).with_observed(replies={}))
    assert (job.status.secure_sum, of_type(step, AskParty), only(step, ReportFailure).client) == (None, [], 2)


def test_a_suspension_waits_longer_for_the_commit_of_a_large_model():
    job = SEALED.with_status(model_size=ModelSize(bytes=10**9)).edited(suspend=True)
    _, step = settled(job, masked(), now=at(FINISH_SECONDS))
    assert (of_type(step, DeletePod), step.wake_at) == ([], at(FINISH_SECONDS + 1000))


def test_a_suspension_waits_for_a_sealed_round_for_a_limited_time():
    _, step = settled(SEALED.edited(suspend=True), masked(), now=at(1))
    assert (len(of_type(step, AskParty)), of_type(step, DeletePod), step.wake_at) == (3, [], at(FINISH_SECONDS))
    for job, now in ((SEALED, at(FINISH_SECONDS)), (JOB, at(1))):
        _, step = settled(job.edited(suspend=True), masked(), now=now)
        assert (of_type(step, AskParty), bool(of_type(step, DeletePod))) == ([], True)
