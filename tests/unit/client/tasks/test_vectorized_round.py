"""A round with ``training.vectorize``: the same updates in every packing, and failures that stay with their client."""

import os
from dataclasses import replace
from unittest import mock

import numpy as np
import pytest

from fedjob_client._tasks import vectorized_round
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.training import check_support
from fedjob_client._training.encoding import arrays_of, encode_update
from fedjob_client._vectorize import group
from fedjob_client.errors import SettingsError
from fedjob_operator._validation.rules import _unsupported
from fedjob_protocol._numerics.tensors import DType
from tests.support.groups import digests, process, updates
from tests.support.hosted import a_host_config, initial_model
from tests.unit.operator.api_samples import spec
from tests.unit.operator.validation.test_privacy_rules import FLOWER, RECORDS, clients

LOOP = {"batchSize": 8, "epochs": 2}
GROUPS = LOOP | {"vectorize": True}
NOISE = {"differential": {"unit": "Client", "clipNorm": 0.1, "noiseMultiplier": 1, "delta": 1e-5, "maxEpsilon": 99}}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("job", "training"),
    [
        ({}, {}),
        ({}, {"proximalMu": 0.3}),
        ({}, {"updateType": "Int8"}),
        ({"algorithm": {"name": "Scaffold"}}, {}),
        ({"algorithm": {"name": "FedNova"}}, {"optimizer": {"parameters": {"momentum": 0.5}}}),
        ({"privacy": NOISE}, {}),
    ],
    ids=["FedAvg", "FedProx", "8 bits", "Scaffold", "FedNova", "noise"],
)
def test_updates_and_reports_are_the_loop_s_and_the_same_in_each_packing(job, training, tmp_path):
    config = a_host_config(model={"name": "mlp"}, **job)
    base = initial_model(config)
    hosted = updates(process(config, tmp_path / "host"), base, GROUPS | training, clients=[2, 0, 1])
    looped = updates(process(config, tmp_path / "loop"), base, LOOP | training)
    for client, update in hosted.items():
        alone = updates(process(config.of_client(client), tmp_path / "alone"), base, GROUPS | training)
        assert digests(alone) == digests({client: update})
        for name, array in arrays_of(looped[client], DType.F32).items():
            tolerance = (0.02 if "updateType" in training else 1e-4) * np.abs(array).max()
            np.testing.assert_allclose(arrays_of(update, DType.F32)[name], array, atol=tolerance)
        report, expected = update.report, looped[client].report
        assert (update.size, update.examples) == (looped[client].size, looped[client].examples)
        assert [report.metrics, *report.epochs] == [
            pytest.approx(each, rel=1e-4) for each in (expected.metrics, *expected.epochs)
        ]
        others = {"metrics", "epochs", "train_seconds"}
        assert report.model_dump(exclude=others) == expected.model_dump(exclude=others)
    memories = [[file.name for file in sorted((tmp_path / at).rglob("memory/*"))] for at in ("host", "loop")]
    assert memories[0] == memories[1]


FATES, SIZES = {}, []
LINEAR = {"hosts": 10, "model": {"name": "linear"}, "data": {"name": "synthetic-linear", "partition": None}}
BASE = {"w": np.ones(1), "b": np.ones(1)}


@pytest.fixture
def host(tmp_path, monkeypatch):
    """Return a factory of hosts with groups of 4, in which each update is 1 unless `FATES` spoil the client."""
    real_lane, real_train = group.Group.lane, group.Group.train

    def fate(config):
        return FATES.get(config.seed % 100)  # the seeds of `updates` end with the client

    def lane(self, trainer, config):
        if fate(config) == "raises":
            raise OSError("the file is missing")
        if fate(config) == "empty":
            model, examples, weights = trainer.problem(BASE)
            trainer.problem = lambda _: (model, replace(examples, x=examples.x[:0], y=examples.y[:0]), weights)
        return real_lane(self, trainer, config)

    def train(self, lanes):
        SIZES.append(len(lanes))
        fates = [fate(each.plan.config) for each in lanes]
        if "breaks the group" in fates:
            raise ValueError("a label is out of range")
        stack = real_train(self, lanes)
        for array in stack.deltas.values():
            for row, name in zip(array, fates, strict=True):
                row[:] = {"nan": np.nan, "empty": row, "zero": 0, "tiny": 1e-9}.get(name, 1)
        return stack

    monkeypatch.setattr(group, "MAX_WIDTH", 4)
    monkeypatch.setattr(group.Group, "lane", lane)
    monkeypatch.setattr(group.Group, "train", train)
    FATES.clear()
    SIZES.clear()
    return lambda **job: process(a_host_config(**LINEAR | job), tmp_path)


def values(found):
    return [arrays_of(update, DType.F32)["w"][0] for update in found.values()]


def test_groups_are_full(host):
    found = updates(host(), BASE, GROUPS)
    assert SIZES == [4, 4, 2]
    ones = {name: np.ones(1, np.float32) for name in BASE}
    assert {update.digest for update in found.values()} == {encode_update(ones, 90, found[7].report).digest}


def test_large_lanes_train_before_the_group_is_full(host, monkeypatch):
    monkeypatch.setattr(vectorized_round, "MAX_LANE_BYTES", 0)
    updates(host(), BASE, GROUPS, clients=range(3))
    assert SIZES == [1] * 3


def test_a_bad_client_fails_alone_and_doubtful_ones_have_their_notices(host):
    FATES.update(enumerate(["raises", "nan", "breaks the group", "empty", "zero", "tiny"]))
    found = updates(host(), BASE, GROUPS)
    failures = {client: each.message for client, each in found.items() if isinstance(each, TrainerFailed)}
    assert failures.keys() == {0, 1, 2}
    assert "file is missing" in failures[0]
    assert "with 1 of 1 values that are not finite" in failures[1]
    assert "out of range" in failures[2]
    assert [found[client].examples for client in range(3, 7)] == [0, 90, 90, 90]
    assert values({client: found[client] for client in (3, 6, 9)}) == [0, 1, 1]
    assert [found[client].report.notices for client in range(3, 7)] == [None, ("ZeroUpdate",), ("Rounded",), None]


def test_with_noise_for_clients_nan_counts_as_zero(host):
    FATES[1] = "nan"
    found = updates(host(privacy=NOISE), BASE, GROUPS, clients=[0, 1])
    assert values(found) == pytest.approx([0.1 / 2**0.5, 0])
    assert (found[1].examples, found[1].report.metrics) == (90, {})


@pytest.mark.parametrize(
    ("job", "cause"),
    [
        ({"model": {"name": "cnn"}}, "Cnn does not consist"),
        ({"model": {"name": "mlp", "exclude": ["w2"]}}, "model.exclude"),
        ({"privacy": {"differential": RECORDS["differential"]}}, "for records"),
    ],
)
def test_a_client_refuses_at_its_start_and_in_a_round(job, cause, tmp_path):
    config = a_host_config(**job, training=GROUPS).of_client(0)
    with mock.patch.dict(os.environ), pytest.raises(SettingsError, match=f"training.vectorize: .*{cause}"):
        check_support(process(config, tmp_path).clients)
    turns = process(config.model_copy(update={"training": None}), tmp_path)
    assert cause in updates(turns, initial_model(config), GROUPS)[0].message


TABLE = {"model": {"name": "logistic"}, "data": {"name": "table", "path": "a.csv"}}


def refusals(**fields):
    problems = _unsupported(spec(training={"vectorize": True}, **fields), None)
    return [str(each) for each in problems if "vectorize" in str(each)]


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"model": {"name": "cnn"}}, "but not with cnn"),
        (TABLE | {"model": {"name": "cox"}}, "but not with cox"),
        ({"model": {"name": "mlp", "exclude": ["w2"]}}, "model.exclude"),
        (clients(3, **FLOWER), "Flower"),
        ({"privacy": RECORDS}, "for records"),
        (TABLE | {"strategy": {"name": "Newton"}}, "Newton trains nothing"),
        (TABLE | {"strategy": {"name": "Study", "parameters": {"formula": "y ~ x"}}}, "a study"),
    ],
)
def test_a_manifest_is_refused_with_the_cause(fields, cause):
    assert [cause in text for text in refusals(**fields)] == [True]


@pytest.mark.parametrize("name", ["FedAvg", "FedNova", "Scaffold", "Median"])
def test_strategies_that_train_take_it(name):
    assert refusals(strategy={"name": name}) == []
