"""A `ServerApp` sees under `fedjob run` what it sees in Flower."""

import pytest
from safetensors.numpy import load_file

from tests.adapters.flower_apps import COUNTING, assert_as_in_flower, main_of, noted, run_app, write_app
from tests.support.runs import Folder, fedjob

OPTIONS = """
@client.train()
def train(message, context):
    index = context.node_config["partition-id"]
    given = {name: array.numpy() for name, array in message.content["net"].items()}
    arrays = {name: array if name in ("half", "flag") else array + index for name, array in given.items()}
    arrays.pop("head", None)
    sizes = [array.itemsize for array in given.values()]
    return reply(message, arrays, share=(0.125, 0.375)[index], sizes=sizes, settings=len(message.content["how"]))

@client.evaluate()
def evaluate(message, context):
    index = context.node_config["partition-id"]
    return reply(message, share=1, hits=(1, 10)[index], alarms=(1, 100)[index], matrix=list(range(100)))

def largest(replies, key):
    note("train", replies, key)
    return MetricRecord({"largest": max(float(each["arrays"]["w"].numpy().max()) for each in replies)})

def pooled(replies, key):
    note("evaluate", replies, key)
    hits, alarms = (sum(each["metrics"][name] for each in replies) for name in ("hits", "alarms"))
    return MetricRecord({"precision": hits / alarms})

def central(number, arrays):
    note("central", number, arrays)
    return MetricRecord({"number": number})

@server.lifespan()
def lifespan(context):
    with open("starts", "a") as file:
        file.write("once")
    yield
    note("end")

@server.main()
def main(grid, context):
    first = model(w=np.zeros(2, "f"), head=np.ones(3), steps=7, half=np.ones(1, "e"), flag=[True], wave=[1j],
                  mask=[0, -np.inf])
    strategy = FedAvg(weighted_by_key="share", arrayrecord_key="net", configrecord_key="how",
                      train_metrics_aggr_fn=largest, evaluate_metrics_aggr_fn=pooled)
    result = strategy.start(grid, first, 2, train_config=ConfigRecord({"key": b"1"}), evaluate_fn=central)
    note(type(result).__name__, result)
"""


def test_options_types_calls_and_result_are_those_of_flower(tmp_path):
    printed = run_app(write_app(tmp_path, OPTIONS))
    assert (tmp_path / "starts").read_text() == "once"
    assert_as_in_flower(tmp_path)
    assert "initial model  number 0.0000" in printed
    assert "round 2/2  clients/precision 0.1089  number 2.0000  train/largest 1.7500" in printed


CHOOSING = """
class Choosing(FedMedian):
    last = 0.0

    def configure_train(self, number, arrays, config, grid):
        settings = {node: {"step": node + self.last, "server-round": number} for node in grid.get_node_ids()}
        contents = {node: RecordDict({"arrays": arrays, "config": ConfigRecord(settings[node])}) for node in settings}
        return [Message(content, node, "train") for node, content in contents.items() if node >= number]

    def aggregate_evaluate(self, number, replies):
        note([each.metadata.src_node_id for each in replies])
        metrics = super().aggregate_evaluate(number, replies)
        self.last = metrics["w"]
        return metrics
"""


def test_a_strategy_chooses_clients_and_settings_from_earlier_results(tmp_path):
    run_app(write_app(tmp_path, COUNTING + CHOOSING + main_of("note(Choosing().start(grid, model(), 2))"), 3))
    assert_as_in_flower(tmp_path, 3)
    assert [len(record.contributors) for record in Folder(tmp_path / "run").rounds()[1:]] == [3, 2]


def test_fractions_and_minimums_apply_to_the_given_clients_and_a_manifest_has_the_same_model(tmp_path):
    options = "fraction_train=0.1, min_train_nodes=3, fraction_evaluate=0.6, min_available_nodes=4"
    client = COUNTING.replace("count(context))", "np.random.rand())")
    write_app(tmp_path, client + main_of(f"FedAvg({options}).start(grid, model(w=np.random.rand(2)), 5)"))
    changes = ("--set", "spec.clientGroups[0].replicas=4", "--set", "spec.rounds=2", "--set", "spec.seed=3")
    run_app(tmp_path, *changes)
    rounds = Folder(tmp_path / "run").rounds()[1:]
    assert [(len(record.contributors), record.spread["w"].clients) for record in rounds] == [(3, 2), (3, 2)]
    written = fedjob("init", "--flower", ".", *changes, cwd=tmp_path)
    assert "all 4 clients evaluate each round" in written.stderr
    done = fedjob("run", "job.yaml", "--dir", "manifest", cwd=tmp_path)
    assert done.stdout.count("code after start does not run") == 2
    assert Folder(tmp_path / "manifest").digests() == Folder(tmp_path / "run").digests()


def test_robust_and_adaptive_strategies_have_the_models_and_metrics_of_flower(tmp_path):
    client = COUNTING.replace("(index + count", "(index**3 + count")
    strategies = "MultiKrum(num_nodes_to_select=2), FedTrimmedAvg(beta=0.2), FedAdam()"
    run_app(write_app(tmp_path, client + main_of(f"for each in {strategies}: note(each.start(grid, model(), 2))"), 3))
    assert_as_in_flower(tmp_path, 3)


FAILING = """
@client.train()
def train(message, context):
    index, number = context.node_config["partition-id"], message.content["config"]["server-round"]
    if (index, number) == (1, 1):
        raise ValueError("no disk")
    if (index, number) == (2, 2):
        return Message(Error(7, "busy"), reply_to=message)
    return reply(message, {"w": message.content["arrays"]["w"].numpy() + index + 1}, num_examples=index, loss=index)

@client.evaluate()
def evaluate(message, context):
    return reply(message, num_examples=1, part=1 / context.node_config["partition-id"])
"""


def test_rounds_go_on_without_clients_that_fail_or_are_empty(tmp_path):
    printed = run_app(write_app(tmp_path, FAILING + main_of("note(FedAvg().start(grid, model(), 2))"), 3))
    assert_as_in_flower(tmp_path, 3)
    assert "warning: the strategy went on without 4 of its replies" in printed
    assert "warning: round 1, client 1, train: ValueError: no disk" in printed


def test_the_app_does_not_go_on_if_no_client_trains(tmp_path):
    printed = run_app(write_app(tmp_path, main_of("note(FedAvg().start(grid, model(), 2))")), code=1)
    assert "No train function registered" in printed
    assert not (tmp_path / "seen.json").exists()


LEGACY = """
from flwr.client import NumPyClient
from flwr.common import parameters_to_ndarrays
from flwr.server import Server, ServerAppComponents, ServerConfig, SimpleClientManager, strategy

class Client(NumPyClient):
    def __init__(self, index):
        self.index = index

    def get_parameters(self, config):
        return [np.ones(3, "f"), np.zeros(2, "f")]

    def fit(self, arrays, config):
        if once(f"fail-{self.index}"):
            raise ValueError("no disk")
        return [arrays[-1] + config["step"] * self.index], self.index + 1, {"site": f"s{self.index}", "n": len(arrays)}

    def evaluate(self, arrays, config):
        return float(arrays[0][0]) + self.index, self.index + 3, {"worst": self.index + config["offset"]}

def combine(pairs):
    note(sorted(pairs))
    return {"worst": max(np.float64(metrics.get("worst", 0)) for _, metrics in pairs)}

class Noting(Server):
    def fit(self, num_rounds, timeout):
        history, seconds = super().fit(num_rounds, timeout)
        note(history, parameters_to_ndarrays(self.parameters))
        return history, seconds

def server_fn(context):
    chosen = strategy.FedAvg(
        on_fit_config_fn=lambda number: {"step": number}, on_evaluate_config_fn=lambda number: {"offset": number},
        evaluate_fn=lambda number, arrays, config: note(number, arrays) or (1.0, {}), accept_failures=False,
        fit_metrics_aggregation_fn=combine, evaluate_metrics_aggregation_fn=combine,
    )
    own = Noting(client_manager=SimpleClientManager(), strategy=chosen)
    return ServerAppComponents(server=own, config=ServerConfig(2))

client = ClientApp(lambda context: Client(context.node_config["partition-id"]).to_client())
server = ServerApp(server_fn=server_fn)
"""


def test_a_legacy_server_has_the_history_of_flower(tmp_path):
    assert "clients/worst 3.0000" in run_app(write_app(tmp_path, LEGACY))
    assert_as_in_flower(tmp_path)


def test_a_strategy_that_accepts_no_failures_gets_no_model_of_the_others(tmp_path):
    (tmp_path / "fail-1").touch()
    assert "no disk" in run_app(write_app(tmp_path, LEGACY), code=1)
    assert Folder(tmp_path / "run").committed() == 0


STOPPING = """
@server.main()
def main(grid, context):
    class Stopping(FedAvg):
        def start(self, grid, initial_arrays, num_rounds=9, goal=0):
            arrays = initial_arrays
            for number in range(1, num_rounds + 1):
                replies = grid.send_and_receive(self.configure_train(number, arrays, ConfigRecord(), grid))
                arrays, metrics = self.aggregate_train(number, replies)
                if metrics["first"] > goal:
                    break
            return Result(arrays=arrays)

    result = Stopping().start(grid, model(), goal=3)
    note(result, FedAvg(fraction_train=0.0).start(grid, result.arrays, 1))
"""


def test_an_own_loop_stops_early_and_a_stage_only_evaluates(tmp_path):
    assert "Complete: the strategy ended after 2 of 9 rounds" in run_app(write_app(tmp_path, COUNTING + STOPPING))
    assert_as_in_flower(tmp_path)


DROPPING = """
class Dropping(FedAvg):
    def aggregate_train(self, number, replies):
        kept = [each for each in replies if each.content["arrays"]["w"].numpy().tolist() != [2, 2]]
        return super().aggregate_train(number, kept)
"""


def test_a_difference_that_only_real_replies_show_stops_the_run_unless_it_is_accepted(tmp_path):
    write_app(tmp_path, COUNTING + DROPPING + main_of("note(Dropping().start(grid, model(), 1).arrays['w'])"))
    assert "strategy Dropping does not aggregate like FedAvg: its array 'w' differs by 0.667" in run_app(
        tmp_path, code=1
    )
    assert Folder(tmp_path / "run").status().phase != "Complete"
    printed = run_app(tmp_path, "--resume", "--replace-aggregation")
    assert printed.count("warning: updates are aggregated by FedAvg in place of the app's strategy Dropping") == 2
    model = load_file(tmp_path / "run" / "aggregator" / Folder(tmp_path / "run").status().model.path)
    assert noted(tmp_path)[0][0][1] == model["w"].tolist() == pytest.approx([5 / 3] * 2)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("FedAvg(min_evaluate_nodes=5).start(grid, model())", "--set 'spec.clientGroups[0].replicas=5'"),
        ("FedAvg(min_available_nodes=3).start(grid, model())", "waits for 3 nodes, but there are 2 clients"),
        ("1 / 0", "ZeroDivisionError: division by zero (app.py, line"),
        ("pass", "the ServerApp ended without a round"),
    ],
)
def test_an_app_that_cannot_start_leaves_no_run(tmp_path, line, message):
    assert message in run_app(write_app(tmp_path, main_of(line)), code=2)
    assert not (tmp_path / "run").exists()
