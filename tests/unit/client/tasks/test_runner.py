"""Each promise of the runner holds for a client and a host, with and without masks."""

import asyncio
import gc
import os
import threading
import weakref
from collections import Counter, deque
from unittest import mock

import numpy as np
import pytest

from fedjob_client._instrumentation.step_meter import meter_of
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._program.hosted import LoadedHost
from fedjob_client._program.service import Service, load_job
from fedjob_client._tasks.delivery import outbox
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.transfer.aggregator import TransferError
from fedjob_client._training.model_files import LoadedModel
from fedjob_client.settings import Settings
from fedjob_client.trainer import Update
from fedjob_protocol._messages.partial_sums import SumEntries, SumReceipt
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol._steps.api import StepTask
from tests.support.waiting import WAIT_SECONDS, async_wait_until
from tests.unit.client.builders import a_config

ORIGIN = {"round": 0, "digest": "sha256:" + "a" * 64, "modelUrl": "http://127.0.0.1/model"}
MODEL = {"w": np.zeros(2, np.float32)}
PATHS = {"single": (None, False), "host": (3, False), "masked": (None, True), "masked host": (3, True)}


WATCHED = "fedjob_client._lifecycle.profile.WATCHED_TRAININGS"


@pytest.fixture
def unwatched(monkeypatch):
    """For tests that count trainings: they count in a global, for which a watched training is repeated."""
    monkeypatch.setattr(WATCHED, 0)


class Scripted:
    num_examples = 5

    def __init__(self, context):
        self.index = context.index

    def init(self, seed):
        return MODEL

    def train(self, params, config):
        meter_of(config).count_step()
        config.on_epoch(1, {"loss": 0.25})
        return Update(delta={"w": np.full(2, act(self.index), np.float32)}, num_examples=5)

    def evaluate(self, params, config):
        return {"loss": act(self.index)}


def act(_index):
    return 1.0


class Process:
    """A real client or host, and the record of its calls to the aggregator."""

    def __init__(self, service, *, is_masked):
        self.steps, self.is_masked, self.clients = service.steps, is_masked, list(service.steps.turns.clients.indices)
        self.steps.transfer = self
        self.calls, self.script, self.go = Counter(), {}, threading.Event()
        self.errors, self.delivered, self.failed = deque(), [], {}

    def act(self, index):
        self.calls[index] += 1
        return self.script.get(index, lambda: 1.0)()

    def hang(self):
        return float(self.go.wait(WAIT_SECONDS))

    def task(self, attempt=1, term=1, seconds=600, clients=None, number=1):
        url, clients = "http://127.0.0.1/{client}", clients or self.clients
        place = {"bootId": "b", "uploadUrl": url, "failureUrl": url, "deadlineSeconds": seconds}
        return StepTask(
            job_uid="job-1", round=number, clients=clients, origin=ORIGIN, config={"epochs": 2}, sum_url=url,
            seeds={index: training_seed(seed=0, round_number=number, index=index) for index in clients},
            sum_rule={"scaleBits": 30, "weighting": "Uniform", "participants": 9},
            destination={"term": term, "attempt": attempt, **place}, masked_attempt=attempt if self.is_masked else None,
        )  # fmt: skip

    async def run(self, **request):
        self.delivered, self.failed = [], {}
        return await self.steps.answer(self.task(**request), WAIT_SECONDS)

    def _take(self, clients):
        if self.errors:
            raise self.errors.popleft()
        self.delivered = sorted([*self.delivered, *clients])

    async def load(self, origin, **_):
        await asyncio.sleep(0)
        return LoadedModel(digest=origin.digest, round=0, params=MODEL)

    load_with_retries = load

    async def upload(self, target, _update, **_):
        self._take([int(target.upload_url[-1])])

    async def upload_sum(self, _target, _url, body, **_):
        self._take(entry.client for entry in SumEntries.model_validate_json(bytes(body.blocks[-1])).entries)
        return SumReceipt(settled=self.delivered)

    async def report_ready(self, _url, report, **_):
        self._take(report.ready.examples)
        self.ready = report

    async def report_failure(self, target, reason, message, *, traceback, **_):
        self.failed[int(target.failure_url[-1])] = f"{reason}: {message}{traceback}"


@pytest.fixture(params=PATHS)
async def process(request, tmp_path, monkeypatch):
    hosts, is_masked = PATHS[request.param]
    privacy, settings = {"secureAggregation": {}} if is_masked else None, Settings(state_dir=tmp_path)
    config = a_config(trainer=f"{__name__}:Scripted", model={"name": "own"}, hosts=hosts, privacy=privacy)
    with mock.patch.dict(os.environ), mock.patch("logging.Logger.setLevel"):
        service = Service(settings, (LoadedHost if hosts else load_job)(config, settings), None, MetricsRecorder())
        started = Process(service, is_masked=is_masked)
        monkeypatch.setitem(globals(), "act", started.act)
        yield started
        await service.close()
        started.go.set()
        await service.worker.run(lambda: None)


@pytest.mark.costly
async def test_step_and_loss_are_told_neither_under_masks_nor_by_a_site(process):
    client = process.clients[-1]
    process.script[client] = process.hang
    process.steps.post(process.task())
    await async_wait_until(lambda: process.calls[client], "the training")

    def figures():
        told = process.steps.view(1).model_dump()
        return {name: told[name] for name in ("client", "step", "steps", "loss") if name in told}

    assert figures() == ({} if process.is_masked else {"client": client, "step": 1, "loss": 0.25})
    process.steps.site = SitePolicy(report={"metrics": ["accuracy"]})
    assert "loss" not in figures()
    process.steps.site = SitePolicy()
    process.steps.is_member = True
    assert figures() == {}


@pytest.mark.costly
@pytest.mark.usefixtures("unwatched")
async def test_new_destinations_cause_no_second_training(process, monkeypatch):
    monkeypatch.setattr(outbox, "SINGLES_BYTES", 1)
    process.script[0] = process.hang
    process.steps.post(process.task())
    await async_wait_until(lambda: process.calls[0], "the training")
    view = await process.steps.answer(process.task(attempt=2), 0)
    assert (view.epoch, view.epochs, view.attempt) == (1, 2, 2)
    process.go.set()
    for request in ({"attempt": 3}, {"attempt": 3, "term": 2}):
        view = await process.run(**request)
        assert (view.state, view.trainings, process.delivered) == ("Reported", len(process.clients), process.clients)
    assert set(process.calls.values()) == {1}


@pytest.mark.costly
@pytest.mark.parametrize(("outcome", "trainings"), [(lambda: 1 / 0, 2), (lambda: np.nan, 1)], ids=["raises", "nan"])
@pytest.mark.usefixtures("unwatched")
async def test_only_a_new_attempt_repeats_a_training_that_raised(process, outcome, trainings):
    process.script[0] = outcome
    for request in ({}, {"term": 2}, {"term": 2, "attempt": 2}):
        await process.run(**request)
        assert (list(process.failed), process.delivered) == ([0], process.clients[1:])
    assert process.calls == dict.fromkeys(process.clients, 1) | {0: trainings}


@pytest.mark.costly
@pytest.mark.usefixtures("unwatched")
async def test_a_transfer_is_retried_then_given_up_for_each_client_and_its_updates_are_kept(process):
    process.errors += [TransferError("reset", retryable=True), TransferError("status 413", retryable=False)]
    view = await process.run()
    assert (view.state, view.transfers_repeated) == ("Failed", 1)
    assert process.failed == dict.fromkeys(process.clients, "TransferFailed: status 413")
    await process.run(attempt=2)
    assert (process.delivered, set(process.calls.values())) == (process.clients, {1})


@pytest.mark.costly
async def test_nothing_is_reported_to_an_attempt_that_is_over(process):
    process.errors.append(TransferError("closed", retryable=False, code="round-closed"))
    assert ((await process.run()).state, process.failed) == ("Failed", {})


@pytest.mark.costly
async def test_the_limits_of_the_site_apply(process):
    process.steps.site = SitePolicy.model_validate({"limits": {"epochsPerRound": 1}})
    assert ((await process.run()).reason, sorted(process.failed), process.calls) == (
        "RefusedBySite",
        process.clients,
        {},
    )


@pytest.mark.costly
async def test_a_straggler_is_named_and_only_a_plain_host_sends_its_stack(process, caplog):
    process.script[0] = process.hang
    process.steps.post(process.task())
    await async_wait_until(lambda: process.calls[0], "the training")
    process.steps.post(process.task(attempt=2, seconds=0.01))
    await async_wait_until(lambda: "in hang" in caplog.text, "the stack in the log")
    report, is_host = process.failed.get(0, ""), len(process.clients) > 1
    assert ("busy with client 0" in report, "in hang" in report) == (is_host, is_host and not process.is_masked)


@pytest.mark.parametrize("process", ["host", "masked host"], indirect=True)
@pytest.mark.usefixtures("unwatched")
async def test_another_attempt_may_have_other_clients(process):
    process.script[2] = lambda: np.nan
    for attempt, (clients, delivered) in enumerate([([2], []), ([0], [0]), ([0, 1], [0, 1]), ([1], [1])], 1):
        await process.run(attempt=attempt, clients=clients)
        assert process.delivered == delivered
    assert process.calls == {0: 1, 1: 2, 2: 1}, "a client cannot be taken out of a sum"


@pytest.mark.parametrize("process", ["masked host"], indirect=True)
async def test_a_party_sends_its_reports(process):
    await process.run()
    assert sorted(process.ready.reports) == process.clients


@pytest.mark.parametrize("process", ["single"], indirect=True)
async def test_the_next_round_ends_the_download_of_a_late_evaluation(process):
    arrival = asyncio.get_running_loop().create_future()
    process.load_with_retries = lambda *_, **__: arrival
    task = StepTask(job_uid="job-1", purpose="Evaluation", round=0, origin=ORIGIN, clients=process.clients)
    assert (await process.steps.answer(task, 0.01)).state == "Fetching"
    await process.run()
    assert arrival.cancelled()


@pytest.mark.costly
@pytest.mark.usefixtures("unwatched")
async def test_an_evaluation_outlasts_its_poll_and_leaves_the_update_alone(process):
    await process.run()
    process.script = {0: process.hang, 1: lambda: 1 / 0}
    asked = {"clients": process.clients, "masked_attempt": 1 if process.is_masked else None}
    task = StepTask(job_uid="job-1", purpose="Evaluation", round=1, origin=ORIGIN | {"round": 1}, **asked)
    assert (await process.steps.answer(task, 0.01)).answers == {}
    process.go.set()
    view = await process.steps.answer(task, WAIT_SECONDS)
    values = sorted(client for client, each in view.answers.items() if each.value)
    assert [client for client, each in view.answers.items() if each.reason] == process.clients[1:2]
    if process.is_masked:
        assert (values, list(view.party.ready.examples)) == ([], process.clients[::2])
    else:
        assert values == process.clients[::2]
    await process.run(attempt=2)
    assert (process.delivered, set(process.calls.values())) == (process.clients, {2})


@pytest.mark.costly
@pytest.mark.parametrize("process", ["single", "host"], indirect=True)
@pytest.mark.usefixtures("unwatched")
async def test_a_large_update_makes_room_once_its_round_is_committed(process, monkeypatch):
    monkeypatch.setattr(outbox, "SINGLES_BYTES", 1)
    await process.run()
    for number, calls in ((0, 2), (1, 4)):  # an evaluation each time, and a second training the last time
        asked = {"round": number, "origin": ORIGIN | {"round": number}, "clients": process.clients}
        await process.steps.answer(StepTask(job_uid="job-1", purpose="Evaluation", **asked), WAIT_SECONDS)
        await process.run(attempt=2 + number)
        assert (process.delivered, set(process.calls.values())) == (process.clients, {calls})


@pytest.mark.costly
async def test_the_next_round_frees_the_answers_without_the_garbage_collector(process):
    await process.run()
    delivery = weakref.ref(process.steps.round.delivery)
    gc.disable()
    try:
        await process.steps.answer(process.task(number=2), WAIT_SECONDS)
        assert delivery() is None
    finally:
        gc.enable()


@pytest.mark.parametrize("fields", [{"purpose": "Survey"}, {"purpose": "Evaluation", "origin": ORIGIN}])
def test_a_statistic_cannot_be_asked_under_the_number_of_another_round(fields):
    with pytest.raises(ValueError, match=r"has round 0|the model of the round"):
        StepTask(job_uid="job-1", round=7, clients=[0], masked_attempt=1, **fields)
