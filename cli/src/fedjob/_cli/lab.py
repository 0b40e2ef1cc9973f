"""``fedjob lab``: start an aggregator and some clients without a job, so that a learner can call them with curl."""

import os
import signal
import tempfile
import threading
from contextlib import ExitStack, closing
from pathlib import Path

from fedjob._cli.output import answer
from fedjob._errors import ProgramError, UsageError
from fedjob._local.processes import HOST
from fedjob._local.programs import Program
from fedjob_protocol._runtime.process import CannotListenError, listen
from fedjob_protocol._runtime.system import STOP_SIGNALS

LOOK_SECONDS = 0.5


def run_lab(*, clients: int, client_port: int, aggregator_port: int, metrics_port: int, folder: Path | None) -> None:
    """Start the lab and wait until it is interrupted.

    Args:
        clients: Number of clients.
        client_port: Port of the first client; the others follow.
        aggregator_port: Port of the aggregator.
        metrics_port: Port of the aggregator's metrics; those of the clients follow.
        folder: The aggregator's folder; ``None`` means a temporary one.

    Raises:
        FedjobError: If a port is in use, or a program ends.
    """
    client_ports = range(client_port, client_port + clients)
    metrics_ports = range(metrics_port, metrics_port + clients + 1)
    aggregator_metrics, *client_metrics = metrics_ports
    wanted = [(aggregator_port, "--aggregator-port"), *((port, "--client-port") for port in client_ports)]
    wanted += [(port, "--metrics-port") for port in metrics_ports]
    has_duplicates = len({port for port, _ in wanted}) < len(wanted)
    if has_duplicates or max(client_ports[-1], metrics_ports[-1]) > 65535:
        raise UsageError("the ports of the lab must all be different")
    # Try each port here, so that an error names this command's option and not that of a child process.
    for port, option in wanted:
        try:
            listen(HOST, port, option=option).close()
        except CannotListenError as error:
            raise ProgramError(str(error)) from error
    stop = threading.Event()
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: stop.set())
    with tempfile.TemporaryDirectory(prefix="fedjob-lab-") as scratch, ExitStack() as stack:

        def start(module: str, port: int, metrics: int, *arguments: str) -> Program:
            address = ("--host", HOST, "--port", str(port), "--metrics-port", str(metrics))
            log = Path(scratch) / f"{port}.log"
            program = Program(module, *address, *arguments, environment=os.environ, log=log)
            return stack.enter_context(closing(program))

        data = str(folder or Path(scratch) / "aggregator")
        programs = [start("fedjob_aggregator", aggregator_port, aggregator_metrics, "--dir", data)]
        programs += [
            start("fedjob_client", port, client_metrics[index], "--index", str(index))
            for index, port in enumerate(client_ports)
        ]
        _explain([program.url() for program in programs], f"http://{HOST}:{aggregator_metrics}/metrics")
        while not stop.wait(LOOK_SECONDS):
            for program in programs:
                if program.process.poll() is not None:
                    raise ProgramError(f"a program of the lab ended with exit code {program.process.returncode}")


def _explain(urls: list[str], metrics: str) -> None:
    aggregator, *clients = urls
    entries = ", ".join('{"w": 3.5, "b": 1.27}' for _ in clients)
    answer(
        {"aggregator": aggregator, "clients": clients, "metrics": metrics},
        f"aggregator  {aggregator}",
        *(f"client      {url}" for url in clients),
        "try:",
        f"  curl -X POST {clients[0]}/train",
        f"  curl -X POST {aggregator}/aggregate -H 'Content-Type: application/json' -d '{{\"clients\": [{entries}]}}'",
        "Ctrl-C stops the lab",
        f"metrics     {metrics}, those of the clients at the next ports",
    )
