"""A manifest has what a Flower app says, or is refused."""

import re
import sys

import pytest

from fedjob_client.errors import TrainerError
from fedjob_client.flower import _nodes as nodes
from fedjob_client.flower._manifest import job_of
from fedjob_client.flower._project import read_project
from tests.adapters.flower_apps import main_of, write_app

PARTS = """
from flwr.server.workflow import DefaultWorkflow, SecAggPlusWorkflow

def sending(change):
    class Own(FedAvg):
        def configure_train(self, number, arrays, config, grid):
            records = {node: ConfigRecord(settings) for node, settings in change(number).items()}
            return [Message(RecordDict({"arrays": arrays, "config": records[n]}), n, "train") for n in records]
    return Own()

def mean(replies, key):
    total = sum(each["metrics"][key] for each in replies)
    return MetricRecord({"f1": sum(each["metrics"]["f1"] * each["metrics"][key] for each in replies) / total})

def worst(replies, key):
    return MetricRecord({"f1": min(each["metrics"]["f1"] for each in replies)})
"""


@pytest.fixture
def convert(tmp_path, monkeypatch):
    def converted(*lines, **options):
        monkeypatch.syspath_prepend(write_app(tmp_path, PARTS + main_of(*lines)))
        return job_of(tmp_path, (), **options)

    yield converted
    sys.modules.pop("app", None)


@pytest.mark.parametrize(
    ("line", "feature"),
    [
        ("sending(lambda r: {1: {'a': 1}, 2: {'a': 2}}).start(grid, model())", "settings per client (Own)"),
        ("sending(lambda r: {1: {}}).start(grid, model(), 9)", "a choice of clients"),
        ("sending(lambda r: dict.fromkeys([1, 2], {f'a{r}': 1})).start(grid, model())", "later rounds leave out"),
        ("FedAvg(evaluate_metrics_aggr_fn=worst).start(grid, model())", "mean (evaluate_metrics_aggr_fn)"),
        ("for _ in range(2): FedAvg().start(grid, model())", "several stages"),
        ("FedAvg().start(grid, model())\n    FedAvg().start(grid=grid, initial_arrays=model())", "several stages"),
    ],
)
def test_what_needs_a_running_server_is_refused_unless_it_is_given_up(convert, line, feature):
    with pytest.raises(TrainerError, match=re.escape(feature)):
        convert(line)
    assert any(feature in note for note in convert(line, substitute=True)["notes"])


@pytest.mark.parametrize(
    ("line", "feature"),
    [
        ("DefaultWorkflow(SecAggPlusWorkflow(3, 2))(grid, context)", "secure aggregation (SecAggPlusWorkflow)"),
        ("DefaultWorkflow()(grid, context)", "its own messages in a workflow"),
        ("grid.push_messages([Message(RecordDict(), 1, 'query')])", "federated analytics"),
        ("while len(grid.get_node_ids()) < 3: pass", "waits for more nodes"),
        ("FedAvg(min_train_nodes=3).start(grid, model())", "waits for 3 nodes"),
        ("FedAvg().start(grid, model(w=[1j]))", "complex arrays"),
    ],
)
def test_other_apps_are_refused_with_the_name_of_the_feature(convert, monkeypatch, line, feature):
    monkeypatch.setattr(nodes, "WAIT_SECONDS", 0)
    with pytest.raises(TrainerError, match=re.escape(feature)):
        convert(line, substitute=True)


def test_options_are_written_and_other_branches_are_no_stages(convert):
    found = convert(
        "if grid:",
        "    FedAvg(0.5, weighted_by_key='rows', arrayrecord_key='net', evaluate_metrics_aggr_fn=mean).start(",
        "        grid, model())",
        "else:",
        "    FedAvg().start(grid, model())",
        "note('saved')",
        clients=7,
    )
    parameters = found["spec"]["model"]["parameters"]
    assert (parameters["weightKey"], parameters["records"], found["notes"]) == ("rows", ["net", "config"], [])
    assert found["spec"]["roundPolicy"] == {"clientsPerRound": "42%"}


def test_settings_follow_the_rounds(convert):
    spec = convert("sending(lambda r: dict.fromkeys([1, 2], {'lr': 1 if r < 3 else 0.5})).start(grid, model(), 4)")[
        "spec"
    ]
    assert (spec["training"]["parameters"], spec["model"]["parameters"]["changes"]) == ({"lr": 1}, {"3": {"lr": 0.5}})


def test_several_options_for_one_table_of_settings_all_count(tmp_path):
    text = """
project = {name = "app", version = "1.0.0"}
[tool.flwr.app]
publisher = "tests"
components = {serverapp = "app:server", clientapp = "app:client"}
config = {train = {steps = 10, batch = 16}}
"""
    (tmp_path / "pyproject.toml").write_text(text, encoding="utf-8")
    assert read_project(tmp_path, ["train.steps=2", "train.batch=4"]).config == {"train.steps": 2, "train.batch": 4}
