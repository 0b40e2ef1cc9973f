"""Leadership and commit rules for replicated aggregators."""

from types import SimpleNamespace

import pytest

from fedjob_aggregator._replication.replica import Replica
from fedjob_aggregator._rounds.state import State
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol.aggregator_api import Acknowledgement, Commit, Leadership, Progress
from tests.unit.aggregator.builders import BOOT, JOB, sha
from tests.unit.aggregator.rounds.test_machine import code_of

NAMES = ("aggregator-0", "aggregator-1", "aggregator-2", "aggregator-3", "aggregator-4")
COMMIT = Commit(round=3, digest=sha(3), parent=sha(2), term=1)


def leadership(leader=NAMES[0], *, term=1, count=3, boot=BOOT, **changes):
    values = {"job_uid": JOB, "term": term, "replicas": NAMES[:count]}
    if leader is not None:
        values |= {"leader": leader, "leader_boot_id": boot, "leader_url": "http://leader"}
    return Leadership(**(values | changes))


class Clock:
    now = 0.0

    def __call__(self):
        return self.now


def a_replica(name=NAMES[0], newest=COMMIT):
    return Replica(SimpleNamespace(newest=newest), None, name=name, boot_id=BOOT, clock=Clock())


def appointed(replica, message):
    assert replica.is_new(message)
    replica.appoint(message)
    return replica


def leader(*, newest=COMMIT, **changes):
    return appointed(a_replica(newest=newest), leadership(**changes))


def seen(term):
    """Return the state of a machine that has seen this term."""
    return State(boot_id=BOOT, term=term)


def progress(newest=COMMIT, *, term=1, **changes):
    return Progress(**({"job_uid": JOB, "term": term, "boot_id": BOOT, "newest": newest} | changes))


def test_only_the_appointed_replica_leads_until_it_sees_a_higher_term():
    assert code_of(a_replica().check_leads, seen(0)) is ErrorCode.NOT_LEADER
    assert leader().leads(seen(1))
    assert not leader().leads(seen(2))
    assert code_of(leader().check_leads, seen(2)) is ErrorCode.UNAVAILABLE
    follower = appointed(a_replica(NAMES[1]), leadership())
    assert not follower.leads(seen(1))
    assert code_of(follower.check_leads, seen(1)) is ErrorCode.NOT_LEADER


@pytest.mark.parametrize(
    ("replica", "message", "code"),
    [
        pytest.param(leader(), leadership(NAMES[1]), ErrorCode.ROUND_CONFLICT, id="a second leader in a term"),
        pytest.param(a_replica(), leadership(boot="another"), ErrorCode.WRONG_BOOT, id="another run was chosen"),
        pytest.param(a_replica("stranger"), leadership(), ErrorCode.FORBIDDEN, id="another job"),
    ],
)
def test_an_invalid_appointment_is_rejected(replica, message, code):
    assert code_of(replica.is_new, message) is code


def test_a_late_copy_of_an_election_or_of_an_appointment_changes_nothing():
    assert not leader().is_new(leadership(None))
    assert not leader().is_new(leadership(committed={"round": 0, "digest": sha(0)}))


def test_an_election_in_a_higher_term_deposes_any_leader():
    replica = appointed(leader(), leadership(None, term=2))
    assert code_of(replica.check_leads, seen(2)) is ErrorCode.UNAVAILABLE


@pytest.mark.parametrize(("count", "others"), [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2)])
def test_a_majority_counts_the_leader_itself(count, others):
    replica = leader(count=count)
    for number in range(others):
        assert not replica.counts(seen(1)), f"{number} others are enough of {count}"
        replica.hear(NAMES[number + 1], progress(), seen(1))
    assert replica.counts(seen(1))


def test_without_acknowledgement_a_commit_counts_at_once_unless_a_higher_term_was_seen():
    alone = leader(acknowledgement=Acknowledgement.NONE)
    assert alone.counts(seen(1))
    assert not alone.counts(seen(2))


@pytest.mark.parametrize(
    "held",
    [
        None,
        COMMIT.model_copy(update={"round": 2}),
        COMMIT.model_copy(update={"digest": sha(9)}),
        COMMIT.model_copy(update={"term": 2}),
    ],
)
def test_a_diverged_standby_acknowledges_nothing(held):
    replica = leader()
    replica.hear(NAMES[1], progress(held), seen(1))
    assert not replica.counts(seen(1))


def test_an_earlier_leaders_commit_counts_only_when_stamped_with_the_current_term():
    for newest, counts in ((COMMIT, False), (COMMIT.model_copy(update={"term": 2}), True)):
        replica = leader(term=2, newest=newest)
        replica.hear(NAMES[1], progress(newest, term=2), seen(2))
        assert replica.counts(seen(2)) is counts


def test_a_complete_record_counts_once_it_is_in_enough_logs():
    replica = leader()
    replica.hear(NAMES[1], progress(closed=2), seen(1))
    assert replica.counts(seen(1))
    assert not replica.counts(seen(1), closed=True)
    replica.hear(NAMES[1], progress(closed=3), seen(1))
    assert replica.counts(seen(1), closed=True)


@pytest.mark.parametrize(
    ("name", "message", "code"),
    [
        ("stranger", progress(term=2), ErrorCode.FORBIDDEN),
        (NAMES[0], progress(term=2), ErrorCode.FORBIDDEN),
        (NAMES[1], progress(term=2, boot_id="another"), ErrorCode.WRONG_BOOT),
        (NAMES[1], progress(term=3), ErrorCode.NOT_LEADER),
        (NAMES[1], progress(term=1), ErrorCode.STALE_TERM),
    ],
)
def test_the_leader_accepts_reports_from_its_own_standbys_only(name, message, code):
    assert code_of(leader(term=2).hear, name, message, seen(2)) is code


def test_reports_are_discarded_when_the_leader_changes():
    replica = leader()
    replica.hear(NAMES[1], progress(), seen(1))
    for message, committed in ((leadership(term=2), 3), (leadership(NAMES[1], term=3), None), (leadership(term=4), -1)):
        appointed(replica, message)
        assert next((view.committed for view in replica.standbys()), None) == committed


def test_the_leader_reports_progress_and_last_contact_of_each_standby(monkeypatch):
    replica = leader()
    monkeypatch.setattr(Clock, "now", 10.0)
    replica.hear(NAMES[1], progress(), seen(1))
    monkeypatch.setattr(Clock, "now", 12.5)
    assert [(view.name, view.committed, view.silent_seconds) for view in replica.standbys()] == [
        (NAMES[1], 3, 2.5),
        (NAMES[2], -1, 12.5),
    ]
