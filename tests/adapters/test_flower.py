"""Flower apps run unchanged: those that Flower ships as templates, and the example."""

import json
import shlex
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path
from string import Template

import pytest
import transformers
from safetensors.numpy import load_file
from tokenizers import Tokenizer, models, pre_tokenizers

from fedjob._manifest.flower import app_document
from fedjob._manifest.reading import read_document
from tests.support.repository import ROOT, blocks
from tests.support.runs import fedjob

STANDINS = Path(__file__).parent / "standins"
TEMPLATES = "flwr/cli/new/templates/app"
RELEASE = "flwr==1.22.0"
"""Later ones download their templates."""
PYPROJECT = """
[project]
name = "Small App"
version = "1"
license = "Apache-2.0"
dependencies = ["flwr[simulation]>=1.22", "numpy"]
[tool.flwr.app]
publisher = "me"
components = {serverapp = "small:server", clientapp = "small:client"}
config = {num-server-rounds = 2, lr = 0.5}
[tool.flwr.federations]
default = "here"
here = {options = {num-supernodes = 2}}
"""
NUMPY_CLIENT = """
import numpy as np
from flwr.client import ClientApp, NumPyClient
from flwr.server import ServerApp, ServerAppComponents, ServerConfig
from flwr.server.strategy import FedAvg

class Client(NumPyClient):
    def get_parameters(self, config):
        return [np.zeros(2, np.float32), np.array(7)] + [np.full(1, n, np.float16) for n in range(10)]

    def fit(self, parameters, config):
        assert [float(array[0]) for array in parameters[2:]] == list(range(10))
        return [parameters[0] + config["step"], parameters[1] + 1, *parameters[2:]], 3, {"loss": 0.5}

    def evaluate(self, parameters, config):
        return 0.25, 4, {"accuracy": 1.0}

class Own(FedAvg):
    pass

def server_fn(context):
    strategy = Own(on_fit_config_fn=lambda round: {"step": context.run_config["lr"] * round})
    return ServerAppComponents(strategy=strategy, config=ServerConfig(context.run_config["num-server-rounds"]))

client = ClientApp(lambda context: Client().to_client())
server = ServerApp(server_fn=server_fn)
"""


@pytest.fixture(scope="session")
def release(tmp_path_factory):
    folder = tmp_path_factory.mktemp("release")
    subprocess.run(
        [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--dest", folder, RELEASE], check=True
    )
    return zipfile.ZipFile(next(folder.glob("*.whl")))


def render(release, name, folder):
    """Write an app as ``flwr new`` of that release does."""
    words = dict.fromkeys(("import_name", "package_name", "project_name", "username"), "app") | {"framework_str": name}
    (folder / "app").mkdir()
    files = {"pyproject.toml": f"pyproject.{name}.toml", "app/__init__.py": "code/__init__.py"}
    files |= {f"app/{part}.py": f"code/{short}.{name}.py" for part, short in PARTS.items()}
    for file, template in files.items():
        text = release.read(f"{TEMPLATES}/{template}.tpl").decode()
        (folder / file).write_text(Template(text).substitute(words))


PARTS = {"server_app": "server", "client_app": "client", "task": "task"}


def run(app, *arguments):
    """Run an app with two clients in its own folder; return the job's status and what was printed."""
    two = ("--set", "spec.clientGroups[0].replicas=2")
    done = fedjob("run", ".", "-o", "json", *two, *arguments, cwd=app, timeout=280, PYTHONPATH=str(STANDINS))
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])["status"], done.stderr


def metrics(status):
    return {item["name"]: item["value"] for item in status["metrics"]}


@pytest.mark.parametrize(
    ("name", "measured"),
    [
        ("numpy", {"random_metric.0", "random_metric.1", "random_metric.2"}),
        pytest.param("sklearn", {"test_logloss", "accuracy", "precision", "recall", "f1"}, marks=pytest.mark.slow),
        ("pytorch", {"eval_loss", "eval_acc"}),
        pytest.param("pytorch_legacy_api", {"loss", "accuracy"}, marks=pytest.mark.slow),
    ],
)
def test_a_template_of_flower_runs_unchanged(release, tmp_path, name, measured):
    render(release, name, tmp_path)
    status, _ = run(tmp_path)
    assert status["rounds"]["committed"] == 3
    assert set(metrics(status)) == measured


ACCURACY = """
import datasets
import evaluate

class Accuracy(evaluate.Metric):
    def _info(self):
        features = datasets.Features({name: datasets.Value("int32") for name in ("predictions", "references")})
        return evaluate.MetricInfo(description="", citation="", features=features)

    def _compute(self, predictions, references):
        return {"accuracy": sum(map(int.__eq__, map(int, predictions), map(int, references))) / len(references)}
"""


def save_tiny_bert(folder):
    words = ["[UNK]", "[PAD]", "film", "is", "bad", "dull", "good", "fine"]
    tokenizer = Tokenizer(models.WordLevel({word: number for number, word in enumerate(words)}, unk_token="[UNK]"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    fast = transformers.PreTrainedTokenizerFast(tokenizer_object=tokenizer, unk_token="[UNK]", pad_token="[PAD]")
    fast.save_pretrained(folder)
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2}
    config = transformers.BertConfig(vocab_size=len(words), pad_token_id=1, **sizes)
    transformers.BertForSequenceClassification(config).save_pretrained(folder)


@pytest.mark.slow
def test_the_template_for_hugging_face_trains_a_local_model(release, tmp_path, monkeypatch):
    monkeypatch.setenv("HF_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    render(release, "huggingface", tmp_path)
    save_tiny_bert(tmp_path / "tiny")
    (tmp_path / "accuracy").mkdir()  # `evaluate` looks here before it downloads the metric of this name
    (tmp_path / "accuracy" / "accuracy.py").write_text(ACCURACY)
    status, _ = run(tmp_path, "--run-config", 'model-name="./tiny" num-server-rounds=1', "--set", "spec.inputs=[tiny]")
    assert status["rounds"]["committed"] == 1
    assert set(metrics(status)) == {"val_loss", "val_accuracy"}


@pytest.fixture
def small(tmp_path):
    (tmp_path / "pyproject.toml").write_text(PYPROJECT)
    (tmp_path / "small.py").write_text(NUMPY_CLIENT)
    return tmp_path


def test_a_numpy_client_creates_the_model_for_a_custom_strategy(small):
    status, printed = run(small, "--run-config", "lr=0.25")
    assert status["rounds"]["committed"] == 2
    assert metrics(status) == {"loss": 0.25, "accuracy": 1.0}
    assert "fedjob model pull runs/small-app" in printed
    assert "warning" not in printed
    model = load_file(small / "runs" / "small-app" / "aggregator" / status["model"]["path"])
    assert model["0000"].tolist() == [0.75, 0.75]
    assert model["0001"] == 9


def test_the_documented_commands_work(small):
    commands = "".join(blocks(ROOT / "docs/training/flower.md", "sh")).splitlines()
    assert len(commands) == 4
    for command in commands:
        done = fedjob(*shlex.split(command)[1:], cwd=small)
        assert done.returncode == 0, done.stderr
    runs = [
        json.loads((small / "runs" / name / "job.json").read_bytes())
        for name in ("small-app", "small-app-2", "small-app-3")
    ]
    assert [run["status"]["rounds"]["committed"] for run in runs] == [2, 5, 2]
    dockerfile = (small / "Dockerfile").read_text()
    assert "pip install --no-cache-dir 'flwr>=1.22' numpy\n" in dockerfile
    assert "COPY small.py /opt/trainer/\n" in dockerfile


def test_the_example_manifest_matches_the_generated_one():
    example = ROOT / "examples" / "52-flower"
    assert app_document(example) == read_document(example / "job.yaml")


def test_the_example_learns_and_gives_the_same_bits_again(tmp_path):
    shutil.copytree(ROOT / "examples" / "52-flower", tmp_path, dirs_exist_ok=True)
    first, again = (run(tmp_path)[0] for _ in range(2))
    assert metrics(first)["accuracy"] > 0.85
    assert (tmp_path / "final_model.pt").is_file()
    assert first["model"]["digest"] == again["model"]["digest"]
