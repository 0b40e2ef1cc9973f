import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from fedjob_client._tasks.machine import (
    Done,
    Task,
    TrainerFailed,
    TransferFailed,
    accept,
    advance,
    pause_seconds,
)
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import Destination, ModelOrigin, TaskState
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.training import TrainingConfig


def a_target(term=1, attempt=1, boot="boot-1"):
    url = f"http://aggregator/{term}/{attempt}/{boot}"
    return Destination(
        term=term, attempt=attempt, boot_id=boot, upload_url=f"{url}/up", failure_url=f"{url}/fail", deadline_seconds=9
    )


def a_post(number=5, target=None, *, seed=1, base="a", url="http://aggregator/model", deadline=100.0):
    common = {"job_uid": "job", "round": number, "clients": (0,), "destination": target or a_target()}
    if number:
        model = ModelOrigin(round=number - 1, digest=f"sha256:{base * 64}", model_url=url)
        posted = StepTask(origin=model, config=TrainingConfig(seed=seed), seeds={0: seed}, **common)
    else:
        posted = StepTask(seed=seed, **common)
    return Task(round=number, posted=posted, deadline=deadline)


class Run:
    """A task, and the pause before its next step if the last event began one."""

    def __init__(self):
        self.task, self.pause = None, None

    def __call__(self, posted):
        self.task, self.pause = accept(self.task, posted)
        return self

    def end(self, event):
        self.task, self.pause = advance(self.task, event)
        return self

    @property
    def begun(self):
        """Return the state whose step the last event started, if any."""
        return None if self.pause is None else self.task.state

    def done(self):
        return self.end(Done())

    def trained(self):
        return self.end(Done())

    def lost(self, now=0.0):
        return self.end(TransferFailed(now=now, retryable=True, message="connection reset"))

    def refused(self, code, now=0.0):
        return self.end(TransferFailed(now=now, retryable=code.retryable, message="the explanation", code=code))

    def failed(self):
        return self.end(TrainerFailed(reason=Reason.TRAINER_ERROR, message="ValueError: no"))


def reporting():
    return Run()(a_post()).done().trained()


def test_a_repeated_task_is_idempotent():
    run = Run()(a_post())
    before = run.task
    assert run(a_post()).task == before
    assert run.begun is None


NEWER = [a_target(attempt=2), a_target(term=2), a_target(boot="boot-2")]


@pytest.mark.parametrize("target", NEWER)
def test_a_new_destination_during_or_after_the_upload_uploads_again_without_training(target):
    for run in (reporting(), reporting().done()):
        assert run(a_post(target=target)).begun is TaskState.UPLOADING
        assert run.task.posted.destination == target
        assert run.done().task.state is TaskState.REPORTED
        assert run.task.trainings == 1


@pytest.mark.parametrize(
    "code", [ErrorCode.ROUND_CLOSED, ErrorCode.STALE_TERM, ErrorCode.WRONG_BOOT, ErrorCode.WRONG_SHAPE]
)
def test_a_new_destination_after_a_refusal_uploads_again_without_training(code):
    run = reporting().refused(code)
    assert run(a_post(target=a_target(attempt=2))).begun is TaskState.UPLOADING
    assert run.task.reason is None


def test_a_new_destination_while_fetching_fetches_from_the_new_address():
    run = Run()(a_post())
    assert run(a_post(target=a_target(attempt=2), url="http://elsewhere/model")).begun is TaskState.FETCHING
    assert run.task.posted.origin.model_url == "http://elsewhere/model"


def test_a_training_that_failed_is_repeated_in_a_new_attempt_and_only_then():
    """A new operator gets the same report; the operator decides when to retry."""
    run = Run()(a_post()).done().failed()
    assert run.begun is TaskState.FAILED
    assert run.task.reason is Reason.TRAINER_ERROR
    assert run.task.posted.destination == a_target()
    assert run.done().begun is None
    assert run.task.state is TaskState.FAILED
    assert run(a_post(target=a_target(term=2))).begun is TaskState.FAILED
    assert run.task.posted.destination == a_target(term=2)
    assert run.task.message == "ValueError: no"
    assert run.done()(a_post(target=a_target(term=2, attempt=2))).begun is TaskState.FETCHING
    assert run.done().trained().done().task.state is TaskState.REPORTED


@pytest.mark.parametrize(
    ("older", "code"),
    [
        (a_post(target=a_target(term=1, attempt=9)), ErrorCode.STALE_TERM),
        (a_post(6, a_target(term=1)), ErrorCode.STALE_TERM),
        (a_post(target=a_target(term=2, attempt=2)), ErrorCode.STALE_ATTEMPT),
        (a_post(target=a_target(term=2, attempt=2), seed=2), ErrorCode.STALE_ATTEMPT),
        (a_post(4, a_target(term=2, attempt=9)), ErrorCode.WRONG_ROUND),
        (a_post(target=a_target(term=2, attempt=3), base="b"), ErrorCode.ROUND_CONFLICT),
    ],
)
def test_commands_older_than_the_accepted_one_are_rejected(older, code):
    run = Run()(a_post(target=a_target(term=2, attempt=3)))
    with pytest.raises(Refusal) as raised:
        run(older)
    assert raised.value.code is code


@pytest.mark.parametrize("newer", [a_post(6), a_post(target=a_target(attempt=2), seed=2), a_post(4, a_target(term=2))])
def test_newer_work_replaces_the_older(newer):
    run = reporting()
    assert run(newer).begun is TaskState.FETCHING
    assert run.task == newer


def test_transfers_are_retried_with_backoff_until_the_deadline_and_counted():
    run = reporting()
    pauses, now = [], 0.0
    while run.task.state is TaskState.UPLOADING:
        run.lost(now)
        if run.begun is TaskState.UPLOADING:
            pauses.append(run.pause)
            now += pauses[-1]
    assert pauses[0] <= 0.05
    assert max(pauses) <= 5.0
    assert now < 100
    assert run.task.transfers_repeated == len(pauses) > 15
    assert run.task.reason is Reason.TRANSFER_FAILED
    assert "could not be delivered before the deadline" in run.task.message
    assert run.begun is TaskState.FAILED, "the cause is reported"
    assert now < 98, "while the round is open"


def test_an_upload_after_the_deadline_is_tried_once():
    run = Run()(a_post(deadline=-1.0)).done().trained()
    assert run.begun is TaskState.UPLOADING
    assert run.lost().task.state is TaskState.FAILED


def test_a_missing_model_is_reported():
    run = Run()(a_post()).refused(ErrorCode.NOT_FOUND)
    assert run.begun is TaskState.FAILED
    assert run.task.reason is Reason.TRANSFER_FAILED
    assert run.task.trainings == 0
    assert run.done()(a_post(target=a_target(attempt=2))).begun is TaskState.FETCHING


@pytest.mark.parametrize(
    ("codes", "then", "reason"),
    [
        ("truncated digest-mismatch unavailable storage-full", TaskState.UPLOADING, None),
        ("round-closed stale-attempt wrong-boot not-a-participant", None, Reason.UPDATE_REFUSED),
        ("wrong-shape", TaskState.FAILED, Reason.UPDATE_REFUSED),
        ("length-required not-found forbidden bad-request", TaskState.FAILED, Reason.TRANSFER_FAILED),
        ("non-finite", TaskState.FAILED, Reason.NON_FINITE_UPDATE),
    ],
    ids=["sent again", "not wanted any more", "wrong in itself", "still awaited", "not finite"],
)
def test_rejection_handling_depends_on_the_code(codes, then, reason):
    for code in map(ErrorCode, codes.split()):
        run = reporting().refused(code)
        assert run.begun is then
        assert run.task.transfers_repeated == (then is TaskState.UPLOADING)
        assert (run.task.state, run.task.reason) == (TaskState.FAILED if reason else TaskState.UPLOADING, reason)
        assert run.task.message == (f"{code}: the explanation" if reason else None)


def test_a_failure_report_is_repeated_until_the_deadline_and_then_dropped():
    run = Run()(a_post()).done().failed()
    assert run.lost().begun is TaskState.FAILED
    assert run.lost(now=99.999).begun is None
    assert run.task.reason is Reason.TRAINER_ERROR
    assert Run()(a_post()).done().failed().refused(ErrorCode.ROUND_CLOSED).begun is None


def test_client_retries_are_jittered():
    pauses = {pause_seconds(4, f"job/5/{client}") for client in range(50)}
    assert len(pauses) == 50
    assert all(0.2 <= pause <= 0.4 for pause in pauses)
    assert pause_seconds(5000, "x") <= 5.0


class Histories(RuleBasedStateMachine):
    """Random operators, networks and trainers."""

    @initialize()
    def begin(self):
        self.task = None
        self.is_under_way = False
        self.trainings = 0
        """Number of trainings of the current work; the client forgets that work when other work arrives."""
        self.now = 0.0

    def follow(self, following):
        self.task, pause = following
        if pause is not None:
            self.is_under_way = True
            if self.task.state is TaskState.TRAINING:
                self.trainings += 1

    @rule(
        number=st.integers(0, 3),
        seed=st.integers(1, 2),
        term=st.integers(1, 3),
        attempt=st.integers(1, 3),
        boot=st.sampled_from(["x", "y"]),
        seconds=st.floats(0.01, 20),
    )
    def post(self, number, seed, term, attempt, boot, seconds):
        before, target = self.task, a_target(term, attempt, boot)
        try:
            following = accept(before, a_post(number, target, seed=seed, deadline=self.now + seconds))
        except Refusal:
            return
        if before is None or following[0].work != before.work:
            self.trainings = 0
        self.follow(following)
        assert self.task.posted.destination == target, "only the newest destination"
        if before is not None:
            older = before.posted.destination
            assert term >= older.term
            if self.task.work == before.work:
                assert (term, attempt) >= (older.term, older.attempt)
                assert self.task.trainings >= before.trainings

    @precondition(lambda self: getattr(self, "is_under_way", False))
    @rule(
        good=st.booleans(),
        code=st.sampled_from([None, *ErrorCode]),
        seconds=st.floats(0, 3),
    )
    def end(self, good, code, seconds):
        self.now += seconds
        self.is_under_way = False
        if good:
            event = Done()
        elif self.task.state is TaskState.TRAINING:
            self.trainings -= 1  # it may be started again in another attempt
            event = TrainerFailed(reason=Reason.TRAINER_ERROR, message="no")
        else:
            retryable = code is None or code.retryable
            event = TransferFailed(now=self.now, retryable=retryable, message="no", code=code)
        self.follow(advance(self.task, event))

    @invariant()
    def the_state_agrees_with_what_is_under_way(self):
        task = getattr(self, "task", None)
        if not task:
            return
        if task.state in {TaskState.FETCHING, TaskState.TRAINING, TaskState.UPLOADING}:
            assert self.is_under_way, "unfinished work is never dropped"
        if task.state is TaskState.REPORTED:
            assert not self.is_under_way
        if task.state is TaskState.FAILED:
            assert task.reason is not None
        assert max(task.trainings, self.trainings) <= 1


TestHistories = Histories.TestCase
TestHistories.settings = settings(max_examples=80, stateful_step_count=30, deadline=None)
