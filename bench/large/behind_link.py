"""Runs the job in the current folder with members, all of which reach the aggregator through one shaped link.

The link is shaped, and its bytes are counted, from the commit of round 1 to that of the last round. The arguments are
the workload, and then any ``--set`` options of the run.
"""

import json
import shlex
import socket
import subprocess
import sys
import threading
from pathlib import Path

from bench.harness.children import free_port
from bench.hub.link import Direction, relay
from bench.large.progress import Progress
from bench.large.systems import LINK_BITS_PER_SECOND, LINK_BYTES, LINK_ROUND_TRIP_SECONDS, RUN, Fedjob
from bench.large.workload import Workload


def _start_member(index: int, port: int, work: Workload) -> "subprocess.Popen[bytes]":
    options = [
        f"--server-url=http://127.0.0.1:{port}",
        "--port=0",
        f"--index={index}",
        f"--state-dir=member-{index}",
        f"--trainer={shlex.join(['train.py', *work.arguments()])}",
    ]
    return subprocess.Popen([sys.executable, "-P", "-m", "fedjob_client", *options])


def _run(work: Workload, changes: list[str]) -> int:
    progress = Progress(Path(Fedjob.log), Fedjob.mark)

    def is_steady() -> bool:
        return 2 <= progress.count() <= work.rounds

    up = Direction(LINK_BITS_PER_SECOND, LINK_ROUND_TRIP_SECONDS / 2, is_steady)
    down = Direction(LINK_BITS_PER_SECOND, LINK_ROUND_TRIP_SECONDS / 2, is_steady)
    listening = socket.create_server(("127.0.0.1", 0))
    port = free_port()
    threading.Thread(target=relay, args=(listening, port, up, down), daemon=True).start()
    job = subprocess.Popen([*RUN, *changes, f"--listen=127.0.0.1:{port}"])
    members = [_start_member(index, listening.getsockname()[1], work) for index in range(work.clients)]
    code = job.wait()
    for member in members:
        member.kill()
        member.wait()
    Path(LINK_BYTES).write_text(json.dumps({"up": up.shaped_bytes, "down": down.shaped_bytes}), encoding="utf-8")
    return code


if __name__ == "__main__":
    settings = [word for word in sys.argv[1:] if word.startswith("--set=")]
    workload = Workload.parse([word for word in sys.argv[1:] if word not in settings])
    sys.exit(_run(workload, settings))
