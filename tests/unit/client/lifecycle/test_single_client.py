"""A client with a process of its own keeps its trainer, and its state outlasts both."""

import gc
import os
import random
import sqlite3
import stat
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client import randomness
from fedjob_client._host.clients import HostedClients
from fedjob_client._lifecycle import keeper
from fedjob_client._lifecycle.pickling import NotStorableError
from fedjob_client._lifecycle.stateless import NotKeptError
from fedjob_client._program.service import load_job
from fedjob_client.errors import Cancelled, DataError, TrainerError, public_message
from fedjob_client.settings import Settings
from fedjob_client.trainer import Stateful, TrainConfig, Update
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from fedjob_protocol.config import Role
from tests.support.hosted import a_host_config, assert_same_on_hosts, initial_model, state_files, trained

MEMBER = {"server_urls": ("http://127.0.0.1:1",)}


class Plain:
    def init(self, seed):
        return {"w": np.zeros(1)}

    def value(self, config):
        return 1

    def train(self, params, config):
        return Update(delta={"w": np.full(1, float(self.value(config)))}, num_examples=1)


class Inferred(Plain):
    def __init__(self):
        self.calls = np.zeros((100, 100), order="F")

    def value(self, config):
        self.calls += 1
        return self.calls[0, 0]

    def state_dict(self):
        raise AssertionError("a method of this name does not make a trainer Stateful")


class Explicit(Inferred, Stateful):
    def __init__(self):
        super().__init__()
        self.unpicklable = (number for number in range(3))

    def state_dict(self):
        return {"calls": self.calls}

    def load_state_dict(self, state):
        self.calls = state["calls"]


class Drawing(Plain):
    def value(self, config):
        return np.random.random() + random.random()  # noqa: NPY002


class Reseeding(Drawing):
    def value(self, config):
        random.seed(config.round)
        np.random.seed(config.round)  # noqa: NPY002
        return super().value(config)


class Noisy(Plain):
    def __init__(self):
        randomness.mark_private("test")
        self.first, self.calls = np.random.random(), 0  # noqa: NPY002
        self.noise = np.random.default_rng()

    def value(self, config):
        self.calls += 1
        return self.noise.random()


class Spoiling(Inferred):
    def value(self, config):
        if config.round == 2:
            self.rows = (number for number in range(3))
        return super().value(config)


def a_client(trainer, folder, settings=None, **changes):
    config = a_host_config(trainer).of_client(1).model_copy(update=changes)
    return load_job(config, Settings(state_dir=folder, **(settings or {})))


def _train(number, error, job):
    result = job.trainer.train({}, TrainConfig(round=number)).delta["w"][0]
    if error:
        raise error
    return result


def value(client, number, *, kind=0, error=None):
    return client.call(1, partial(_train, number, error), step=(number, kind))


@pytest.mark.costly
@pytest.mark.parametrize("trainer", [Inferred, Explicit, Drawing])
def test_a_new_process_or_a_host_continues_where_the_client_was(tmp_path, trainer):
    calm = a_client(trainer, tmp_path / "calm")
    first = calm.trainer
    expected = [value(calm, number) for number in (1, 2, 3)]
    assert calm.trainer is first
    assert len(set(expected)) == 3
    host = HostedClients(a_host_config(trainer), Settings(state_dir=tmp_path))
    assert [value(a_client(trainer, tmp_path), 1), value(host, 2), value(a_client(trainer, tmp_path), 3)] == expected


def test_explicit_state_belongs_to_each_client_of_a_host(tmp_path):
    assert_same_on_hosts(a_host_config(Explicit), tmp_path)


@pytest.mark.costly
@pytest.mark.parametrize("has_folder", [True, False])
@pytest.mark.parametrize("trainer", [Inferred, Explicit])
def test_a_repeated_failed_cancelled_or_late_step_leaves_no_trace(tmp_path, trainer, has_folder):
    client = a_client(trainer, tmp_path if has_folder else None)
    assert [value(client, number) for number in (1, 1, 2, 2)] == [1, 1, 2, 2]
    for number, error in ((3, KeyError), (4, Cancelled)):
        with pytest.raises(error):
            value(client, number, error=error)
    assert value(client, 5) == 3
    value(client, 4, kind=1)
    assert value(client, 6) == 4
    assert client.keeper.summary().since == 1


@pytest.mark.parametrize("trainer", [Plain, Explicit])
def test_a_cancelled_step_costs_no_constructor_without_inferred_state(tmp_path, trainer):
    client = a_client(trainer, tmp_path)
    first = client.trainer
    value(client, 1)
    with pytest.raises(Cancelled):
        value(client, 2, error=Cancelled)
    value(client, 2), value(client, 2)
    assert client.trainer is first


@pytest.mark.parametrize("trainer", [Inferred, Explicit])
def test_a_step_that_changes_nothing_writes_nothing(tmp_path, trainer):
    client = a_client(trainer, tmp_path)
    value(client, 1)
    client.call(1, id, step=(1, 1))
    assert [file.name for file in state_files(tmp_path)] == ["trainer-1-0.state"]


@pytest.mark.parametrize(("trainer", "since"), [(Plain, None), (Reseeding, None), (Drawing, 2), (Explicit, 2)])
def test_only_values_that_a_later_round_may_read_count_as_state(tmp_path, trainer, since):
    client = a_client(trainer, tmp_path)
    value(client, 2), value(client, 3)
    assert client.keeper.summary().since == since


def test_unseeded_generators_follow_from_seed_and_client():
    changes = ({}, {}, {"seed": 6}, {"index": 2})
    first, again, *others = (value(a_client(Drawing, None, **each), 1) for each in changes)
    assert first == again
    assert first not in others


def test_noise_neither_follows_from_the_seed_nor_reaches_the_disk(tmp_path, monkeypatch):
    clients = []
    for _ in range(2):
        monkeypatch.setattr(randomness, "_marked", set())
        clients.append(a_client(Noisy, tmp_path))
    client, restarted = clients
    assert client.trainer.first != restarted.trainer.first
    value(client, 1)
    secret = client.trainer.noise.bit_generator.state["state"]["state"].to_bytes(16, "little")[:12]
    assert secret not in state_files(tmp_path)[0].read_bytes()
    assert value(client, 2) != value(restarted, 2)
    assert restarted.trainer.calls == 2


def test_a_step_whose_state_cannot_be_stored_fails_and_keeps_the_earlier_state(tmp_path):
    client = a_client(Spoiling, tmp_path)
    value(client, 1)
    with pytest.raises(NotStorableError, match=r"rows holds .* generator.*transient.*Stateful") as caught:
        value(client, 2)
    assert "rows" not in public_message(caught.value)
    assert value(a_client(Spoiling, tmp_path), 3) == 2


class Transient(Spoiling):
    transient = ("rows",)


class Logging(Inferred):
    def __init__(self):
        super().__init__()
        self.log = open(os.devnull, "w")  # noqa: SIM115, PTH123
        self.database = sqlite3.connect(":memory:")
        self.pool = ThreadPoolExecutor(1)

    def value(self, config):
        print(self.pool.submit(abs, -1).result(), self.database.execute("select 1").fetchone(), file=self.log)
        return super().value(config)


@pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("trainer", [Transient, Logging])
def test_transient_attributes_and_handles_are_no_state(tmp_path, trainer):
    assert [value(a_client(trainer, tmp_path), number) for number in (1, 2, 3)] == [1, 2, 3]
    gc.collect()  # closes the handles while their warnings are ignored


def test_a_write_that_fails_is_tried_again(tmp_path, monkeypatch):
    client = a_client(Inferred, tmp_path)
    (obstacle := client.context.state_folder / "trainer.new").mkdir(parents=True)
    monkeypatch.setattr(keeper, "time", SimpleNamespace(sleep=lambda _seconds: obstacle.rmdir()))
    assert [value(client, 1), value(a_client(Inferred, tmp_path), 2)] == [1, 2]


def test_a_disk_that_stays_full_fails_the_step_but_not_the_next_attempt(tmp_path, monkeypatch):
    monkeypatch.setattr(keeper, "WRITE_PAUSES", (0,))
    client = a_client(Inferred, tmp_path)
    value(client, 1)
    (obstacle := client.context.state_folder / "trainer.new").mkdir()
    with pytest.raises(DataError, match=r"cannot write the trainer's state.*make room"):
        value(client, 2)
    obstacle.rmdir()
    assert [value(client, 2), value(a_client(Inferred, tmp_path), 3)] == [2, 3]


@pytest.mark.parametrize("trainer", [Inferred, Explicit, Drawing])
def test_a_pod_without_a_volume_refuses_to_keep_state(tmp_path, monkeypatch, trainer):
    monkeypatch.setenv(TEMPORARY_STATE_VARIABLE, "1")
    with pytest.raises(NotKeptError, match=r"clientState\.persistent"):
        value(a_client(trainer, tmp_path), 1)


def test_without_a_volume_a_trainer_without_state_and_an_evaluator_work(tmp_path, monkeypatch):
    monkeypatch.setenv(TEMPORARY_STATE_VARIABLE, "1")
    assert value(a_client(Plain, tmp_path), 1) == 1
    assert value(a_client(Spoiling, tmp_path, role=Role.EVALUATOR), 2, kind=1) == 1
    assert state_files(tmp_path) == []


def test_the_evaluator_does_not_share_the_state_of_the_client_with_its_index(tmp_path):
    value(a_client(Inferred, tmp_path), 1)
    assert [value(a_client(Inferred, tmp_path, role=Role.EVALUATOR), number, kind=1) for number in (1, 2)] == [1, 2]
    assert value(a_client(Inferred, tmp_path), 2) == 2


def test_a_member_keeps_its_state_from_other_users_and_from_other_data(tmp_path):
    assert [value(a_client(Inferred, tmp_path, MEMBER), number) for number in (1, 2)] == [1, 2]
    if os.name == "posix":
        assert {stat.S_IMODE(file.stat().st_mode) for file in state_files(tmp_path)} == {0o600}
    other = a_host_config(data={"path": "other.npz"}).data
    assert value(a_client(Inferred, tmp_path, MEMBER, data=other), 3) == 1


@pytest.mark.parametrize(("state", "message"), [([1], "returned list"), ({"a": lambda: 1}, "cannot be pickled")])
def test_an_invalid_state_dict_is_an_error(tmp_path, state, message):
    client = a_client(Explicit, tmp_path)
    client.trainer.state_dict = lambda: state
    with pytest.raises(TrainerError, match=message):
        value(client, 1)


@pytest.fixture
def a_module(tmp_path, monkeypatch):
    def write(line):
        (tmp_path / "placed.py").write_text(f"import os\nfrom {__name__} import Plain\nSEEN = {line}\n")
        monkeypatch.syspath_prepend(tmp_path)
        return "placed:Plain"

    yield write
    del sys.modules["placed"]


def test_a_module_that_reads_its_identity_on_import_serves_one_client(a_module):
    trainer = a_module("os.getenv('FEDJOB_CLIENT_INDEX', '0')")
    a_client(trainer, None)
    assert sys.modules["placed"].SEEN == "1"
    with pytest.raises(TrainerError, match=r"reads FEDJOB_CLIENT_INDEX on import.*clientsPerPod: 1"):
        HostedClients(a_host_config(trainer), Settings())
    with pytest.raises(TrainerError, match="in this job it is 2"):
        a_client(trainer, None, MEMBER, index=2)


def test_a_host_takes_a_module_that_copies_the_environment_or_reads_its_group(a_module):
    trainer = a_module("os.environ.copy(), [*os.environ.items()], os.environ['FEDJOB_CLIENT_GROUP']")
    assert value(HostedClients(a_host_config(trainer), Settings()), 1) == 1


def test_a_training_whose_update_is_refused_leaves_no_personal_layers(tmp_path):
    def refused(job):
        trained(base, 1, job)
        raise TrainerError("not finite")

    config = a_host_config(model={"name": "mlp", "exclude": ["w2"]})
    base = initial_model(config)
    failed, calm = (load_job(config.of_client(1), Settings(state_dir=tmp_path / name)) for name in "ab")
    with pytest.raises(TrainerError):
        failed.call(1, refused, step=(1, 0))
    second = partial(trained, base, 2)
    assert failed.call(1, second, step=(2, 0)) == calm.call(1, second, step=(2, 0))
    assert failed.keeper.summary().since == 2


def test_a_member_hears_once_that_the_server_can_predict_its_random_numbers(tmp_path, caplog):
    client = a_client(Drawing, tmp_path, MEMBER)
    value(client, 1), value(client, 2)
    assert caplog.text.count("mark_private") == 1


@pytest.mark.parametrize(("trainer", "second"), [(Inferred, 2), (Explicit, 2), (Plain, 1)])
def test_with_differential_privacy_the_report_does_not_depend_on_what_a_trainer_keeps(tmp_path, trainer, second):
    privacy = a_host_config(privacy={"differential": {"unit": "Client", "noiseMultiplier": 1, "maxEpsilon": 9}}).privacy
    value(a_client(trainer, tmp_path, privacy=privacy), 1)
    client = a_client(trainer, tmp_path, privacy=privacy)
    assert (value(client, 2), client.keeper.summary().since) == (second, 1)
