"""Leader election among aggregator replicas."""

from dataclasses import replace
from datetime import timedelta

import pytest

from fedjob_operator._api.status_pods import AggregatorStatus
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import ConditionType, IntentState, Phase
from fedjob_operator._core.state.actions import Appoint, CreatePod, OpenRound, ReadState, WatchRound
from fedjob_operator._core.state.observed import PodPhase, PodRole, ReplicaSeen
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import (
    AggregatorState,
    CheckpointInfo,
    Commit,
    ReplicaRole,
    ReplicationView,
    ReplicaView,
    RoundView,
    StandbyView,
)
from tests.support.builders import (
    EPOCH,
    UID,
    a_job,
    at,
    chain_digest,
    decided,
    of_type,
    only,
    pod,
    seen,
    settled,
)

TERM = 3


def a_standby_job(replicas=3, ack="Majority"):
    return a_job().rounds(9).clients(2).having(aggregator={"replicas": replicas, "replication": {"ack": ack}})


def running(committed=1, *, leader=0, boot="boot-0"):
    """Build a running job led by one of its aggregators."""
    known = AggregatorStatus(
        leader=f"job-aggregator-{leader}-0", uid=f"aggregator-{leader}-0", boot_id=boot, replicas=3
    )
    return a_standby_job().committed(committed).with_status(term=TERM, aggregator=known)


def electing(committed=1, job=None):
    """Build a job whose leader was deposed in a newly claimed term."""
    return (
        (job or a_standby_job())
        .committed(committed)
        .with_status(term=TERM, aggregator=AggregatorStatus(replicas=3), start_time=EPOCH)
    )


def commit(number, *, term=1, digest=None, parent=None):
    if number < 0:
        return None
    before = chain_digest(number - 1) if number else None
    return Commit(round=number, digest=digest or chain_digest(number), parent=parent or before, term=term)


def holding(
    newest, *, index=0, boot=None, term=TERM, bound=TERM, leader=None, role=ReplicaRole.STANDBY, view=None, closed=-1
):
    """Build an aggregator's state: its stored rounds, its highest term, and the leader that it knows."""
    replica = ReplicaView(
        name=f"aggregator-{index}", role=role, leader=leader, term=bound, newest=newest, closed=closed
    )
    info = None
    if newest is not None:
        info = CheckpointInfo(round=newest.round, digest=newest.digest, parent=newest.parent, bytes=1000)
    state = AggregatorState(
        version="0",
        job_uid=UID,
        term=term,
        boot_id=boot or f"boot-{index}",
        committed=info,
        replica=replica,
    )
    return ReplicaSeen(state=state, round=view)


def world(*states, clients=(0, 1)):
    """Build observations of the aggregators' states in index order; `None` for one that has not responded."""
    what = seen().ready(*clients)
    replicas = {}
    for index, item in enumerate(states):
        what = what.pod(pod(PodRole.AGGREGATOR, index))
        if item is not None:
            replicas[f"aggregator-{index}-0"] = item
    return what.with_observed(replicas=replicas)


def followers(number=1, leader="aggregator-0"):
    """Build a leader and two standbys that follow it."""
    leading = holding(commit(number), leader=leader, role=ReplicaRole.LEADER)
    return leading, *(holding(commit(number), index=index, leader=leader) for index in (1, 2))


def test_every_aggregator_gets_a_pod_and_is_queried_for_its_state():
    decision = decided(a_standby_job().accepted(), seen())
    made = [action for action in of_type(decision, CreatePod) if action.role is PodRole.AGGREGATOR]
    assert [(action.index, action.ordinal) for action in made] == [(0, 0), (1, 0), (2, 0)]
    asked = of_type(decided(a_standby_job().accepted(), world(None, None, None)), ReadState)
    assert [action.pod.incarnation for action in asked] == [f"aggregator-{index}-0" for index in range(3)]


def test_a_term_is_claimed_before_any_replica_is_queried():
    status = decided(
        a_standby_job().accepted(term=TERM), world(*(holding(None, index=i, bound=0) for i in range(3)))
    ).status
    assert (status.term, status.aggregator.boot_id) == (TERM + 1, None)


@pytest.mark.parametrize(("replicas", "needed"), [(2, 2), (3, 2), (4, 3), (5, 3)])
def test_a_leader_is_chosen_once_a_majority_is_bound(replicas, needed):
    job = electing(job=a_standby_job(replicas))
    for bound in range(replicas):
        states = [holding(commit(1), index=i, bound=TERM if i < bound else 0) for i in range(replicas)]
        chosen = decided(job, world(*states)).status.aggregator.boot_id
        assert (chosen is not None) == (bound >= needed), f"{bound} of {replicas}"


def test_the_most_advanced_bound_replica_is_chosen_and_then_appointed():
    states = (holding(commit(1), index=0), holding(commit(2, term=2), index=1), holding(commit(2, term=1), index=2))
    job, decision = settled(running_round(electing()), world(*states))
    known = job.status.aggregator
    assert (known.leader, known.uid, known.boot_id) == ("job-aggregator-1-0", "aggregator-1-0", "boot-1")
    appoint = [action.leadership for action in of_type(decision, Appoint)]
    assert {(item.leader, item.leader_boot_id, item.leader_url) for item in appoint} == {
        ("aggregator-1", "boot-1", "http://aggregator-1-0")
    }
    assert [item.committed.round for item in appoint] == [1, 1, 1]
    assert of_type(decision, OpenRound) == [], "before the leader knows that it leads"


@pytest.mark.parametrize("stamp", [1, 2], ids=["the same stamp", "an earlier stamp of the same model"])
def test_among_replicas_with_the_same_model_one_with_a_complete_record_is_chosen(stamp):
    """Otherwise the round's metrics would be in the status but missing from the round log."""
    states = (
        holding(commit(1, term=2), index=0, closed=0),
        holding(commit(1, term=stamp), index=1, closed=1),
        holding(commit(1, term=2, digest=chain_digest(9)), index=2, closed=1),
    )
    job, _ = settled(electing(), world(*states))
    assert job.status.aggregator.leader == "job-aggregator-1-0"


def test_a_complete_record_of_a_superseded_model_is_ignored():
    states = (
        holding(commit(2, term=1, digest=chain_digest(9)), index=0, closed=2),
        holding(commit(2, term=2), index=1, closed=1),
    )
    job, _ = settled(running_round(electing()), world(*states))
    assert job.status.aggregator.leader == "job-aggregator-1-0"


def running_round(job, number=2):
    current = CurrentRound(
        number=number, selected=(0, 1), boot_id="boot-0", state=IntentState.OPEN, started_at=EPOCH, deadline=at(3600)
    )
    return job.with_status(current_round=current)


@pytest.mark.parametrize(
    "behind",
    [
        commit(0),
        None,
        commit(1, digest=chain_digest(9)),
        commit(2, parent=chain_digest(9)),
        commit(3),
    ],
    ids=["a round behind", "empty", "another model", "on top of another model", "too far ahead"],
)
def test_a_replica_that_lacks_committed_rounds_is_never_promoted(behind):
    job = running_round(electing())
    states = [holding(behind, index=0), holding(behind, index=1), None]
    waiting = decided(job, world(*states))
    assert waiting.status.aggregator.boot_id is None
    assert waiting.status.phase is not Phase.FAILED
    all_of_them = decided(job, world(*states[:2], holding(behind, index=2)))
    assert (all_of_them.status.phase, all_of_them.status.reason) == (Phase.FAILED, Reason.CHECKPOINT_LOST)


def test_the_status_explains_why_no_replica_is_promoted():
    what = world(holding(commit(0), index=0), holding(commit(0), index=1))
    what = what.pod(pod(PodRole.AGGREGATOR, 2, phase=PodPhase.STARTING))
    behind = decided(electing(), what).status.condition(ConditionType.AGGREGATOR_READY)
    assert "none of the 2 aggregators that answer holds round 1" in behind.message
    too_few = decided(electing(), world(holding(commit(1), index=0))).status
    assert "1 of 3 aggregators are ready, 2 are needed" in too_few.message
    assert behind.reason == too_few.condition(ConditionType.AGGREGATOR_READY).reason == Reason.WAITING_FOR_STANDBYS


def test_without_acknowledgement_one_replica_with_all_commits_is_enough():
    job = electing(job=a_standby_job(ack="None"))
    assert decided(job, world(holding(commit(1), index=0), None, None)).status.aggregator.boot_id == "boot-0"
    assert decided(job, world(holding(commit(0), index=0), None, None)).status.aggregator.boot_id is None


@pytest.mark.parametrize(
    "what",
    [
        world(*followers()).exited(PodRole.AGGREGATOR, 0),
        world(*followers()).stopping(0, role=PodRole.AGGREGATOR),
        world(*followers()).pod(pod(PodRole.AGGREGATOR, 0, ordinal=1)),
        world(holding(commit(1), boot="another"), *followers()[1:]),
    ],
    ids=["killed", "deleted", "replaced", "restarted in place"],
)
def test_a_leader_that_is_gone_is_deposed_in_a_term_of_its_own(what):
    status = decided(running(), what).status
    assert (status.term, status.aggregator.boot_id, status.aggregator.leader) == (TERM + 1, None, None)
    assert status.condition(ConditionType.AGGREGATOR_READY).reason == Reason.LEADER_LOST


def test_a_leader_that_does_not_answer_for_a_while_is_deposed():
    job = running_round(running())
    what = world(*followers())
    asked = only(decided(job, what), OpenRound)
    silent = what.failing(asked)
    assert decided(job, silent, now=EPOCH + timedelta(seconds=4)).status.term == TERM
    assert decided(job, silent, now=EPOCH + timedelta(seconds=5)).status.term == TERM + 1


def test_a_leader_that_refuses_to_lead_is_deposed_unless_its_disk_is_full():
    what = world(*(holding(commit(1), index=index, bound=0) for index in range(3)))
    appoint = only(decided(running(), what), Appoint, lambda action: action.pod.incarnation == "aggregator-0-0")
    assert decided(running(), what.failing(appoint, "wrong-base")).status.term == TERM + 1
    status = decided(running(), what.failing(appoint, "storage-full", "no space left")).status
    assert (status.term, status.reason) == (TERM, Reason.CHECKPOINT_FAILED)
    assert "no space left" in status.message


def test_a_higher_term_of_any_aggregator_is_superseded():
    states = (*followers()[:2], holding(commit(1), index=2, term=9, bound=9))
    assert decided(running(), world(*states)).status.term == 10


def test_a_round_waiting_for_standbys_is_watched_and_reported():
    view = RoundView(
        round=2,
        state=RoundState.COMMITTING,
        term=TERM,
        attempt=1,
        boot_id="boot-0",
        replication=ReplicationView(holders=1, needed=2, seconds=6.0),
        standbys=[StandbyView(name="aggregator-1", committed=1, silent_seconds=30.0)],
    )
    leading, *others = followers()
    decision = decided(running_round(running()), world(replace(leading, round=view), *others))
    assert only(decision, WatchRound).round == 2
    assert (decision.status.condition(ConditionType.PROGRESSING).reason) == Reason.REPLICATION_PENDING
    assert "on 1 of 2 needed aggregators" in decision.status.condition(ConditionType.PROGRESSING).message
    (standby,) = decision.status.aggregator.standbys
    assert (standby.committed, standby.silent_since) == (1, EPOCH - timedelta(seconds=30))
    appoint = only(decision, Appoint)
    assert appoint.pod.incarnation == "aggregator-1-0", "an unresponsive standby is notified of the leader again"


def test_another_jobs_folder_on_any_replica_fails_the_job():
    foreign = holding(commit(1), index=2)
    foreign = replace(foreign, state=foreign.state.model_copy(update={"job_uid": "another"}))
    status = decided(running(), world(*followers()[:2], foreign)).status
    assert (status.phase, status.reason) == (Phase.FAILED, Reason.FOREIGN_VOLUME)
