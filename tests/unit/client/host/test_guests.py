"""A host of a stateless group trains the clients of other hosts, and holds the trainer to that declaration."""

import os
from functools import partial
from pathlib import Path
from unittest import mock

import numpy as np
import pytest

from fedjob_client._host.clients import HostedClients
from fedjob_client._lifecycle.profile import WATCHED_TRAININGS
from fedjob_client._program.hosted import LoadedHost
from fedjob_client._program.service import Service
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client.errors import TrainerError
from fedjob_client.settings import Settings
from fedjob_client.trainer import Stateful
from fedjob_protocol._codes.errors import Refusal
from tests.support.hosted import a_host_config, alone, initial_model, state_files, trained
from tests.support.waiting import WAIT_SECONDS, async_wait_until
from tests.unit.client.builders import a_config
from tests.unit.client.host.test_clients import BASE, Counter, Generating, Seeding, Stateless
from tests.unit.client.tasks import test_runner
from tests.unit.client.test_working_folders import as_client, opened


@pytest.fixture(autouse=True)
def _own_environment():
    with mock.patch.dict(os.environ):
        yield


class Reseeding(Stateless):
    def value(self, config):
        np.random.seed(config.seed)  # noqa: NPY002
        return np.random.normal()  # noqa: NPY002


class Saving(Stateless, Stateful):
    def state_dict(self):
        return {"momentum": 1.0}

    def load_state_dict(self, state):
        pass


class Filing(Stateless):
    def value(self, config):
        self.context.state_folder.mkdir(parents=True, exist_ok=True)
        return (self.context.state_folder / "last").write_text("1")


class Writing(Stateless):
    def value(self, config):
        return Path("last").write_text("1")


def last_host(config, folder):
    """Return the host of clients 1 and 2, to which client 0 is a guest."""
    return HostedClients(config.of_client(1).model_copy(update={"hosts": 2}), Settings(state_dir=folder))


def train(host, index, number=1, base=BASE):
    return host.call(index, partial(trained, base, number), step=(number, 0))


@pytest.mark.costly
@pytest.mark.parametrize("trainer", [None, Stateless, Reseeding])
def test_a_guest_gives_the_update_of_its_own_process_and_leaves_nothing(trainer, tmp_path):
    config = a_host_config(trainer, stateless=trainer is not None)
    base = initial_model(config)
    expected, host = alone(config, base), last_host(config, tmp_path)
    assert {(index, number): train(host, index, number, base) for index, number in expected} == expected
    assert (state_files(tmp_path), host._residents) == ([], {})


def test_a_guest_whose_algorithm_has_a_cache_does_not_stay_in_memory(tmp_path):
    host = last_host(a_host_config(), tmp_path)
    for index in range(3):
        host.call(index, lambda job: job.site_cache.values(None), step=(1, 0))
    assert set(host._residents) == {1, 2}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("trainer", "finding"),
    [
        (Counter, "keeps calls"),
        (Saving, "keeps momentum"),
        (Seeding, "continues a global random generator"),
        (Filing, "keeps files in context.state_folder"),
    ],
)
def test_a_trainer_with_state_fails_each_time(trainer, finding, tmp_path):
    host = last_host(a_host_config(trainer, stateless=True), tmp_path)
    for index in (1, 1, 0):
        with pytest.raises(TrainerError, match=f"declared stateless, but its trainer {finding}.*remove `stateless`$"):
            train(host, index)


@pytest.mark.costly
def test_a_trainer_with_unstorable_state_fails_each_time(tmp_path):
    host = last_host(a_host_config(Generating, stateless=True), tmp_path)
    for index in (1, 1, 0):
        with pytest.raises(TrainerError, match=r"cannot be stored: batches .* `transient"):
            train(host, index)


def test_a_trainer_that_writes_into_its_working_folder_fails_each_time(tmp_path):
    home = tmp_path.resolve() / "project"
    home.mkdir()
    with as_client(opened(home), 1, hosts=2):
        host = last_host(a_host_config(Writing, stateless=True), tmp_path / "state")
        for index in (1, 1, 0):
            with pytest.raises(TrainerError, match="writes last into its working folder"):
                train(host, index)


@pytest.fixture
async def process(request, tmp_path, monkeypatch):
    """Return the host of clients 0 to 2, whose trainer is declared stateless unless the test says otherwise."""
    fields = {"model": {"name": "own"}, "hosts": 3, "stateless": getattr(request, "param", True)}
    config, settings = a_config(trainer=f"{test_runner.__name__}:Scripted", **fields), Settings(state_dir=tmp_path)
    with mock.patch("logging.Logger.setLevel"):
        service = Service(settings, LoadedHost(config, settings), None, MetricsRecorder())
        started = test_runner.Process(service, is_masked=False)
        monkeypatch.setattr(test_runner, "act", started.act)
        monkeypatch.setattr(test_runner.WATCHED, 0)
        yield started
        await service.close()
        started.go.set()
        await service.worker.run(lambda: None)


def shared(process, clients, examples=5):
    guests = {index: examples for index in clients if index > 2}
    return process.task(clients=clients).model_copy(update={"guests": guests})


async def test_a_further_request_adds_clients_and_trains_none_again(process):
    await process.steps.answer(shared(process, [0, 7]), WAIT_SECONDS)
    await process.steps.answer(shared(process, [1]), WAIT_SECONDS)
    assert (process.delivered, process.calls) == ([0, 1, 7], {0: 1, 1: 1, 7: 1})


async def test_a_host_repeats_only_its_second_training_if_that_changes_a_global(process, monkeypatch):
    monkeypatch.setattr(test_runner.WATCHED, WATCHED_TRAININGS)
    await process.steps.answer(shared(process, [0, 1, 2, 7]), WAIT_SECONDS)
    assert (process.delivered, list(process.calls.values())) == ([0, 1, 2, 7], [1, 2, 1, 1])


async def test_a_request_that_was_overtaken_takes_no_client_away(process):
    process.script = dict.fromkeys((0, 1), process.hang)
    process.steps.post(shared(process, [0, 1]))
    await async_wait_until(lambda: process.calls, "a training")
    process.steps.post(shared(process, [7]))
    process.go.set()
    await process.steps.answer(shared(process, [7]), WAIT_SECONDS)
    assert (process.delivered, process.calls) == ([0, 1, 7], {0: 1, 1: 1, 7: 1})


async def test_a_guest_with_other_data_than_at_its_own_worker_fails(process):
    await process.steps.answer(shared(process, [0, 7], examples=9), WAIT_SECONDS)
    assert process.delivered == [0]
    assert "client 7 has 9 examples at its own worker, but 5 at another" in process.failed[7]


@pytest.mark.parametrize("process", [False], indirect=True)
async def test_a_host_whose_trainer_is_not_declared_stateless_refuses_guests(process):
    with pytest.raises(Refusal, match="has clients 0 to 2, not 7"):
        process.steps.post(shared(process, [0, 7]))
