"""Each oracle accepts an undisturbed run and detects the violations that it is designed for."""

from collections import Counter
from dataclasses import replace

import pytest

from fedjob_operator._api.status import Condition, FederatedJobStatus
from fedjob_operator._api.status_models import CommittedModel
from fedjob_operator._api.status_rounds import RecentRound, Rounds
from fedjob_operator._api.types import ConditionStatus as Is
from fedjob_operator._api.types import Phase
from tests.faults.allowances import Allowance
from tests.faults.evidence import Evidence, StatusSeen
from tests.faults.oracles import (
    converges,
    few_writes,
    lost_rounds,
    monotonic,
    no_leaks,
    nothing_left,
    repeated_work,
    rounds_once,
    violations,
)
from tests.support.builders import EPOCH, chain_digest, digest_of, record

CLIENTS = (0, 1, 2)
STRICT = Allowance()
OTHERS_MAY_REPORT = Allowance(same_reporters=False)


def recent(number, *contributors, digest=None):
    return RecentRound(number=number, digest=digest or chain_digest(number), contributors=contributors)


def complete(status=Is.TRUE):
    return Condition(type="Complete", status=status, reason="AllRoundsDone", last_transition_time=EPOCH)


BASE = Evidence(
    status=FederatedJobStatus(
        phase=Phase.COMPLETE,
        reason="AllRoundsDone",
        term=1,
        rounds=Rounds(committed=2, total=2),
        model=CommittedModel(round=2, digest=chain_digest(2)),
        conditions=(complete(),),
        recent_rounds=(recent(0, 0), recent(1, *CLIENTS), recent(2, *CLIENTS)),
    ),
    history=(StatusSeen(1, -1, 100), StatusSeen(1, 0, 200), StatusSeen(1, 1, 300), StatusSeen(1, 2, 400)),
    rounds=(record(0, 0), record(1, *CLIENTS), record(2, *CLIENTS)),
    trainings=Counter((client, number) for client in CLIENTS for number in (1, 2)),
    writes=20,
    texts={"aggregator.log": "round 1 is committed"},
    secrets={"the token": "s3cret"},
)


def having(**status):
    return replace(BASE, status=BASE.status.model_copy(update=status))


def logged(*rounds, **fields):
    return replace(BASE, rounds=rounds, **fields)


def the_only_problem(problems):
    assert len(problems) == 1, problems
    return problems[0]


def test_an_undisturbed_run_passes_all_oracles():
    assert violations(BASE, BASE, STRICT) == []
    assert (lost_rounds(BASE), repeated_work(BASE)) == (0, 0)


def test_every_violation_begins_with_the_name_of_its_oracle():
    reported = violations(BASE, replace(BASE, leftovers=("pod j-client-0-0",)), STRICT)
    assert reported == ["O3 nothing left: pod j-client-0-0 is still there after the job was deleted"]


def status_with(row):
    """Return the baseline status with a different last round."""
    return BASE.status.model_copy(update={"recent_rounds": (*BASE.status.recent_rounds[:2], row)})


OTHER = digest_of("other")


@pytest.mark.parametrize(
    ("oracle", "run", "what"),
    [
        (converges, having(phase=Phase.FAILED), "phase"),
        (converges, having(reason="StopReached"), "reason"),
        (converges, having(rounds=Rounds(committed=1, total=2)), "committed rounds"),
        (converges, having(conditions=(complete(Is.FALSE),)), "conditions"),
        (converges, having(model=CommittedModel(round=2, digest=OTHER)), "model"),
        (rounds_once, logged(*BASE.rounds[:2], record(2, *CLIENTS, parent=OTHER)), "was committed on"),
        (
            rounds_once,
            logged(*BASE.rounds[:2], record(2, 0, 1), status=status_with(recent(2, 0, 1))),
            "reported in round 2",
        ),
        (rounds_once, replace(BASE, trainings=BASE.trainings + Counter({(1, 2): 1})), "client 1 trained 2 times"),
        (rounds_once, replace(BASE, trainings=BASE.trainings - Counter({(2, 1): 1})), "did not train"),
        (nothing_left, replace(BASE, leftovers=("run/lock",)), "run/lock"),
        (monotonic, replace(BASE, history=(*BASE.history, StatusSeen(0, 2, 400))), "the term went back"),
        (monotonic, replace(BASE, history=(*BASE.history, StatusSeen(1, 1, 400))), "committed rounds went back"),
        (monotonic, replace(BASE, history=(*BASE.history, StatusSeen(1, 2, STRICT.status_bytes + 1))), "bytes"),
        (monotonic, replace(BASE, history=()), "no version of the status was seen"),
        (no_leaks, replace(BASE, texts={}), "nothing was checked"),
        (no_leaks, replace(BASE, secrets={}), "nothing was checked"),
    ],
)
def test_each_oracle_detects_its_violations(oracle, run, what):
    assert what in the_only_problem(oracle(BASE, run, STRICT))


def test_final_readiness_may_differ():
    absent = Condition(type="ClientsReady", status=Is.FALSE, reason="WaitingForClients", last_transition_time=EPOCH)
    assert converges(BASE, having(conditions=(complete(), absent)), STRICT) == []


def test_a_different_model_is_accepted_if_other_clients_may_report():
    other = having(model=CommittedModel(round=2, digest=digest_of("other")))
    assert converges(BASE, other, OTHERS_MAY_REPORT) == []


def test_a_fatal_fault_must_end_the_job_with_its_reason():
    allowance = Allowance(end=("Failed", "CheckpointLost"))
    assert converges(BASE, having(phase=Phase.FAILED, reason="CheckpointLost"), allowance) == []
    assert converges(BASE, BASE, allowance)
    assert converges(BASE, having(phase=Phase.FAILED, reason="QuorumLost"), allowance)


@pytest.mark.parametrize(
    "numbers",
    [(0, 1), (0, 2, 1), (0, 1, 1, 2), (1, 2), ()],
    ids=["lost", "reordered", "repeated", "begun late", "none"],
)
def test_non_consecutive_rounds_are_rejected(numbers):
    rounds = [record(number, *(CLIENTS if number else (0,))) for number in numbers]
    assert any("were committed" in reported for reported in rounds_once(BASE, logged(*rounds), OTHERS_MAY_REPORT))


def test_a_failed_job_may_end_early_but_not_out_of_order():
    allowance = Allowance(end=("Failed", "CheckpointLost"))
    status = BASE.status.model_copy(update={"recent_rounds": BASE.status.recent_rounds[:2]})
    assert rounds_once(BASE, logged(*BASE.rounds[:2], status=status), allowance) == []
    assert rounds_once(BASE, logged(BASE.rounds[0], BASE.rounds[2]), allowance)


def test_another_model_of_the_same_clients_is_refused_even_where_others_may_report():
    status = status_with(recent(2, *CLIENTS, digest=OTHER))
    other = logged(*BASE.rounds[:2], record(2, *CLIENTS, digest=OTHER), status=status)
    assert "by the same clients" in the_only_problem(rounds_once(BASE, other, OTHERS_MAY_REPORT))


def test_a_round_without_the_metrics_of_the_same_model_is_refused():
    evaluated = logged(*BASE.rounds[:2], record(2, *CLIENTS, metrics={"loss": 0.5}))
    assert "has metrics None" in the_only_problem(rounds_once(evaluated, BASE, STRICT))


def test_other_reporters_are_accepted_where_the_fault_may_keep_some_from_reporting():
    fewer = logged(*BASE.rounds[:2], record(2, 0, 1), status=status_with(recent(2, 0, 1)))
    assert rounds_once(BASE, fewer, OTHERS_MAY_REPORT) == []


def test_a_status_that_contradicts_the_round_log_is_rejected():
    rows = BASE.status.recent_rounds
    assert rounds_once(BASE, having(recent_rounds=(*rows[:2], recent(2, 0, 1))), STRICT)
    assert rounds_once(BASE, having(recent_rounds=(*rows, recent(3, *CLIENTS))), STRICT)


def test_a_second_training_is_accepted_where_its_client_died():
    again = replace(BASE, trainings=BASE.trainings + Counter({(1, 2): 1}))
    assert repeated_work(again) == 1
    died = replace(again, died=Counter({(1, 2): 1}))
    assert rounds_once(BASE, died, STRICT) == []
    assert repeated_work(died) == 0


@pytest.mark.parametrize(("writes", "passes"), [(16, True), (24, True), (15, False), (25, False), (0, False)])
def test_writes_stay_within_a_fifth(writes, passes):
    assert (few_writes(BASE, replace(BASE, writes=writes), STRICT) == []) is passes


def test_writes_stay_within_a_fifth_and_the_allowance_of_the_fault():
    allowance = Allowance(writes=10)
    assert few_writes(BASE, replace(BASE, writes=34), allowance) == []
    the_only_problem(few_writes(BASE, replace(BASE, writes=35), allowance))


def test_a_leaked_secret_is_reported_without_its_value():
    reported = the_only_problem(no_leaks(BASE, replace(BASE, texts={"client-0.log": "with s3cret in it"}), STRICT))
    assert reported == "the token is in client-0.log"


def test_rounds_in_the_status_but_not_in_the_log_are_counted_as_lost():
    assert lost_rounds(logged(*BASE.rounds[:1])) == 2


def test_rounds_that_are_in_the_log_twice_are_counted_as_repeated():
    assert repeated_work(logged(*BASE.rounds, BASE.rounds[-1])) == 1
