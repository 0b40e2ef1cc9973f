"""Background actions: deduplication, backoff after failures, and cancellation on close."""

import asyncio
import logging

import pytest

from fedjob_operator._core.state.actions import (
    AskClients,
    AskParty,
    CountExamples,
    CreatePod,
    DeletePod,
    OpenRound,
    ReadState,
    SendSeeds,
    WatchRound,
)
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._observations import Observations
from fedjob_operator._performer import (
    CREATIONS_AT_ONCE,
    FIRST_DELAY_SECONDS,
    GATHER_SECONDS,
    MAX_DELAY_SECONDS,
    SEEN_SECONDS,
    Performer,
)
from fedjob_operator._ports import CallError, NameInUseError
from fedjob_operator._reconcile import Reconciler
from fedjob_protocol._messages.host_api import ClientCount, CountRequest, Counts
from fedjob_protocol._messages.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol._privacy.secure_api import Purpose, Seeds, SumName
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.aggregator_api import RoundView, StorageProblem
from tests.support.builders import a_job, callee, decided, of_type, pod, seen
from tests.support.ports import FakePods, FakePrograms, FakeStore
from tests.support.virtual_time import now, settle
from tests.unit.operator.virtual import in_virtual_time

JOB = a_job().build()
READ = ReadState(pod=callee(PodRole.AGGREGATOR, "http://a", "aggregator-0-0"))
STATE = seen().aggregator().state
PODS = (pod(PodRole.AGGREGATOR),)


class Stage:
    """A performer with fake dependencies."""

    def __init__(self):
        self.pods, self.programs, self.observations = FakePods(), FakePrograms(), Observations()
        self.observations.look(PODS)
        self.wakes, self.woken = 0, asyncio.Event()
        loop = Reconciler(store=FakeStore(JOB), pods=self.pods, programs=self.programs, clock=now, on_change=print)
        self.performer = Performer(loop.perform, self.observations, self.wake, now)

    def wake(self):
        self.wakes += 1
        self.woken.set()

    async def start(self, action=READ):
        self.performer.start(JOB, [action])
        await settle()


@in_virtual_time
async def test_no_training_round_opens_before_its_volumes_are_retained():
    stage = Stage()
    for number, calls, kept in ((0, 1, 0), (1, 1, 0), (2, 2, 1)):
        job = a_job().in_round(number, 0, 1, 2).build()
        (opened,) = of_type(decided(job, seen().aggregator(committed=number - 1, term=1).ready(0, 1, 2)), OpenRound)
        stage.pods.problem = CallError("not now") if number == 1 else None
        await stage.start(opened)
        assert (len(stage.programs.calls), stage.pods.kept) == (calls, kept)
    await stage.performer.close()


@in_virtual_time
async def test_a_running_action_is_not_started_again():
    stage = Stage()
    await stage.start()
    await stage.start()
    assert stage.programs.called() == [READ.key]
    stage.programs.answer(READ.key, STATE)
    await settle()
    await stage.start()
    assert stage.programs.called() == [READ.key, READ.key]
    await stage.performer.close()


SUM = SumName(purpose=Purpose.UPDATE, round=1, attempt=1)
ROSTERS, REVEALS = (
    [AskParty(pod=pod(PodRole.CLIENT, index), sum=SUM, task=kind.model_construct(roster=())) for index in (0, 1)]
    for kind in (RosterTask, RevealTask)
)
MASKING, UNMASKING = (WatchRound(pod=READ.pod, round=1, attempt=1, phase=phase) for phase in ("Masking", "Unmasking"))
MASKED = PartyView(sum=SUM, is_masked=True)
SEED = MASKED.model_copy(update={"seed": "0" * 64})
SEEDS = SendSeeds(pod=READ.pod, round=1, seeds=Seeds(job_uid="u", term=1, attempt=1, boot_id="b", seeds={}))
COMMITTING = RoundView(round=1, state=RoundState.COMMITTING, term=1, attempt=1, boot_id="b")
AHEAD, NEEDED = (
    CountExamples(pod=pod(PodRole.CLIENT), request=CountRequest(job_uid="u", clients=(1, 2), is_ahead=is_ahead))
    for is_ahead in (True, False)
)
COUNTS = Counts(clients={1: ClientCount(), 2: ClientCount()})


@pytest.mark.parametrize(
    ("action", "answer", "wanted", "wakes"),
    [
        (ROSTERS[0], MASKED, ROSTERS, 0),
        (ROSTERS[0], MASKED, [ROSTERS[0], MASKING], 0),
        (ROSTERS[0], MASKED, [ROSTERS[0], UNMASKING], 1),
        (ROSTERS[0], MASKED, ROSTERS[:1], 1),
        (ROSTERS[0], PartyView(sum=SUM, reason="SealBroken"), [*ROSTERS, MASKING], 1),
        (REVEALS[0], SEED, [*REVEALS, UNMASKING], 0),
        (REVEALS[0], SEED, [REVEALS[0], UNMASKING], 1),
        (REVEALS[0], MASKED, REVEALS, 1),
        (SEEDS, COMMITTING, [SEEDS, UNMASKING], 0),
        (SEEDS, COMMITTING, [SEEDS], 1),
        (SEEDS, COMMITTING.model_copy(update={"storage": StorageProblem(message="", failures=1)}), [UNMASKING], 1),
        (AHEAD, COUNTS, [AHEAD], 0),
        (AHEAD, COUNTS, [NEEDED], 1),
        (AHEAD, Counts(clients={1: ClientCount()}), [AHEAD], 1),
        (NEEDED, COUNTS, [NEEDED], 1),
    ],
)
@in_virtual_time
async def test_an_answer_starts_a_pass_unless_the_next_step_waits_for_a_running_call(action, answer, wanted, wakes):
    stage = Stage()
    await stage.start(action)
    stage.performer.start(JOB, wanted)
    await settle()
    stage.programs.answer(action.key, answer)
    await settle()
    assert not stage.observations.look(PODS).failures
    assert stage.wakes == wakes
    await stage.performer.close()


@in_virtual_time
async def test_answers_to_a_statistic_share_a_pass_but_do_not_wait_long_for_each_other():
    stage, task = Stage(), StepTask.model_construct(purpose=Purpose.EVALUATION, round=1, clients=())
    asks = [AskClients(pod=pod(PodRole.CLIENT, index), task=task) for index in range(4)]
    stage.performer.start(JOB, asks)
    await settle()

    async def answer(*answered):
        for ask in answered:
            stage.programs.answer(ask.key, None)
            await settle()

    await answer(*asks[:2])
    assert stage.wakes == 0
    await asyncio.sleep(2 * GATHER_SECONDS)
    assert stage.wakes == 1
    stage.performer.start(JOB, asks[2:])
    await answer(*asks[2:])
    assert stage.wakes == 2
    stage.performer.start(JOB, [])
    await asyncio.sleep(2 * GATHER_SECONDS)
    assert stage.wakes == 2


@in_virtual_time
async def test_a_failure_is_reported_and_retried_after_a_delay():
    stage = Stage()
    await stage.start()
    stage.programs.fail(READ.key, CallError("refused", code="wrong-job"))
    await settle()
    failure = stage.observations.look(PODS).failures[READ.key]
    assert (failure.code, failure.message, failure.since) == ("wrong-job", "refused", now())
    assert stage.wakes == 1
    await stage.start()
    assert len(stage.programs.calls) == 1
    await asyncio.sleep(FIRST_DELAY_SECONDS)
    assert stage.wakes == 2
    await stage.start()
    assert len(stage.programs.calls) == 2
    await stage.performer.close()


@in_virtual_time
async def test_backoff_grows_up_to_a_limit():
    stage, loop = Stage(), asyncio.get_running_loop()
    waits = []
    for _ in range(12):
        await stage.start()
        failed = loop.time()
        stage.programs.fail(READ.key)
        await settle()
        stage.woken.clear()
        await stage.woken.wait()
        waits.append(loop.time() - failed)
    for count, waited in enumerate(waits):
        most = min(FIRST_DELAY_SECONDS * 2**count, MAX_DELAY_SECONDS)
        assert most / 2 - 1e-6 <= waited <= most + 1e-6


@in_virtual_time
async def test_a_success_resets_the_failure_count():
    stage = Stage()
    for answers in (False, False, True, False):
        await stage.start()
        if answers:
            stage.programs.answer(READ.key, STATE)
        else:
            stage.programs.fail(READ.key)
        await asyncio.sleep(MAX_DELAY_SECONDS)
    wakes = stage.wakes
    await stage.start()
    stage.programs.fail(READ.key)
    await settle()
    await asyncio.sleep(2 * FIRST_DELAY_SECONDS)
    assert stage.wakes == wakes + 2


@in_virtual_time
async def test_a_bug_is_reported_and_retried_and_is_not_fatal(caplog):
    caplog.set_level(logging.ERROR)
    stage = Stage()
    stage.pods.problem = ZeroDivisionError("division by zero")
    create = CreatePod(role=PodRole.CLIENT, index=0, ordinal=0)
    await stage.start(create)
    failure = stage.observations.look(PODS).failures[create.key]
    assert (failure.code, failure.message) == (None, "ZeroDivisionError: division by zero")
    await asyncio.sleep(FIRST_DELAY_SECONDS)
    await stage.start(create)
    assert stage.pods.created == [create]
    assert "action create/client/0/0 failed" in caplog.text


@in_virtual_time
async def test_pod_creation_and_deletion_are_not_repeated_before_they_are_observed():
    """The watch that shows a new pod may lag behind, and the decision asks for it again meanwhile."""
    stage = Stage()
    create = CreatePod(role=PodRole.CLIENT, index=0, ordinal=0)
    delete = DeletePod(pod=pod(PodRole.CLIENT))
    for _ in range(3):
        await stage.start(create)
        await stage.start(delete)
    assert (stage.pods.created, stage.pods.deleted) == ([create], [delete])
    await asyncio.sleep(SEEN_SECONDS)
    await stage.start(create)
    assert stage.pods.created == [create, create]


@in_virtual_time
async def test_closing_cancels_running_and_deferred_calls():
    stage = Stage()
    other = ReadState(pod=callee(PodRole.AGGREGATOR, "http://a", "another"))
    await stage.start(other)
    stage.programs.fail(other.key)
    await stage.start()
    wakes = stage.wakes
    await stage.performer.close()
    assert stage.programs.cancelled == [READ.key]
    await asyncio.sleep(60)
    assert stage.wakes == wakes


@in_virtual_time
async def test_failed_pod_creation_is_retried_with_backoff():
    """The API server is shared, and a quota is not fixed within seconds."""
    stage, action = Stage(), CreatePod(role=PodRole.CLIENT, index=0, ordinal=0)
    tries = 0
    for _ in range(600):
        stage.pods.problem = CallError("exceeded quota", code="QuotaExceeded")
        await stage.start(action)
        tries += stage.pods.problem is None
        await asyncio.sleep(1)
    assert 20 <= tries <= 60
    failure = stage.observations.look(PODS).failures[action.key]
    assert (failure.code, failure.message) == ("QuotaExceeded", "exceeded quota")
    await stage.performer.close()


@in_virtual_time
async def test_queued_pods_are_only_created_while_they_are_wanted():
    """A job that is suspended while its pods are created slowly does not get all of them first."""
    created = []

    async def slowly(_, action):
        created.append(action)
        await asyncio.sleep(3)

    performer = Performer(slowly, Observations(), lambda: None, now)
    wanted = [CreatePod(role=PodRole.CLIENT, index=index, ordinal=0) for index in range(300)]
    performer.start(JOB, wanted)
    await asyncio.sleep(4)
    performer.start(JOB, wanted[-1:])
    await asyncio.sleep(600)
    assert created == [*wanted[: 2 * CREATIONS_AT_ONCE], wanted[-1]]


@in_virtual_time
async def test_the_name_of_a_replaced_job_is_tried_often_but_not_for_ever():
    stage, loop = Stage(), asyncio.get_running_loop()
    waits = []
    for _ in range(30):
        stage.pods.problem = NameInUseError("still being deleted")
        await stage.start(CreatePod(role=PodRole.CLIENT, index=0, ordinal=0))
        failed = loop.time()
        stage.woken.clear()
        await stage.woken.wait()
        waits.append(loop.time() - failed)
    assert max(waits[:20]) < 0.3
    assert waits[-1] > 10
    await stage.performer.close()
