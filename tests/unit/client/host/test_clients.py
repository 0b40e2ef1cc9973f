"""The clients of a host behave as if each had its own process."""

import gc
import os
import random
import sys
import threading
import weakref
from functools import cache, cached_property, partial
from unittest import mock

import numpy as np
import pytest

from fedjob_client._datasets import digits, partition, registry
from fedjob_client._datasets.shared import SharedData
from fedjob_client._host.clients import HostedClients
from fedjob_client._program.service import load_job
from fedjob_client.errors import DataError, TrainerError
from fedjob_client.settings import Settings
from fedjob_client.trainer import Update
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.site import site_table
from tests.support.hosted import a_host_config, assert_same_on_hosts, state_files, trained

BASE = {"w": np.zeros(3)}
EVERYONES = np.arange(100_000.0)


@pytest.fixture(autouse=True)
def _own_environment():
    with mock.patch.dict(os.environ):
        yield


@cache
def cached_data():
    return np.arange(100_000.0)


class Stateless:
    def __init__(self, context):
        self.context, self.data, self.lock = context, context.load_data(), threading.Lock()
        self.everyones, self.cached, self.scale = EVERYONES, cached_data(), lambda value: 2 * value
        self.index, self.best = int(os.environ["FEDJOB_CLIENT_INDEX"]), float("nan")
        self.start()

    @cached_property
    def again(self):
        return self.context.load_data()

    def start(self):
        pass

    def init(self, seed):
        return dict(BASE)

    def value(self, config):
        return self.scale(self.again.train.x.sum()) + self.index

    def train(self, params, config):
        return Update(delta={"w": np.full(3, float(self.value(config)))}, num_examples=1)


class Counter(Stateless):
    calls = 0

    def value(self, config):
        self.calls += 1 + self.index
        return self.calls


class Toggling(Stateless):
    """Returns to the state of its constructor, and deletes an attribute."""

    def start(self):
        self.flag = True

    def value(self, config):
        if vars(self).pop("flag", False):
            return 1
        self.flag = True
        return 2


class Seeding(Stateless):
    def start(self):
        np.random.seed(self.index)  # noqa: NPY002
        random.seed(self.index)

    def value(self, config):
        return np.random.normal() + random.random()  # noqa: NPY002


class Sampling(Stateless):
    """Its changing attribute refers to the data of all clients, and to an object that changes only later."""

    def start(self):
        self.later = {"rng": np.random.default_rng(7)}
        self.loader = {"rng": np.random.default_rng(self.index), "data": [EVERYONES, self.cached], "other": self.later}
        self.loader["owner"], self.loader["scale"] = self, self.scale

    def value(self, config):
        self.config = config
        assert self.loader["other"] is self.later
        assert self.loader["owner"] is self
        later = self.later["rng"].random() if config.round > 1 else 0
        return self.loader["rng"].choice(self.loader["data"][1]) + later


class Slotted:
    __slots__ = ("total",)

    def init(self, seed):
        return dict(BASE)

    def train(self, params, config):
        self.total = getattr(self, "total", 0) + config.seed
        return Update(delta={"w": np.full(3, float(self.total))}, num_examples=1)


class Generating(Stateless):
    def start(self):
        self.batches = (number + self.index for number in range(100))

    def value(self, config):
        return next(self.batches)


class Closing(Stateless):
    def start(self):
        seen = []
        self.count = lambda: seen.append(1) or len(seen)

    def value(self, config):
        return self.count()


class Viewing(Stateless):
    def start(self):
        self.flat = np.zeros(4)
        self.head = self.flat[:2]

    def value(self, config):
        self.head += 1
        return self.flat.sum()


class Overwriting(Stateless):
    def value(self, config):
        self.data.train.x[:] += 1
        return self.data.train.x.sum()


class Unseeded(Stateless):
    def start(self):
        self.first, self.second = np.random.default_rng().random(), np.random.random()  # noqa: NPY002

    def value(self, config):
        return self.first + self.second


class Cyclic(Stateless):
    def start(self):
        self.me, self.large = self, np.zeros(40 << 20, np.uint8)


def a_host(trainer, folder, **values):
    return HostedClients(a_host_config(trainer, **values), Settings(state_dir=folder))


def value(host, index, number):
    return np.frombuffer(host.call(index, partial(trained, BASE, number), step=(number, 0))["w"], np.float32)[0]


@pytest.mark.costly
@pytest.mark.parametrize("trainer", [None, Stateless])
def test_a_trainer_without_state_writes_nothing(tmp_path, trainer):
    assert_same_on_hosts(a_host_config(trainer), tmp_path)
    assert state_files(tmp_path) == []


@pytest.mark.costly
@pytest.mark.parametrize("trainer", [Counter, Toggling, Seeding, Sampling, Slotted])
def test_state_belongs_to_the_client_and_outlasts_its_host(tmp_path, trainer, caplog):
    assert_same_on_hosts(a_host_config(trainer), tmp_path)
    files = state_files(tmp_path / "kept")
    assert len(files) == 2 * 3
    assert max(file.stat().st_size for file in files) < 10_000, "no copy of the shared data"
    assert not [record for record in caplog.records if record.levelname == "WARNING"]


@pytest.mark.parametrize("has_folder", [True, False])
def test_personal_layers_belong_to_the_client(tmp_path, has_folder):
    assert_same_on_hosts(a_host_config(model={"name": "mlp", "exclude": ["w2"]}), tmp_path if has_folder else None)


@pytest.mark.costly
@pytest.mark.parametrize("trainer", [Counter, Seeding])
def test_without_a_folder_state_stays_in_memory(trainer):
    assert_same_on_hosts(a_host_config(trainer), None)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("trainer", "name"), [(Generating, "batches"), (Closing, "count"), (Viewing, "flat"), (Overwriting, "data")]
)
def test_state_that_cannot_be_stored_fails_the_first_training(tmp_path, trainer, name):
    with pytest.raises(TrainerError, match=rf"cannot be stored: .*\b{name}\b"):
        value(a_host(trainer, tmp_path), 0, 1)


def test_a_repeated_step_starts_from_the_same_state(tmp_path):
    host = a_host(Counter, tmp_path)
    assert [value(host, 0, number) for number in (1, 2, 2, 5, 5, 6)] == [1, 2, 2, 3, 3, 4]


def test_a_late_evaluation_does_not_undo_a_training(tmp_path):
    host = a_host(Counter, tmp_path)
    value(host, 0, 1), value(host, 0, 2)
    host.call(0, partial(trained, BASE, 1), step=(1, 1))
    assert value(host, 0, 3) == 3


def test_questions_and_failures_leave_no_state(tmp_path):
    def failing(loaded):
        trained(BASE, 2, loaded)
        raise KeyError("label")

    host = a_host(Counter, tmp_path)
    value(host, 0, 1)
    host.call(0, partial(trained, BASE, 2))
    with pytest.raises(KeyError):
        host.call(0, failing, step=(2, 0))
    assert value(host, 0, 3) == 2


def test_a_damaged_state_names_its_file_and_the_remedy(tmp_path):
    host = a_host(Counter, tmp_path)
    value(host, 1, 1)
    (file,) = state_files(tmp_path)
    file.write_bytes(file.read_bytes()[:-1])
    with pytest.raises(DataError, match=r"client-1.trainer-1-0.state is damaged; restore it, or start a new job"):
        value(host, 1, 2)


def test_the_state_of_another_trainer_is_refused(tmp_path):
    value(a_host(Sampling, tmp_path), 0, 1)
    with pytest.raises(DataError, match=r"does not fit the trainer: .*the constructor no longer"):
        value(a_host(Counter, tmp_path), 0, 2)


def test_random_values_of_a_constructor_differ_by_client_and_stay(tmp_path):
    host = a_host(Unseeded, tmp_path)
    first = [value(host, index, 1) for index in range(3)]
    assert len(set(first)) == 3
    assert [value(host, index, 2) for index in range(3)] == first


@pytest.mark.parametrize(("at_import", "different"), [("np.random.seed(1)", 1), ("np.random.random()", 3)])
def test_clients_draw_the_same_numbers_only_if_the_import_seeded_them(tmp_path, monkeypatch, at_import, different):
    source = f"""import numpy as np
from {__name__} import Stateless
{at_import}
class Drawing(Stateless):
    def value(self, config):
        return np.random.random()
"""
    (tmp_path / "drawing.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    host = a_host("drawing:Drawing", tmp_path / "state")
    del sys.modules["drawing"]
    first, second = ({value(host, index, number) for index in range(3)} for number in (1, 2))
    assert len(first) == len(second) == different
    assert not first & second


def test_a_large_trainer_with_a_cycle_is_freed_before_the_next(tmp_path):
    host = a_host(Cyclic, tmp_path)
    gc.disable()
    try:
        first = host.call(0, lambda loaded: weakref.ref(loaded.trainer.large), step=(1, 0))
        assert host.call(1, lambda _: first() is None, step=(1, 0))
    finally:
        gc.enable()


def test_data_are_read_and_divided_once(tmp_path):
    host = a_host(None, tmp_path)
    with (
        mock.patch.object(digits, "read_digits", wraps=digits.read_digits) as read,
        mock.patch.object(registry, "owners", wraps=partition.owners) as divide,
    ):
        assert sum(host.call(index, lambda loaded: loaded.trainer.num_examples) for index in host.indices) == 90
    assert (read.call_count, divide.call_count) == (1, 1)


@pytest.mark.parametrize("name", ["digits", "synthetic-linear"])
@pytest.mark.parametrize("scheme", [None, "IID", "Shards", "QuantitySkew"])
@pytest.mark.parametrize("limit", [None, 200])
def test_each_client_gets_its_own_copy_of_its_usual_examples(name, scheme, limit):
    shared = SharedData()
    for index in (2, 0, 2):
        part = scheme and {"scheme": scheme, "index": index, "count": 4, "seed": 1}
        config = DataConfig.model_validate(
            {"name": name, "partition": part, "maxTrainSamples": limit, "maxTestSamples": limit}
        )
        own, taken = (registry.load_dataset(config, seed=1, index=index, shared=each) for each in (None, shared))
        for expected, found in ((own.train, taken.train), (own.test, taken.test)):
            assert (found.x.tobytes(), found.y.tobytes()) == (expected.x.tobytes(), expected.y.tobytes())
            found.x[:], found.y[:] = 0, 0


def test_more_clients_than_examples_says_what_to_do(tmp_path):
    host = a_host(None, tmp_path, data={"maxTrainSamples": 2})
    with pytest.raises(DataError, match="2 examples cannot be divided among 3 clients; use at most 2 clients"):
        host.call(0, id)


def a_file(tmp_path):
    rows = [f"{number % 7 / 7},{number * 37 % 11 / 11},{number % 2}" for number in range(300)]
    (tmp_path / "rows.csv").write_text("\n".join(["a,b,left", *rows]))
    return str(tmp_path / "rows.csv")


def test_columns_are_adopted_before_the_data_are_read(tmp_path):
    host = a_host(Stateless, tmp_path, data={"name": "csv", "path": a_file(tmp_path)})
    assert host.call(1, lambda loaded: loaded.trainer.data.train.names, columns=("b", "a")) == ("b", "a")


def test_the_trainer_of_a_table_gets_its_state_when_it_is_prepared(tmp_path):
    config = a_host_config(Counter, data={"name": "table", "path": a_file(tmp_path), "maxTrainSamples": None})
    host = HostedClients(config, Settings(state_dir=tmp_path / "state"))
    own = {str(index): load_job(config.of_client(index), Settings()).trainer for index in host.indices}
    _, preparation = survey_here(own)

    def prepared_late(number, loaded):
        loaded.trainer.prepare(preparation)
        return trained(BASE, number, loaded)

    with mock.patch.object(site_table, "TableReader", wraps=site_table.TableReader) as read:
        for index in host.indices:
            rows = host.call(index, lambda loaded: loaded.trainer.dataset.train.x, preparation=preparation)
            assert np.array_equal(rows, own[str(index)].dataset.train.x)
    assert read.call_count == 1
    host.call(0, partial(trained, BASE, 1), step=(1, 0), preparation=preparation)
    assert host.call(0, partial(prepared_late, 2), step=(2, 0)) == {"w": np.full(3, 2, np.float32).tobytes()}
