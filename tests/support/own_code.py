"""A project with a NumPy trainer, which imports a module beside it and reads a file of settings."""

import subprocess
from pathlib import Path
from typing import Any

from tests.support.cluster.jobs import a_job
from tests.support.runs import write_manifest

TRAINER = """
import json, os
import numpy as np
from fedjob_client.trainer import Update
from .steps import STEP

class Walk:
    def init(self, seed):
        return {"w": np.zeros(3, np.float32)}

    def train(self, params, config):
        with open("settings.json") as file:
            scale = json.load(file)["scale"]
        if config.round == config.parameters.get("breaksAt"):
            scale = np.nan
        return Update(params={"w": params["w"] + STEP * scale}, num_examples=1)

    def evaluate(self, params, config):
        return {"position": float(params["w"][0])}

    def predict(self, params, inputs):
        return inputs @ params["w"]
"""
FILES = {"settings.json": '{"scale": 2}', "walk/client.py": TRAINER, "walk/steps.py": "STEP = 1"}


def write_files(folder: Path, files: dict[str, str]) -> None:
    """Write texts by their relative paths."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def git(folder: Path, *arguments: str) -> str:
    """Run git in a folder, and return its output."""
    settings = ("-c", "user.name=a", "-c", "user.email=a@example.org", "-c", "commit.gpgSign=false")
    return subprocess.run(["git", *settings, *arguments], cwd=folder, capture_output=True, text=True, check=True).stdout


def commit_files(folder: Path, files: dict[str, str]) -> str:
    """Write texts into a repository, which may be new, commit all its files, and return the commit's hash."""
    write_files(folder, files)
    git(folder, "init")
    git(folder, "add", "--all", "--force")
    git(folder, "commit", "--message=a")
    return git(folder, "rev-parse", "HEAD").strip()


def a_project(folder: Path, **spec: Any) -> Path:
    """Write the project, and return the manifest of its job ``walk``."""
    write_files(folder, {**FILES, ".env": "A=1", "rows.csv": "1,0,0\n"})
    spec = {"training": {}} | spec  # a setting that the trainer does not read fails a job
    return write_manifest(folder, a_job("walk", clients=1, group={"trainer": "walk.client:Walk"}, **spec))
