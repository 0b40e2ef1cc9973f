"""Small NumPy apps, run by `fedjob run` and by Flower itself."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.adapters.flower_grid import run_folder
from tests.support.runs import fedjob

PYPROJECT = """
[project]
name = "app"
version = "1"
[tool.flwr.app]
publisher = "tests"
components = {{serverapp = "app:server", clientapp = "app:client"}}
[tool.flwr.federations]
default = "here"
here = {{options = {{num-supernodes = {clients}}}}}
"""
COMMON = """
import json, os, signal, subprocess, sys, time
from collections.abc import Mapping
import numpy as np
from flwr.app import *
from flwr.clientapp import ClientApp
from flwr.serverapp import ServerApp
from flwr.serverapp.strategy import *
from fedjob_protocol._user_code.workspace import with_users_paths

HERE = os.path.dirname(with_users_paths(os.path.abspath(__file__)))  # a client works in a copy of this folder
client, server, seen = ClientApp(), ServerApp(), []

def plain(value):
    if isinstance(value, Array):
        value = value.numpy()
    if isinstance(value, np.ndarray):
        return [str(value.dtype), value.real.tolist(), value.imag.tolist()]
    return list(value.items()) if isinstance(value, Mapping) else vars(value)

def note(*values):
    seen.append(json.loads(json.dumps(values, default=plain)))
    with open("seen.json", "w") as file:
        json.dump(seen, file)

def model(**arrays):
    return ArrayRecord({name: Array(np.asarray(each)) for name, each in (arrays or {"w": np.zeros(2, "f")}).items()})

def reply(message, arrays=None, **metrics):
    content = {"metrics": MetricRecord({name.replace("_", "-"): value for name, value in metrics.items()})}
    return Message(RecordDict(content | ({"arrays": model(**arrays)} if arrays else {})), reply_to=message)

def once(name):
    file = os.path.join(HERE, name)
    return os.path.exists(file) and not os.remove(file)
"""
COUNTING = """
def count(context):
    context.state["own"] = MetricRecord({"count": context.state.get("own", {"count": 0})["count"] + 1})
    return context.state["own"]["count"]

@client.train()
def train(message, context):
    index, config = context.node_config["partition-id"], message.content["config"]
    w = message.content["arrays"]["w"].numpy() + (index + count(context)) * config.get("step", 1)
    if index == 0 and once(f"crash-{config['server-round']}"):
        os._exit(137)
    return reply(message, {"w": w}, num_examples=index + 1, first=float(w[0]))

@client.evaluate()
def evaluate(message, context):
    return reply(message, num_examples=2, count=count(context), w=float(message.content["arrays"]["w"].numpy()[0]))
"""
"""A client whose replies depend on its state."""


def write_app(folder: Path, source: str, clients: int = 2) -> Path:
    """Write an app that has `COMMON` in front."""
    folder.mkdir(exist_ok=True)
    (folder / "pyproject.toml").write_text(PYPROJECT.format(clients=clients))
    (folder / "app.py").write_text(COMMON + source)
    return folder


def main_of(*lines: str) -> str:
    """Return the main function of a server."""
    return "\n@server.main()\ndef main(grid, context):\n" + "".join(f"    {line}\n" for line in lines)


def run_app(folder: Path, *arguments: str, code: int = 0) -> str:
    """Run an app into the folder ``run``, and return what was printed."""
    done = fedjob("run", ".", "--dir", "run", *arguments, cwd=folder)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def noted(folder: Path) -> list[Any]:
    """Return what the server has passed to ``note``."""
    return json.loads((folder / "seen.json").read_text())


def assert_as_in_flower(folder: Path, clients: int = 2) -> None:
    """Check that the server notes the same in Flower."""
    ours = noted(folder)
    (folder / "seen.json").unlink()
    run_folder(folder, clients)
    theirs = _flat(noted(folder))
    close = [pytest.approx(each, rel=1e-6, abs=1e-6) if isinstance(each, float) else each for each in theirs]
    assert _flat(ours) == close, f"{ours}, but in Flower {noted(folder)}"


def _flat(value: Any) -> list[Any]:
    value = sorted(value.items()) if isinstance(value, dict) else value
    return ["[", *(part for item in value for part in _flat(item)), "]"] if isinstance(value, list | tuple) else [value]
