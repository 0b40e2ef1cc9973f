"""Controls a real job through files next to its manifest, startup hooks in its programs, and commands."""

from contextlib import chdir
from pathlib import Path

from click.testing import CliRunner, Result

from fedjob.__main__ import cli
from tests.support.runs import manifest, write_manifest

TRAINER = """
import contextlib
import os
import pathlib
import time

import numpy as np

from fedjob_client.trainer import Update
from fedjob_protocol._user_code.workspace import with_users_paths

HERE = pathlib.Path(with_users_paths(__file__)).parent

class Held:
    num_examples = 10

    def __init__(self, context):
        self.index = context.index
        with (HERE / f"starts-{self.index}").open("a") as file:
            file.write("x")
        if (HERE / f"broken-{self.index}").exists():
            os._exit(3)
        while (HERE / f"not-yet-{self.index}").exists():
            time.sleep(0.01)

    def init(self, seed):
        return {"w": np.full(4, seed % 8, dtype=np.float32)}  # a large value would absorb the updates

    def train(self, params, config):
        with contextlib.suppress(FileNotFoundError):
            (HERE / f"reset-{config.round}").unlink()  # succeeds for only one of the round's clients
            self.connection = "lost"
        if hasattr(self, "connection"):
            raise ConnectionError("store:443: connection reset by peer")
        while (HERE / f"hold-{config.round}").exists() or (HERE / f"hold-{config.round}-{self.index}").exists():
            config.check_cancelled()
            time.sleep(0.01)
        params["w"] += np.float32((self.index + 1) * 2.0**-config.round)
        config.on_epoch(1, {"accuracy": 0.5})
        return Update(params=params, num_examples=10)
"""
"""Steered by files: ``broken-INDEX`` ends a client, ``not-yet-INDEX`` delays its start, ``hold-ROUND`` and
``hold-ROUND-INDEX`` delay trainings, ``reset-ROUND`` breaks a connection that one client needs from then on."""


def held_job(folder: Path, *groups: dict[str, object], **spec: object) -> Path:
    """Write a job whose groups of clients have this trainer."""
    (folder / "held.py").write_text(TRAINER, encoding="utf-8")
    defaults = {
        "rounds": 3,
        "seed": 7,
        "model": {"name": "own"},
        "clientGroups": [{"name": "clients", "trainer": "held:Held", **group} for group in groups],
        "evaluation": {"modes": []},
    }
    return write_manifest(folder, manifest("held", **{**defaults, **spec}))


def running_first(folder: Path, code: str) -> dict[str, str]:
    """Return the environment of programs that run this code before their own."""
    (folder / "sitecustomize.py").write_text(code, encoding="utf-8")
    return {"PYTHONPATH": str(folder)}


GATE = """
import logging
import pathlib
import time

def hold(record):
    if "training begins" in record.msg:
        while pathlib.Path(__file__).with_name(f"hold-{record.args[0]}").exists():
            time.sleep(0.01)
    return True

logging.getLogger("fedjob_client._training.training").addFilter(hold)
"""
"""A log filter, because importing the trainers would load NumPy before the client has set its number of threads."""


def holding(folder: Path, *rounds: int, code: str = "") -> dict[str, str]:
    """Return the environment in which any trainer waits before these rounds, until ``hold-ROUND`` is removed.

    This keeps a job from ending before the test has disturbed it. The programs also run `code` first.
    """
    for number in rounds:
        (folder / f"hold-{number}").touch()
    return running_first(folder, GATE + code)


def invoke(*arguments: str | Path, cwd: Path) -> Result:
    """Run a command that starts no program in this process, which has imported its modules already."""
    with chdir(cwd):
        return CliRunner().invoke(cli, [str(argument) for argument in arguments], catch_exceptions=False)
