"""Strategies of apps are judged by what they do, and the probe leaves no trace."""

import json
import os
import random
import shutil
import socket
import sqlite3
import threading
from os import remove
from pathlib import Path

import numpy as np
import pytest
import safetensors.numpy
import torch
from flwr.app import Array, ArrayRecord, Message, RecordDict
from flwr.common import parameters_to_ndarrays
from flwr.server import Server, SimpleClientManager
from flwr.server import strategy as legacy
from flwr.serverapp import strategy as modern
from tensorboardX import SummaryWriter

from fedjob_client.errors import TrainerError
from fedjob_client.flower import _probe as probe
from fedjob_client.flower import _scratch as scratch
from fedjob_client.flower._strategies import translate
from tests.adapters.test_flower_strategies import MODEL, started


def judged(strategy, clients=5, *, live=False, substitute=False, initial=None, **changes):
    return translate(started(strategy, **changes), clients, substitute=substitute, live=live, initial=initial)


class Filtering(modern.FedAvg):
    def __init__(self, keeps):
        super().__init__()
        self.keeps = keeps

    def aggregate_train(self, server_round, replies):
        return super().aggregate_train(server_round, [reply for reply in replies if self.keeps(reply.content)])


class Editing(modern.FedAvg):
    def __init__(self, edit):
        super().__init__()
        self.edit = edit

    def aggregate_train(self, server_round, replies):
        arrays, metrics = super().aggregate_train(server_round, replies)
        edited = {name: Array(self.edit(server_round, name, array.numpy())) for name, array in arrays.items()}
        return ArrayRecord(edited), metrics


class Handwritten(modern.FedAvg):
    def __init__(self, rule):
        super().__init__()
        self.rule = rule

    def aggregate_train(self, _server_round, replies):
        layers = zip(*(reply.content["arrays"].to_numpy_ndarrays() for reply in replies), strict=True)
        return ArrayRecord(
            [self.rule(layer, [reply.content["metrics"] for reply in replies]) for layer in layers]
        ), None


class Wrapper(modern.Strategy):
    def __init__(self, inner):
        self.inner = inner

    def configure_train(self, *args):
        return self.inner.configure_train(*args)

    def aggregate_train(self, *args):
        return self.inner.aggregate_train(*args)

    def configure_evaluate(self, *args):
        return self.inner.configure_evaluate(*args)

    def aggregate_evaluate(self, *args):
        return self.inner.aggregate_evaluate(*args)

    def summary(self):
        self.inner.summary()


class Punctual(legacy.FedAvg):
    def aggregate_fit(self, server_round, results, failures):
        return super().aggregate_fit(
            server_round, [pair for pair in results if not pair[1].metrics.get("late")], failures
        )


class Looping(modern.FedAvg):
    """Sends its messages itself; ``step`` may change the settings, and ends the loop by returning true."""

    def __init__(self, step=lambda **_: False, ending=lambda models: models[-1]):
        super().__init__()
        self.step, self.ending = step, ending

    def start(self, grid, initial_arrays, num_rounds, train_config):
        models = [initial_arrays]
        for number in range(1, num_rounds + 1):
            replies = grid.send_and_receive(self.configure_train(number, models[-1], train_config, grid))
            arrays, metrics = self.aggregate_train(number, replies)
            models.append(arrays)
            if self.step(grid=grid, config=train_config, loss=metrics["loss"]):
                break
        return modern.Result(arrays=self.ending(models))


class Personal(modern.FedAvg):
    def configure_train(self, server_round, _arrays, config, grid):
        return super().configure_train(server_round, ArrayRecord(MODEL), config, grid)


def private():
    return Wrapper(modern.DifferentialPrivacyServerSideFixedClipping(modern.FedAvg(), 0.0, 50.0, 5))


def changed(strategy, **attributes):
    vars(strategy).update(attributes)
    return strategy


@pytest.mark.parametrize("live", [False, True])
@pytest.mark.parametrize(
    ("strategy", "feature"),
    [
        (private(), "central differential privacy.*LocalDpMod"),
        (Filtering(lambda reply: abs(reply["arrays"]["0"].numpy()).max() < 1000), "far from the others.*FedMedian"),
        (Filtering(lambda reply: reply["metrics"]["accuracy"] > 0.1), "by their accuracy"),
        (Filtering(lambda reply: dict(reply["metrics"])["seconds"] < 30), "by their seconds"),
        (Filtering(lambda reply: reply["status"]["done"] is not False), "by their done"),
        (Filtering(lambda reply: reply["metrics"]["num-examples"] > 10), "a rule of its own"),
        (Punctual(), "by their late.*0 to be left out"),
        (Editing(lambda _, __, array: array + np.random.default_rng().normal(0, 1e-4, array.shape)), "adds noise"),
        (Editing(lambda _, __, array: array + random.gauss(0, 1e-3)), "adds noise"),
        (Editing(lambda _, name, array: MODEL[1] if name == "1" else array), r"some arrays differently \(1\)"),
        (Editing(lambda number, _, array: array * (0.999 if number == 17 else 1)), "in round 17"),
        (changed(modern.FedAvg(), aggregate_train=modern.FedTrimmedAvg().aggregate_train), "a rule of its own"),
        (changed(modern.FedAvgM(server_momentum=0.5), momentum_vector=MODEL), "a rule of its own"),
        (Looping(ending=lambda _: ArrayRecord([2 * array for array in MODEL])), "changes the model after"),
        (Looping(lambda grid, **_: grid.send_and_receive([Message(RecordDict(), 1, "query")])), "of type query"),
    ],
)
def test_other_behaviour_is_refused_by_its_feature(strategy, feature, live):
    with pytest.raises(TrainerError, match=f"strategy {type(strategy).__name__} .*{feature}.*--replace-aggregation"):
        judged(strategy, rounds=20, live=live)


@pytest.mark.parametrize(
    ("strategy", "feature"),
    [
        (Looping(lambda loss, **_: loss < 0.1), "stops early"),
        (Looping(lambda config, loss, **_: config.update({"lr": loss})), "decides the setting lr"),
        (Looping(ending=lambda models: models[1]), "returns an earlier model"),
        (Personal(), "other arrays than the aggregated model"),
        (Filtering(lambda _: 1 / 0), "cannot be checked.*ZeroDivisionError"),
        (Filtering(lambda _: os._exit(1)), "cannot be checked.*process ended"),
    ],
)
def test_some_behaviour_needs_the_running_strategy(strategy, feature):
    with pytest.raises(TrainerError, match=f"{feature}.*fedjob run"):
        judged(strategy)
    assert judged(strategy, live=True).is_custom


@pytest.mark.parametrize(
    ("strategy", "expected", "key"),
    [
        (Filtering(lambda reply: f"{1 / reply['metrics']['loss']:.2f}"), {"name": "FedAvg"}, "num-examples"),
        (Filtering(lambda reply: json.loads(reply["notes"]["text"]) >= 0), {"name": "FedAvg"}, "num-examples"),
        (Filtering(lambda reply: len(reply["metrics"]["losses"])), {"name": "FedAvg"}, "num-examples"),
        (Wrapper(modern.FedYogi(weighted_by_key="rows")), {"name": "FedYogi"}, "rows"),
        (Handwritten(lambda layer, _: np.mean(layer, 0)), {"weighting": "Uniform"}, "num-examples"),
        (Handwritten(lambda layer, _: np.median(layer, 0)), {"name": "Median"}, "num-examples"),
        (Handwritten(lambda layer, seen: np.average(layer, 0, [each["n"] for each in seen])), {"name": "FedAvg"}, "n"),
    ],
)
def test_the_same_behaviour_is_accepted_with_a_warning(strategy, expected, key):
    translation = judged(strategy)
    assert translation.strategy.items() >= expected.items()
    assert translation.weight_key == key
    assert f"{type(strategy).__name__}.aggregate_train" in translation.warnings[0]


def test_an_own_loop_that_does_the_usual_is_accepted():
    assert judged(Looping()).warnings[0].endswith("nothing: Looping.start")
    assert judged(Looping(), live=True).warnings == []


def test_a_start_with_other_arguments_is_judged_from_where_it_calls_flowers():
    class Short(modern.FedAvg):
        def start(self, grid):
            return super().start(grid, ArrayRecord(MODEL))

    assert judged(Short()).warnings[0].endswith("Short.start")


def test_krum_may_break_a_tie_either_way():
    assert judged(Wrapper(modern.Krum()), 3, rounds=20).strategy["name"] == "Krum"


def test_the_flag_replaces_the_aggregation_and_says_what_is_lost():
    translation = judged(private(), substitute=True)
    assert translation.strategy["name"] == "FedAvg"
    assert "differential privacy" in translation.warnings[0]
    with pytest.raises(TrainerError, match="differential privacy"):
        judged(private().inner, substitute=True)


def test_a_custom_server_is_judged_too(tmp_path):
    class Saving(Server):
        def fit(self, num_rounds, timeout):
            (tmp_path / "history").write_text(str(result := super().fit(num_rounds, timeout)))
            return result

    class Twice(Server):
        def fit(self, num_rounds, timeout):
            return super().fit(2 * num_rounds, timeout)

    saving, twice = (kind(client_manager=SimpleClientManager()) for kind in (Saving, Twice))
    assert judged(saving.strategy, server=saving).warnings[0].endswith("Saving.fit")
    assert not list(tmp_path.iterdir())
    with pytest.raises(TrainerError, match="with server Twice trains more often"):
        judged(twice.strategy, server=twice)


@pytest.mark.parametrize("limit", [probe.MAX_VALUES, 100])
@pytest.mark.parametrize("dtype", [torch.float32, torch.float16])
def test_a_strategy_may_load_the_model_that_a_client_creates(limit, dtype, monkeypatch):
    monkeypatch.setattr(probe, "MAX_VALUES", limit)
    net = torch.nn.Sequential(torch.nn.Linear(6, 9), torch.nn.BatchNorm1d(9)).to(dtype)
    net.register_buffer("mask", torch.tensor([0, -torch.inf]))
    net.register_buffer("positions", torch.arange(4))

    class Loading(legacy.FedAvg):
        def aggregate_fit(self, *args):
            parameters, metrics = super().aggregate_fit(*args)
            tensors = map(torch.tensor, parameters_to_ndarrays(parameters))
            net.load_state_dict(dict(zip(net.state_dict(), tensors, strict=True)))
            return parameters, metrics

    assert judged(Loading(), arrays=None, initial=lambda: ArrayRecord(net.state_dict())).strategy["name"] == "FedAvg"


def test_the_probe_leaves_no_trace(tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "old").mkdir()
    for name in ("old/best.pt", "results.json", "input"):
        (tmp_path / name).write_text("[]")

    class Saving(modern.FedAvg):
        def aggregate_train(self, server_round, replies):
            self.calls += 1
            print("made up", random.random(), flush=True)
            print(Path("input").read_text(), file=log, flush=True)
            for step in range(100):
                self.writer.add_scalar("loss", 1.0, step)
            torch.save({}, tmp_path / "old/best.pt")
            shutil.rmtree(tmp_path / "old")
            (tmp_path / "old/new").mkdir(parents=True)
            safetensors.numpy.save_file({"a": MODEL[0]}, tmp_path / "model.safetensors")
            np.savez("round.npz", *MODEL)
            sqlite3.connect(tmp_path / "runs.db").execute("create table if not exists runs (loss)")
            rounds = json.loads((tmp_path / "results.json").read_text())
            assert len(rounds) == server_round - 1
            Path("part").write_text(json.dumps([*rounds, server_round]))
            Path("part").replace(tmp_path / "results.json")
            return super().aggregate_train(server_round, replies)

    def files():
        return {
            path: path.is_file() and path.read_bytes() for path in tmp_path.rglob("*") if "tfevents" not in path.name
        }

    with (tmp_path / "log").open("w") as log, SummaryWriter(str(tmp_path / "board")) as writer:
        strategy = changed(Saving(), calls=0, writer=writer)
        before = files(), random.getstate()
        assert judged(strategy).strategy["name"] == "FedAvg"
    assert (files(), random.getstate()) == before
    assert b"loss" not in next((tmp_path / "board").iterdir()).read_bytes()
    assert strategy.calls == 0
    assert "made up" not in capfd.readouterr().out


def test_effects_that_cannot_be_redirected_are_stopped(tmp_path):
    (kept := tmp_path / "kept").touch()
    with pytest.raises(TrainerError, match="kept must not change"):
        judged(Filtering(lambda _: remove(kept)))  # noqa: PTH107 - imported by name
    assert kept.exists()
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        with pytest.raises(TrainerError, match="connect is not allowed"):
            judged(Filtering(lambda _: socket.socket().connect(address)))


def test_a_strategy_that_hangs_is_given_up(monkeypatch):
    monkeypatch.setattr(scratch, "SECONDS", 1)
    with pytest.raises(TrainerError, match="cannot be checked"):
        judged(Filtering(lambda _: threading.Event().wait()))
