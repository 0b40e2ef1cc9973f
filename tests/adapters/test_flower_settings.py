"""Reading the strategy, model and evaluation of a Flower app."""

from dataclasses import replace

import numpy as np
import pytest
from flwr.app import Array, ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict
from flwr.client import NumPyClient, mod
from flwr.clientapp import ClientApp
from flwr.clientapp.mod import LocalDpMod
from flwr.server import ServerAppComponents
from flwr.serverapp import ServerApp, strategy

from fedjob_client import randomness
from fedjob_client.errors import TrainerError
from fedjob_client.flower import App
from fedjob_client.flower._arrays import order_of
from fedjob_client.flower._takeover import start
from fedjob_client.trainer import EvalConfig, TrainConfig
from fedjob_protocol.config import Role
from tests.unit.client.builders import a_context


class Plain(strategy.FedAvg):
    def start(self, grid, initial_arrays, num_rounds, **options):
        raise AssertionError("must not be called")

    def configure_train(self, server_round, arrays, config, grid):
        if server_round == 3:
            config["lr"] /= 2
        return super().configure_train(server_round, arrays, config, grid)


names = ServerApp()


@names.main()
def start_with_names(grid, context):
    Plain().start(
        grid=grid,
        initial_arrays=ArrayRecord({"w": Array(np.zeros(2, np.float32)), "b": Array(np.ones(1, np.float32))}),
        num_rounds=4,
        train_config=ConfigRecord({"lr": 0.5, "momentum": 0.9}),
        evaluate_fn=lambda number, arrays: MetricRecord({"sum": float(arrays.to_numpy_ndarrays()[0].sum()) + number}),
    )


quiet = ServerApp(server_fn=lambda context: ServerAppComponents())
by_hand = ServerApp()


@by_hand.main()
def send(grid, context):
    assert len(list(grid.get_node_ids())) == 10
    grid.send_and_receive([])


client = ClientApp()


@client.train()
def train(message, context):
    w, b = message.content["arrays"].to_numpy_ndarrays()
    seen = MetricRecord({"num-examples": 1, "lr": message.content["config"]["lr"]})
    return Message(RecordDict({"model": ArrayRecord([w + 1, b]), "metrics": seen}), reply_to=message)


private = ClientApp()


@private.train(mods=[LocalDpMod(clipping_norm=1, sensitivity=1, epsilon=1, delta=1e-5)])
def train_privately(message, context):
    arrays = ArrayRecord({name: Array(array.numpy() + 1) for name, array in message.content["arrays"].items()})
    return Message(RecordDict({"arrays": arrays, "metrics": MetricRecord({"num-examples": 1})}), reply_to=message)


@client.evaluate()
def evaluate(message, context):
    context.state["seen"] = MetricRecord({"times": 1})
    return Message(RecordDict({"metrics": MetricRecord({"num-examples": 3, "each": [0.5, 0.25]})}), reply_to=message)


def an_app(server, *, client="client", order=(1, 0), **options):
    apps = {"serverapp": f"{__name__}:{server}", "clientapp": f"{__name__}:{client}"}
    return App(a_context(clients=2, **apps, order=list(order), **options))


def test_a_server_that_sends_messages_itself_is_refused():
    with pytest.raises(TrainerError, match=r"the ServerApp calls grid\.send_and_receive"):
        start(f"{__name__}:by_hand", {})


def test_settings_follow_the_rounds_of_the_strategy():
    app = an_app("names", changes={"3": {"lr": 0.25}})
    updates = [app.train(app.init(1), TrainConfig(round=number, parameters={"lr": 0.5})) for number in (2, 3, 4)]
    assert [update.metrics for update in updates] == [{"lr": 0.5}, {"lr": 0.25}, {"lr": 0.25}]


def test_an_evaluator_without_a_function_on_the_server_names_the_clients():
    context = a_context(role=Role.EVALUATOR, serverapp=f"{__name__}:quiet", clientapp=f"{__name__}:client")
    with pytest.raises(TrainerError, match=r"set spec\.evaluation\.modes to \[Clients\]"):
        App(context)


def test_the_order_of_names_is_kept():
    assert order_of(["w", "a", "b"]) == [2, 0, 1]
    assert order_of(map(str, range(11))) == []


def test_clients_evaluate_and_lists_are_numbered():
    app = an_app("names")
    params = app.init(1)
    assert app.evaluate(params, EvalConfig(round=1)) == {"each.0": 0.5, "each.1": 0.25}
    assert app.num_test_examples == 3


def test_an_evaluator_calls_the_servers_function():
    context = a_context(role=Role.EVALUATOR, serverapp=f"{__name__}:names", clientapp=f"{__name__}:client")
    assert App(context).evaluate({"0": np.ones(2, np.float32)}, EvalConfig(round=3)) == {"sum": 5}


def test_a_client_may_read_and_return_named_arrays_as_a_list():
    app = an_app("names")
    update = app.train(app.init(1), TrainConfig(round=1, parameters={"lr": 1.0}))
    assert {name: array.tolist() for name, array in update.params.items()} == {"w": [1, 1], "b": [1]}


class Adding(NumPyClient):
    def fit(self, parameters, config):
        return [array + 1 for array in parameters], 1, {}


private_legacy = ClientApp(lambda context: Adding().to_client(), mods=[mod.LocalDpMod(1, 1, 1, 1e-5)])
counting = ClientApp()


@counting.train()
def count(message, context):
    context.state["own"] = MetricRecord({"times": context.state.get("own", {"times": 0})["times"] + 1})
    metrics = MetricRecord({"rows": int(context.node_config["rows"]), **context.state["own"]})
    return Message(RecordDict({"net": message.content["net"], "metrics": metrics}), reply_to=message)


@pytest.mark.parametrize("is_stored", [False, True])
def test_a_repeated_training_finds_the_same_state(tmp_path, is_stored):
    context = a_context(clientapp=f"{__name__}:counting", weightKey="rows", records=["net", "config"])
    data = context.data.model_copy(update={"parameters": {"rows": "{node-id}{partition-id}"}})
    app = App(replace(context, data=data, state_folder=tmp_path if is_stored else None))
    updates = [app.train({"0000": np.zeros(1)}, TrainConfig(round=number)) for number in (1, 1, 4, 5, 5)]
    assert [(each.metrics["times"], each.num_examples) for each in updates] == [(n, 10) for n in (1, 1, 2, 3, 3)]
    assert len(list(tmp_path.iterdir())) == 2 * is_stored


@pytest.mark.parametrize("name", ["private", "private_legacy"])
def test_noise_for_privacy_does_not_follow_from_the_seed(name, monkeypatch):
    monkeypatch.setattr(randomness, "_marked", set())
    monkeypatch.setattr(randomness, "PRIVACY_LIBRARIES", ())
    app = an_app("names", client=name)
    first, second = (app.train(app.init(1), TrainConfig(round=1, seed=1)).params["w"] for _ in range(2))
    assert first.tolist() != second.tolist()
    assert randomness.privacy_source() == "LocalDpMod"


def test_a_manifest_of_another_model_is_refused():
    app = an_app("names", order=[0])
    with pytest.raises(TrainerError, match="has 1 numbers, the model 2 arrays"):
        app.train(app.init(1), TrainConfig(round=1))
