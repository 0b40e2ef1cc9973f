"""Model check of the real operator loop, the real aggregator and the task machine of clients under random faults.

Everything runs in virtual time. A schedule's seed determines its faults and their timing: the operator is killed
between any two effects, is duplicated (the old one continues with stale state), or loses a race for the status; the
aggregator is killed or restarted in place and keeps only its disk; clients and the evaluator are killed; calls are
dropped, duplicated, delayed past their timeout, or lose their response; the disk is full; a user suspends and resumes
the job, adds rounds, or edits the deadline. `tests.support.world.invariants` checks every step. A failure reports its
schedule and a minimal set of faults. Reproduce it with ``play(setting, seed, baseline, faults=exactly(faults))``.

Schedules use plain seeds because Hypothesis took three times as long per schedule and found fewer bugs in the same
number of schedules (it never found the missing term fence). `tests.support.world.simulation` provides shrinking.

FEDJOB_MODEL_CHECK_SCHEDULES sets the number of schedules with ``--whole``. The last tests break each rule in turn, to
check that some schedule detects it.
"""

import os
import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from random import Random
from typing import Final

import pytest

from fedjob_aggregator._rounds.events import Claim, Event, Open
from fedjob_aggregator._rounds.machine import step as real_step
from fedjob_aggregator._rounds.state import LastRound, State
from fedjob_aggregator._rounds.transition import Step
from fedjob_client._tasks import machine as task_machine
from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.decide import decide
from fedjob_operator._core.state.context import Platform
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import JobBuilder, a_job
from tests.support.world import clients
from tests.support.world.clients import Behaviour
from tests.support.world.driver import Store
from tests.support.world.simulation import Faults, exactly, late_requests, no_faults
from tests.support.world.world import (
    FailedScheduleError,
    Outcome,
    Setting,
    World,
    check,
    check_outcome,
    explained,
    play,
    undisturbed,
)

pytestmark = pytest.mark.timeout(900)  # the number of steps is limited; a timeout would look like a job that hangs
CLUSTER: Final = Platform(images=Images(client="client:1", aggregator="aggregator:1"))
SCHEDULES: Final = int(os.environ.get("FEDJOB_MODEL_CHECK_SCHEDULES", "1560"))


def unclaimed() -> JobBuilder:
    return a_job().with_status(term=0)


def setting(name: str, job: JobBuilder, *, reaching: tuple[str, ...] = (), **fields) -> Setting:
    built = job.build()
    reaches = frozenset({"a new operator", "a new attempt", "a round of an earlier term", *reaching})
    num_clients = built.spec.client_groups[0].replicas
    return Setting(name=name, job=built, num_clients=num_clients, reaches=reaches, **fields)


SETTINGS: Final = (
    setting("all clients take part", unclaimed().clients(3)),
    setting("two of five are selected", unclaimed().clients(5).policy(clientsPerRound=2)),
    setting(
        "evaluated, with patience",
        unclaimed().clients(3).policy(clientsPerRound=2).evaluated().objective().having(stop={"patienceRounds": 9}),
    ),
    setting(
        "the training diverges",
        unclaimed().rounds(3).clients(2).evaluated().objective(),
        behaviour=Behaviour(diverged=2),
        reaching=("a round from the best model",),
    ),
    setting(
        "evaluations time out",
        unclaimed().rounds(1).clients(2).evaluated(deadlineSeconds=1),
        behaviour=Behaviour(evaluate_seconds=2.5),
        reaching=("a round without evaluation",),
    ),
    setting(
        "over-selection",
        unclaimed().rounds(1).clients(4).policy(clientsPerRound=2, overSelect=1, minReports=1),
        is_fixed=False,
    ),
    setting(
        "clients are lost permanently",
        unclaimed().clients(4, backoffLimit=0).policy(clientsPerRound=2, minReports=1),
        spare=2,
        reaching=("a lost client", "a failed client"),
        is_fixed=False,
    ),
    setting(
        "the deadline is short",
        unclaimed().clients(3).policy(minReports=2, deadlineSeconds=5),
        behaviour=Behaviour(train_seconds=5.5),
        reaching=("a failed client", "a resample"),
        is_fixed=False,
    ),
    setting(
        "suspended, on a cluster",
        unclaimed().clients(3).evaluated(periodRounds=2),
        platform=CLUSTER,
        reaching=("a suspension", "an abandoned round"),
    ),
    setting(
        "rounds are raised",
        unclaimed().clients(4).policy(clientsPerRound=2).evaluated(periodRounds=2),
        platform=CLUSTER,
        raised_to=3,
        reaching=("a suspension",),
    ),
    setting(
        "on-demand pods with two GPUs",
        unclaimed().clients(6).policy(clientsPerRound=4).having(clientPods="PerRound").evaluated(),
        platform=CLUSTER,
        gpus=2,
        reaching=("a suspension", "an abandoned round"),
    ),
    setting(
        "on-demand pods, lost clients",
        unclaimed().clients(5, backoffLimit=0).policy(clientsPerRound=3, minReports=1).having(clientPods="PerRound"),
        spare=2,
        gpus=2,
        is_fixed=False,
        reaching=("a failed client",),
    ),
    setting(
        "one client is poisonous, one fails",
        unclaimed().rounds(1).clients(4).policy(minReports=2),
        behaviour=Behaviour(poisonous=frozenset({1}), failing=frozenset({2})),
        reaching=("a failed client",),
    ),
    replace(
        setting("late requests of operators", unclaimed().clients(3), faults=late_requests),
        reaches=frozenset({"a new operator"}),
    ),
)


SEEDS: Final = range(-(-SCHEDULES // len(SETTINGS)))
"""Seeds for each setting."""


@pytest.mark.parametrize("which", SETTINGS, ids=lambda which: which.name)
def test_every_round_is_committed_once_in_a_sample_of_schedules(which):
    baseline = undisturbed(which)
    disturbed = (seed for seed in SEEDS if check(which, seed, baseline).faults)
    assert len(list(islice(disturbed, 2))) == 2


@pytest.mark.slow
@pytest.mark.parametrize("which", SETTINGS, ids=lambda which: which.name)
def test_every_round_is_committed_once_under_any_faults(which, pytestconfig):
    baseline = undisturbed(which)
    seen = set[str]()
    for seed in SEEDS:
        if seed >= 12 and which.reaches <= seen and not pytestconfig.getoption("--whole"):
            break  # further seeds are only for rare events
        seen |= {*seen_in(check(which, seed, baseline))}
    missed = which.reaches - seen
    assert not missed, f"no schedule covered: {', '.join(sorted(missed))}"


@pytest.mark.costly
@pytest.mark.parametrize("schedules", [1, pytest.param(6, marks=pytest.mark.slow)])
def test_on_demand_pods_give_the_same_model_and_request_only_one_rounds_resources(schedules):
    job = unclaimed().rounds(4).clients(8).policy(clientsPerRound=4).evaluated()
    baseline = undisturbed(setting("permanent pods", job))
    on_demand = setting("on demand", job.having(clientPods="PerRound"), gpus=2)
    for seed in range(schedules):
        world = World(on_demand, seed, faults=no_faults)
        check_outcome(on_demand, world.run(), baseline, title=f"on demand, seed {seed}")
        assert (world.pods.max_held, world.pods.max_clients) == (2, 4)


@pytest.mark.costly
@pytest.mark.parametrize("schedules", [2, pytest.param(20, marks=pytest.mark.slow)])
def test_a_takeover_during_a_wave_causes_no_retraining(schedules):
    """Clients that have reported have no pod by then, and their work is in the sums."""
    on_demand = setting(
        "on demand", unclaimed().rounds(4).clients(6).policy(clientsPerRound=4).having(clientPods="PerRound")
    )
    baseline = undisturbed(on_demand)
    killed = 0

    def dying(rng: Random) -> Faults:
        return Faults(rng=rng, rates={"operator killed": 0.02, "operator doubled": 0.05}, budget=6)

    for seed in range(schedules):
        world = World(replace(on_demand, gpus=2, platform=CLUSTER), seed, faults=dying)
        world.shares_machine = False  # or the clients would end with the operator
        trained = list[tuple[int, int]]()
        report = world.invariants.trained

        def record(boot: str, index: int, number: int, trained=trained, report=report) -> None:
            report(boot, index, number)
            trained.append((index, number))

        world.invariants.trained = record
        outcome = world.run()
        check_outcome(on_demand, outcome, baseline, title=f"seed {seed}")
        killed += len(outcome.faults)
        assert len(trained) == len(set(trained)), f"seed {seed}: {sorted(trained)}"
    assert killed > schedules, "too few operators were killed"


def seen_in(outcome: Outcome) -> Iterator[str]:
    """Return the events that a schedule covered, to detect a model check that makes no progress."""
    records, rounds = outcome.records[1:], outcome.status.recent_rounds
    if outcome.status.term > 1:
        yield "a new operator"
    if any(record.attempt > 1 for record in records):
        yield "a new attempt"
    if any(record.resample > 0 for record in records):
        yield "a resample"
    if any(record.base is not None and record.base.round == 1 for record in records):
        yield "a round from the best model"
    suspended = outcome.status.condition(ConditionType.SUSPENDED)
    if suspended and suspended.reason == Reason.RESUMED:
        yield "a suspension"
        if any(record.attempt > 1 for record in records):
            yield "an abandoned round"
    if outcome.status.clients.lost:
        yield "a lost client"
    if any(record.failed for record in records):
        yield "a failed client"
    if any(record.expects_evaluation and not record.metrics for record in records):
        yield "a round without evaluation"
    if any(record.term != outcome.status.term for record in records) and rounds:
        yield "a round of an earlier term"


# The checks themselves are checked: with a broken rule, some schedule has to fail.


def is_found(which: Setting, *, within: int, **rules) -> bool:
    baseline = undisturbed(which)
    return any(failed(which, seed, baseline, **rules) for seed in range(within))


def failed(which: Setting, seed: int, baseline: Outcome, **rules) -> FailedScheduleError | None:
    try:
        play(which, seed, baseline, **rules)
    except FailedScheduleError as error:
        return error
    return None


def first_failure(settings=SETTINGS, **rules) -> FailedScheduleError | None:
    """Explain the first of the schedules above that fails with a broken rule; return ``None`` if all pass."""
    for which in settings:
        baseline = undisturbed(which)
        for seed in SEEDS[:38]:
            if error := failed(which, seed, baseline, **rules):
                return explained(error, which, seed, baseline, **rules)
    return None


def without_compare_and_set(state: State, event: Event) -> Step:
    """Trust the caller's last committed round instead of comparing it with the stored one."""
    if isinstance(event, Open) and event.spec.base and state.last and event.round <= state.committed:
        believed = state.last.record.model_copy(
            update={"round": event.spec.base.round, "digest": event.spec.base.digest}
        )
        state = replace(state, last=LastRound(record=believed, state=RoundState.EVALUATED), current=None)
    return real_step(state, event)


def without_term_fence(state: State, event: Event) -> Step:
    """Accept commands from lower terms too."""
    if isinstance(event, Claim):
        return Step(state=replace(state, job_uid=event.job_uid, term=max(state.term, event.term)))
    return real_step(state, event)


class StoreWithoutVersions(Store):
    """A store in which the last writer wins, regardless of version."""

    def is_stale(self, job: FederatedJob) -> bool:
        return False


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "message"),
    [
        ({"machine": without_compare_and_set}, "after round|never finished|had an effect after|is the last committed"),
        ({"machine": without_term_fence}, "the aggregator: .* of term .* had an effect after"),
        ({"store": StoreWithoutVersions}, "the .* went back|a finished job was changed"),
    ],
    ids=["compare-and-set", "term fence", "resource version"],
)
def test_breaking_any_ordering_rule_fails_a_schedule(rules, message):
    error = first_failure(**rules)
    assert error is not None, "no schedule triggered a failure"
    assert re.search(message, str(error))
    assert error.faults, "it fails without any fault"


@pytest.mark.slow
def test_a_client_that_follows_a_lower_term_is_detected(monkeypatch):
    real = task_machine.check_admission

    def lenient(task, new):
        if new.posted.destination.term >= task.posted.destination.term:
            real(task, new)

    monkeypatch.setattr(task_machine, "check_admission", lenient)
    error = first_failure(SETTINGS[-1:])  # it takes late requests
    assert error is not None
    assert re.search(r"client \d: a task of term \d+ had an effect after", str(error))


@pytest.mark.slow
def test_an_aggregator_without_compare_and_set_is_found_by_late_copies():
    """A delayed duplicate of a round's open request coincides with the updates of that round's stragglers."""
    which = setting("stragglers", unclaimed().clients(4).policy(clientsPerRound=1, overSelect=3), is_fixed=False)

    def late_copies(rng: Random) -> Faults:
        return Faults(rng=rng, rates={"request duplicated": 0.5}, budget=50)

    assert is_found(which, within=100, faults=late_copies, machine=without_compare_and_set)
    assert not is_found(which, within=20, faults=late_copies)


@pytest.mark.costly
@pytest.mark.parametrize("schedules", [2, pytest.param(20, marks=pytest.mark.slow)])
def test_a_schedule_is_reproducible_from_its_faults(schedules):
    which = SETTINGS[1]
    baseline = undisturbed(which)
    for seed in range(schedules):
        outcome = play(which, seed, baseline)
        assert play(which, seed, baseline, faults=exactly(outcome.faults)) == outcome


@pytest.mark.costly
def test_an_operator_that_acts_before_its_intent_is_written_is_detected():
    def hasty(job, seen, now, platform):
        decision = decide(job, seen, now, platform=platform)
        ahead = decide(job.model_copy(update={"status": decision.status}), seen, now, platform=platform)
        return replace(decision, actions=ahead.actions)

    assert is_found(SETTINGS[0], within=20, decide_=hasty)


def test_an_operator_that_resamples_after_a_restart_is_detected():
    def fickle(job, seen, now, platform):
        decision = decide(job, seen, now, platform=platform)
        current = decision.status.current_round
        if current is None or current.number == 0 or current.attempt == 1:
            return decision
        moved = current.model_copy(update={"selected": tuple((index + 1) % 5 for index in current.selected)})
        return replace(decision, status=decision.status.model_copy(update={"current_round": moved}))

    assert is_found(SETTINGS[1], within=100, decide_=fickle)


@pytest.mark.costly
def test_a_client_that_trains_again_for_every_task_is_detected(monkeypatch):
    real = clients.accept
    monkeypatch.setattr(clients, "accept", lambda _, new: real(None, new))
    assert is_found(SETTINGS[0], within=100)
