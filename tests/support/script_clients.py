"""A real client's life cycle around a script, without the network, and manifests of jobs with a script."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import psutil

from fedjob_client._lifecycle.loader import TrainerLoader
from fedjob_client._scripts.trainer import ScriptTrainer
from fedjob_client._training.training import evaluated, trained
from fedjob_client.settings import Settings
from fedjob_client.trainer import EvalConfig, Metrics, Params, TrainConfig, Update
from fedjob_protocol._codes.routes import SERVER_URL
from fedjob_protocol.config import ClientConfig
from tests.support.runs import manifest, write_manifest

ARRAY_SCRIPT = """\
import os, random, sys, time
import numpy as np
from fedjob_client import script

me = script.context()
x = np.random.default_rng(me.index).normal(size=(10 + 5 * me.index, 3))
model = {"w": np.random.normal(size=3)}
state = {"velocity": np.zeros(3)}
keep = [state]

def validate():
    state["velocity"] += np.random.normal()
    return {"loss": np.mean((x @ (model["w"] - 1)) ** 2), "num_examples": len(x)}

print("the script starts with", sys.argv[1:])
pass  # before
for epoch in script.rounds(model, keep=keep, evaluate=validate, alone=2):
    rows = x[np.random.permutation(len(x))[:8]]
    state["velocity"] = 0.5 * state["velocity"] + rows.T @ rows @ (model["w"] - 1) / 8
    model["w"] -= 0.2 * state["velocity"]
    pass  # within
    epoch.report(num_examples=len(x), metrics={"epoch": epoch})
print("after the loop")
"""
"""Momentum on random rows. Its evaluation disturbs the state and the generator, which must have no effect."""


def edited(text: str = ARRAY_SCRIPT, *, before: str = "pass", within: str = "pass") -> str:
    """Return a script with further code before its loop, and within it."""
    return text.replace("pass  # before", before).replace("pass  # within", within)


def script_job(folder: Path, text: str, group: dict[str, Any] | None = None, **spec: Any) -> Path:
    """Write a script and a manifest for it, and return the manifest."""
    (folder / "train.py").write_text(text, encoding="utf-8")
    defaults = {
        "rounds": 3,
        "model": {"name": "own"},
        "data": {"name": "own"},
        "evaluation": {"modes": []},
        "clientGroups": [{"name": "clients", "replicas": 1, "trainer": "train.py", **(group or {})}],
    }
    return write_manifest(folder, manifest("script", **defaults | spec))


class ScriptClient:
    """A client with the script ``train.py`` of a folder. ``fields`` are those of its `ClientConfig`."""

    def __init__(self, folder: Path, *, is_member: bool = False, **fields: Any) -> None:
        identity = {"jobUid": "job", "jobName": "job", "name": "clients-0", "device": "CPU"}
        code = {"model": {"name": "own"}, "data": {"name": "own"}, "trainer": "train.py", "trainerPath": str(folder)}
        config = ClientConfig.model_validate(identity | code | fields)
        settings = Settings(state_dir=folder / "state", server_urls=(SERVER_URL,) if is_member else ())  # never called
        self.job = TrainerLoader(config, settings).load(config)
        self.base: Params = self.job.trainer.init(0)

    @property
    def trainer(self) -> ScriptTrainer:
        """The trainer without wrappers."""
        trainer: ScriptTrainer = self.job.inner
        return trainer

    def processes(self) -> list[psutil.Process]:
        """Return the script's processes."""
        return [psutil.Process(number) for number in self.trainer.processes.ids]

    def train(self, number: int, **settings: Any) -> Update:
        """Train a round from the initial model."""
        config = TrainConfig(round=number, seed=number, **settings)
        return self.job.call(0, lambda job: trained(job.trainer, dict(self.base), config), step=(number, 0))

    def bits(self, number: int, **settings: Any) -> dict[str, bytes]:
        """Return the update of a round in a form that can be compared."""
        delta = self.train(number, **settings).delta
        assert delta is not None
        return {name: array.tobytes() for name, array in delta.items()}

    def evaluate(self, number: int) -> Metrics:
        """Evaluate the initial model, as the result of a round."""
        config = EvalConfig(round=number)
        return self.job.call(0, lambda job: evaluated(job.trainer, self.base, config)[0], step=(number, 1))


@contextmanager
def script_clients(folder: Path) -> Iterator[Callable[..., ScriptClient]]:
    """Yield a function that starts a client for the text of a script. All share one state folder."""
    clients = []

    def start(text: str = ARRAY_SCRIPT, **fields: Any) -> ScriptClient:
        (folder / "train.py").write_text(text, encoding="utf-8")
        clients.append(ScriptClient(folder, **fields))
        return clients[-1]

    try:
        yield start
    finally:
        for client in clients:
            if client.job.current_trainer is not None:
                client.trainer.processes.close()
