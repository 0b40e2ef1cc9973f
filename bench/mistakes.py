"""Measures how soon `fedjob run` reports a trainer's exception, compared with its library's import time.

Run it with the Python of the environment that has PyTorch to measure that, too.

    python bench/mistakes.py [TIMES]
"""

import json
import statistics
import subprocess
import sys
import tempfile
import time
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from machine import wait_until_idle

LIMIT_SECONDS: Final = 120.0
TRAINERS: Final = {
    "numpy": """
import numpy as np

class Mine:
    def __init__(self, context):
        {constructor}

    def init(self, seed):
        return {{"w": np.zeros(10, np.float32)}}

    def train(self, params, config):
        raise ValueError("a mistake")
""",
    "torch": """
from torch import nn
from fedjob_client.torch import TorchTrainer

class Mine(TorchTrainer):
    def make_model(self):
        {constructor}
        return nn.Linear(64, 10)

    def fit(self, config):
        raise ValueError("a mistake")
""",
}
MISTAKES: Final = {"constructor": 'raise ValueError("a mistake")', "train": "pass"}
"""Constructor code, by where the exception is raised."""


def manifest(library: str) -> dict[str, object]:
    """Build a job of three clients with the trainer."""
    return {
        "apiVersion": "fedjob.dev/v1alpha1",
        "kind": "FederatedJob",
        "metadata": {"name": f"mistake-{library}"},
        "spec": {
            "rounds": 3,
            "model": {"name": "mine"},
            "data": {"name": "digits", "partition": {"scheme": "IID"}},
            "clientGroups": [{"name": "clients", "replicas": 3, "trainer": "mine:Mine"}],
        },
    }


def seconds(*command: str, folder: Path) -> tuple[float, str]:
    """Run a command and return its duration and output."""
    begin = time.monotonic()
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False)
    return time.monotonic() - begin, done.stdout + done.stderr


def main() -> None:
    """Measure both in turn, and print."""
    times = int(sys.argv[1]) if sys.argv[1:] else 5
    print(f"{'exception in a trainer':24} {'fedjob run, s':>22} {'import, s':>22}")
    for library in filter(find_spec, TRAINERS):
        for where, constructor in MISTAKES.items():
            runs, imports = [], []
            with tempfile.TemporaryDirectory() as path:
                folder = Path(path)
                (folder / "mine.py").write_text(TRAINERS[library].format(constructor=constructor), encoding="utf-8")
                (folder / "job.yaml").write_text(json.dumps(manifest(library)), encoding="utf-8")
                for _ in range(times):
                    wait_until_idle()
                    imports.append(seconds(sys.executable, "-c", f"import {library}", folder=folder)[0])
                    taken, text = seconds(sys.executable, "-m", "fedjob", "run", "job.yaml", folder=folder)
                    if "mine.py, line" not in text:
                        sys.exit(f"fedjob run does not name the line:\n{text}")
                    runs.append(taken)
            columns = [f"{statistics.median(x):.2f} [{min(x):.2f} - {max(x):.2f}]" for x in (runs, imports)]
            print(f"{f'{library}, {where}':24} {columns[0]:>22} {columns[1]:>22}")


if __name__ == "__main__":
    main()
