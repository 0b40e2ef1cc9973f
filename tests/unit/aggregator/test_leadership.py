"""Leadership and commit rules for replicated aggregators."""

from types import SimpleNamespace

import pytest

from fedjob_aggregator.replica import Replica
from fedjob_aggregator.rounds.machine import State
from fedjob_protocol.aggregator_api import Acknowledgement, Commit, Leadership, Progress
from fedjob_protocol.errors import ErrorCode
from tests.unit.aggregator.builders import BOOT, JOB, sha
from tests.unit.aggregator.test_machine import code_of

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


def standing(name=NAMES[0], newest=COMMIT):
    return Replica(SimpleNamespace(newest=newest), None, name=name, boot_id=BOOT, clock=Clock())


def appointed(replica, said):
    assert replica.is_new(said)
    replica.appoint(said)
    return replica


def leader(*, newest=COMMIT, **changes):
    return appointed(standing(newest=newest), leadership(**changes))


def seen(term):
    """Return the state of a machine that has seen this term."""
    return State(boot_id=BOOT, term=term)


def progress(newest=COMMIT, *, term=1, **changes):
    return Progress(**({"job_uid": JOB, "term": term, "boot_id": BOOT, "newest": newest} | changes))


def test_only_the_appointed_replica_leads_until_it_sees_a_higher_term():
    assert code_of(standing().check_leads, seen(0)) is ErrorCode.NOT_LEADER
    assert leader().leads(seen(1))
    assert not leader().leads(seen(2))
    assert code_of(leader().check_leads, seen(2)) is ErrorCode.UNAVAILABLE
    follower = appointed(standing(NAMES[1]), leadership())
    assert not follower.leads(seen(1))
    assert code_of(follower.check_leads, seen(1)) is ErrorCode.NOT_LEADER


@pytest.mark.parametrize(
    ("who", "said", "code"),
    [
        pytest.param(leader(), leadership(NAMES[1]), ErrorCode.ROUND_CONFLICT, id="a second leader in a term"),
        pytest.param(standing(), leadership(boot="another"), ErrorCode.WRONG_BOOT, id="another run was chosen"),
        pytest.param(standing("stranger"), leadership(), ErrorCode.FORBIDDEN, id="another job"),
    ],
)
def test_an_invalid_appointment_is_rejected(who, said, code):
    assert code_of(who.is_new, said) is code


def test_a_late_copy_of_an_election_or_of_an_appointment_changes_nothing():
    assert not leader().is_new(leadership(None))
    assert not leader().is_new(leadership(committed={"round": 0, "digest": sha(0)}))


def test_an_election_in_a_higher_term_deposes_any_leader():
    who = appointed(leader(), leadership(None, term=2))
    assert code_of(who.check_leads, seen(2)) is ErrorCode.UNAVAILABLE


@pytest.mark.parametrize(("count", "others"), [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2)])
def test_a_majority_counts_the_leader_itself(count, others):
    who = leader(count=count)
    for number in range(others):
        assert not who.counts(seen(1)), f"{number} others are enough of {count}"
        who.hear(NAMES[number + 1], progress(), seen(1))
    assert who.counts(seen(1))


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
    who = leader()
    who.hear(NAMES[1], progress(held), seen(1))
    assert not who.counts(seen(1))


def test_an_earlier_leaders_commit_counts_only_when_stamped_with_the_current_term():
    for newest, counts in ((COMMIT, False), (COMMIT.model_copy(update={"term": 2}), True)):
        who = leader(term=2, newest=newest)
        who.hear(NAMES[1], progress(newest, term=2), seen(2))
        assert who.counts(seen(2)) is counts


def test_a_complete_record_counts_once_it_is_in_enough_logs():
    who = leader()
    who.hear(NAMES[1], progress(closed=2), seen(1))
    assert who.counts(seen(1))
    assert not who.counts(seen(1), closed=True)
    who.hear(NAMES[1], progress(closed=3), seen(1))
    assert who.counts(seen(1), closed=True)


@pytest.mark.parametrize(
    ("name", "said", "code"),
    [
        ("stranger", progress(term=2), ErrorCode.FORBIDDEN),
        (NAMES[0], progress(term=2), ErrorCode.FORBIDDEN),
        (NAMES[1], progress(term=2, boot_id="another"), ErrorCode.WRONG_BOOT),
        (NAMES[1], progress(term=3), ErrorCode.NOT_LEADER),
        (NAMES[1], progress(term=1), ErrorCode.STALE_TERM),
    ],
)
def test_the_leader_accepts_reports_from_its_own_standbys_only(name, said, code):
    assert code_of(leader(term=2).hear, name, said, seen(2)) is code


def test_reports_are_discarded_when_the_leader_changes():
    who = leader()
    who.hear(NAMES[1], progress(), seen(1))
    for said, committed in ((leadership(term=2), 3), (leadership(NAMES[1], term=3), None), (leadership(term=4), -1)):
        appointed(who, said)
        assert next((view.committed for view in who.standbys()), None) == committed


def test_the_leader_reports_progress_and_last_contact_of_each_standby(monkeypatch):
    who = leader()
    monkeypatch.setattr(Clock, "now", 10.0)
    who.hear(NAMES[1], progress(), seen(1))
    monkeypatch.setattr(Clock, "now", 12.5)
    assert [(view.name, view.committed, view.silent_seconds) for view in who.standbys()] == [
        (NAMES[1], 3, 2.5),
        (NAMES[2], -1, 12.5),
    ]
