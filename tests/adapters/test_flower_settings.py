"""Reading the strategy, model and evaluation of a Flower app."""

import numpy as np
import pytest
from flwr.app import Array, ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.clientapp.mod import LocalDpMod
from flwr.server import ServerAppComponents
from flwr.server import strategy as older
from flwr.serverapp import ServerApp, strategy

from fedjob_client.errors import TrainerError
from fedjob_client.flower import App
from fedjob_client.flower.manifest import _changes, _order, _sent
from fedjob_client.flower.start import start
from fedjob_client.flower.strategies import _strategy
from fedjob_client.trainer import EvalConfig, TrainConfig
from fedjob_protocol.builtin import STRATEGIES
from fedjob_protocol.config import Role
from tests.unit.client.builders import a_context

ADAPTIVE = {"serverLearningRate": 0.1, "beta1": 0.9, "beta2": 0.99, "tau": 0.001}


@pytest.mark.parametrize(
    ("theirs", "name", "parameters"),
    [
        (strategy.FedAvg(), "FedAvg", {}),
        (strategy.FedProx(proximal_mu=0.5), "FedProx", {"mu": 0.5}),
        (strategy.FedAvgM(server_momentum=0.9), "FedAvgM", {"serverLearningRate": 1, "momentum": 0.9}),
        (strategy.FedAdam(), "FedAdam", ADAPTIVE),
        (strategy.FedYogi(eta=0.1, tau=0.001), "FedYogi", ADAPTIVE),
        (strategy.FedAdagrad(eta=0.1, tau=0.001), "FedAdagrad", {"serverLearningRate": 0.1, "tau": 0.001}),
        (strategy.FedMedian(), "Median", {}),
        (strategy.FedTrimmedAvg(beta=0.1), "TrimmedMean", {"trimFraction": 0.1}),
        (strategy.Krum(num_malicious_nodes=2), "Krum", {"byzantine": 2}),
        (strategy.MultiKrum(num_nodes_to_select=3), "MultiKrum", {"byzantine": 0, "select": 3}),
        (older.Krum(num_malicious_clients=2), "Krum", {"byzantine": 2}),
    ],
)
def test_flower_strategies_map_to_ours(theirs, name, parameters):
    found, notes = _strategy(theirs)
    assert (found["name"], found.get("parameters", {})) == (name, parameters)
    assert len(notes) == (name == "FedAdam"), "Flower's FedAdam applies bias correction"
    STRATEGIES[name].model_validate(parameters)


def test_a_strategy_without_an_equivalent_is_rejected():
    private = strategy.DifferentialPrivacyServerSideFixedClipping(strategy.FedAvg(), 1.0, 1.0, 2)
    with pytest.raises(TrainerError, match="DifferentialPrivacyServerSideFixedClipping of the app's ServerApp has no"):
        _strategy(private)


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
    sent = _sent(start(f"{__name__}:names", {}), "train", 10, 4)
    assert sent[0] == ({"lr": 0.5, "momentum": 0.9}, 10)
    assert _changes(sent) == {"3": {"lr": 0.25}}
    app = an_app("names", changes=_changes(sent))
    updates = [app.train(app.init(1), TrainConfig(round=number, parameters=sent[0][0])) for number in (2, 3, 4)]
    assert [update.metrics for update in updates] == [{"lr": 0.5}, {"lr": 0.25}, {"lr": 0.25}]


def test_an_evaluator_without_a_function_on_the_server_names_the_clients():
    context = a_context(role=Role.EVALUATOR, serverapp=f"{__name__}:quiet", clientapp=f"{__name__}:client")
    with pytest.raises(TrainerError, match=r"set spec\.evaluation\.modes to \[Clients\]"):
        App(context)


def test_the_order_of_names_is_kept():
    assert _order(["w", "a", "b"]) == [2, 0, 1]
    assert _order(map(str, range(11))) == []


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


def test_noise_for_privacy_does_not_follow_from_the_seed():
    app = an_app("names", client="private")
    first, second = (app.train(app.init(1), TrainConfig(round=1, seed=1)).params["w"] for _ in range(2))
    assert first.tolist() != second.tolist()


def test_a_manifest_of_another_model_is_refused():
    app = an_app("names", order=[0])
    with pytest.raises(TrainerError, match="has 1 numbers, the model 2 arrays"):
        app.train(app.init(1), TrainConfig(round=1))
