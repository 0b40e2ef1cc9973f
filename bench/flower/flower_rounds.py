"""Measure rounds of Flower with the models of ``rounds`` and ``large``.

A SuperLink and one SuperNode per client run on loopback without TLS. The first round is not counted.
"""

import argparse
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from itertools import pairwise
from pathlib import Path
from typing import Final

import psutil

from bench import ROOT
from bench.harness.machine import require_linux, wait_until_idle
from bench.harness.peers import environment_with
from bench.harness.report import Row
from fedjob_protocol.config import ONE_THREAD

CASES: Final = {
    "rounds": {"clients": 3, "tensors": 1, "values": 11, "rounds": 6},
    "large": {"clients": 5, "tensors": 50, "values": 500_000, "rounds": 4},
}
OFFLINE: Final = {"FLWR_TELEMETRY_ENABLED": "0", "FLWR_DISABLE_UPDATE_CHECK": "1"}
RUN_SECONDS: Final = 600.0
PROJECT: Final = """\
project = {name = "rounds", version = "1.0.0"}
[tool.flwr.app]
publisher = "bench"
components = {serverapp = "flower_rounds_app:server", clientapp = "flower_rounds_app:client"}
[tool.flwr.app.config]
"""


def main() -> None:
    """Measure and print."""
    require_linux()
    parser = argparse.ArgumentParser(description="Measure rounds of Flower; leave the machine idle.")
    parser.add_argument("--only", action="append", choices=list(CASES), help="run only this benchmark")
    parser.add_argument(
        "--environment", type=Path, default=ROOT / ".cache" / "flower-rounds", metavar="DIR",
        help="environment to install Flower into [default: .cache/flower-rounds in the repository]",
    )  # fmt: skip
    options = parser.parse_args()
    programs = environment_with(options.environment.resolve(), ["flwr==1.42.0"]).parent
    for name in options.only or CASES:
        wait_until_idle()
        with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder:
            ends = _run(programs, Path(folder), CASES[name])
        gaps = tuple(later - earlier for earlier, later in pairwise(ends))
        print(Row(name=f"Flower, {name}: per round", unit="s", values=gaps).line(), flush=True)


def _run(programs: Path, folder: Path, case: dict[str, int]) -> list[float]:
    """Run the app; return the time at the end of each round."""
    app, result, log = folder / "app", folder / "result.json", folder / "output.log"
    app.mkdir()
    shutil.copy(Path(__file__).with_name("flower_rounds_app.py"), app)
    config = "".join(f"{key} = {json.dumps(value)}\n" for key, value in {**case, "result": str(result)}.items())
    (app / "pyproject.toml").write_text(PROJECT + config, encoding="utf-8")
    port, *node_ports = _free_ports(1 + case["clients"])
    address = f"127.0.0.1:{port}"
    connection = f'[superlink]\ndefault = "bench"\nbench = {{address = "{address}", insecure = true}}\n'
    (folder / "config.toml").write_text(connection, encoding="utf-8")
    settings = {**os.environ, **ONE_THREAD, **OFFLINE, "PATH": f"{programs}{os.pathsep}{os.defpath}"}
    with log.open("wb") as output, ExitStack() as stack:

        def start(home: Path, *command: str) -> subprocess.Popen[bytes]:
            environment = {**settings, "FLWR_HOME": str(home)}
            process = subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output)
            stack.callback(_kill, process)
            return process

        installed = "--disable-runtime-dependency-installation"
        link = start(folder, "flower-superlink", "--insecure", "--port", port, installed)
        while link.poll() is None and not _is_listening(port):
            time.sleep(0.1)
        for own in node_ports:
            start(folder / own, "flower-supernode", "--insecure", "--port", own, "--superlink", address)
        start(folder, "flwr", "run", str(app), "--stream").wait(RUN_SECONDS)
    if not result.is_file():
        sys.exit(f"bench: Flower did not finish its rounds:\n{log.read_text(encoding='utf-8')[-4000:]}")
    return list(json.loads(result.read_bytes()))


def _free_ports(count: int) -> list[str]:
    with ExitStack() as stack:
        return [str(stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]) for _ in range(count)]


def _is_listening(port: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", int(port))) == 0


def _kill(process: subprocess.Popen[bytes]) -> None:
    """End a program and the processes that it started."""
    children = psutil.Process(process.pid).children(recursive=True) if process.poll() is None else []
    process.kill()
    for child in children:
        with suppress(psutil.NoSuchProcess):
            child.kill()
    process.wait()
