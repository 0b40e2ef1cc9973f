"""Start programs on this machine, and call them; ``fedjob lab``."""

import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any, Final

from pydantic import ValidationError
from rich.console import Console
from rich.progress import Progress, SpinnerColumn, TextColumn, TimeElapsedColumn

from fedjob import EXIT_USAGE, CommandError, answer
from fedjob_protocol.config import CONFIG_VARIABLE, ClientConfig
from fedjob_protocol.lifeline import LIFELINE_ON_STDIN, LIFELINE_VARIABLE
from fedjob_protocol.process import Announcement, CannotListenError, listen

HOST = "127.0.0.1"
STOP_SECONDS = 3.0
TASK_SECONDS = 600.0
ANSWER_SECONDS = 120.0
"""Read timeout of a request to a program."""
BLOCK_BYTES = 1 << 20
QUIET_SECONDS: Final = 2.0
"""Time after which a command shows what it waits for."""

OnBytes = Callable[[int, int | None], None]
"""Called with the number of bytes received so far, and the expected number if it is known."""

_line: Final = threading.Lock()
"""Held by the task that is shown: there is one line."""


@contextmanager
def waiting(task: str) -> Iterator[OnBytes]:
    """Show a task and its time on the terminal while the block runs, if that takes long.

    Yields a function that a download calls with its progress.
    """
    console = Console(stderr=True)
    bar = Progress(
        SpinnerColumn(),
        TextColumn("{task.description}{task.fields[size]}", markup=False),
        TimeElapsedColumn(),
        console=console,
        transient=True,
    )
    row, has_ended = bar.add_task(task, total=None, size=""), threading.Event()

    def show() -> None:
        if not has_ended.wait(QUIET_SECONDS) and _line.acquire(blocking=False):
            with bar:
                has_ended.wait()
            _line.release()

    def on_bytes(received: int, expected: int | None) -> None:
        of = f" of {expected >> 20}" if expected else ""
        bar.update(row, size=f": {received >> 20}{of} MB")

    thread = threading.Thread(target=show, daemon=True)
    if console.is_terminal:
        thread.start()
    try:
        yield on_bytes
    finally:
        has_ended.set()
        if thread.is_alive():
            thread.join()


def run_module(
    module: str, *arguments: str, folder: Path, task: str, text: str = ""
) -> subprocess.CompletedProcess[str]:
    """Run a module of the client program to its end.

    Args:
        module: Name of the module.
        arguments: Its arguments.
        folder: Its working directory.
        task: What it does, for error messages, such as ``reading the data``.
        text: Its standard input.

    Returns:
        Exit code and output. ``stderr`` is only the last line, which has the error.

    Raises:
        CommandError: If it takes longer than `TASK_SECONDS`.
    """
    command = [sys.executable, "-P", "-m", module, *arguments]
    try:
        with waiting(task):
            done = subprocess.run(  # noqa: S603 - our own program
                command, cwd=folder, input=text, capture_output=True, text=True, timeout=TASK_SECONDS, check=False
            )
    except subprocess.TimeoutExpired:
        raise CommandError(f"{task} took longer than {TASK_SECONDS:g} s") from None
    done.stderr = (done.stderr.strip().splitlines() or [f"{task} ended with exit code {done.returncode}"])[-1]
    return done


class Program:
    """A client or aggregator that runs until `close`.

    It starts at once, so that several start in parallel.

    Args:
        module: ``fedjob_client`` or ``fedjob_aggregator``.
        arguments: Its arguments.
        environment: Its whole environment.
        log: File for its standard error.
        folder: Its working directory.
    """

    def __init__(
        self, module: str, *arguments: str, environment: Mapping[str, str], log: Path, folder: Path | None = None
    ) -> None:
        self._module = module
        self._log = log
        with log.open("ab") as errors:
            self.process = subprocess.Popen(  # noqa: S603 - our own program
                [sys.executable, "-P", "-m", module, *arguments],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                env={**environment, LIFELINE_VARIABLE: LIFELINE_ON_STDIN},
                cwd=folder,
                start_new_session=True,
            )

    def close(self) -> None:
        """Terminate it, and kill it after `STOP_SECONDS`."""
        with self.process:  # closes its streams
            self.process.terminate()
            try:
                self.process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self.process.kill()

    def url(self) -> str:
        """Wait until it listens, and return its URL.

        Raises:
            CommandError: If it ends before, with the last line of its log.
        """
        for line in self.process.stdout or ():
            try:
                return Announcement.model_validate_json(line).url
            except ValidationError:
                continue  # output of the user's trainer
        code = self.process.wait()
        raise CommandError(f"{self._module} ended with exit code {code}: {last_line(self._log)}")


def start_predictor(config: ClientConfig, *, log: Path, folder: Path) -> Program:
    """Start a client that answers ``/predict`` with a committed model, on a free port."""
    environment = {**os.environ, CONFIG_VARIABLE: config.model_dump_json(by_alias=True, exclude_none=True)}
    return Program("fedjob_client", "--host", HOST, "--port", "0", environment=environment, log=log, folder=folder)


def last_line(log: Path) -> str:
    """Return the last line of a program's log, which has the error."""
    text = log.read_text(encoding="utf-8", errors="replace") if log.exists() else ""
    return (text.strip().splitlines() or ["its log is empty"])[-1]


async def request(
    url: str,
    program: str,
    *,
    socket: Path | None = None,
    method: str = "POST",
    headers: dict[str, str] | None = None,
    body: Any = None,
    files: Mapping[str, bytes] | None = None,
    on_bytes: OnBytes = lambda _received, _expected: None,
) -> bytes:
    """Send a request, and return the answer.

    Certificates of programs on this machine are not verified, since they are for other names.

    Args:
        url: The URL.
        program: Name of the program, for error messages.
        socket: Unix socket to connect to, instead of the host of the URL.
        method: Method of a request with a body or files; without them it is GET.
        headers: Further headers.
        body: The body, which is sent as JSON.
        files: Files by name, which are sent as a form instead of a body.
        on_bytes: Called while the answer arrives.

    Raises:
        CommandError: If there is no answer, or it is an error.
    """
    import aiohttp  # noqa: PLC0415 - large, and most commands do not need it

    connector = aiohttp.UnixConnector(str(socket)) if socket else None
    timeout = aiohttp.ClientTimeout(total=None, sock_connect=ANSWER_SECONDS, sock_read=ANSWER_SECONDS)
    headers = {"Accept-Encoding": "identity", **(headers or {})}
    method = "GET" if body is None and files is None else method
    form = aiohttp.FormData()
    for name, content in (files or {}).items():
        form.add_field("file", content, filename=name)
    is_verified = not url.startswith(f"https://{HOST}:")
    try:
        async with (
            aiohttp.ClientSession(connector=connector, timeout=timeout) as session,
            session.request(
                method, url, headers=headers, json=body, data=form if files else None, ssl=is_verified
            ) as response,
        ):
            received = bytearray()
            async for block in response.content.iter_chunked(BLOCK_BYTES):
                received += block
                on_bytes(len(received), response.content_length)
    except (aiohttp.ClientError, OSError) as error:
        raise CommandError(f"{program} does not answer: {type(error).__name__}: {error}") from error
    if response.status >= 400:
        raise CommandError(f"{program}: {_detail(bytes(received), response.status)}")
    return bytes(received)


def _detail(raw: bytes, status: int) -> str:
    """Return the message of an error answer of our programs or of the API server."""
    try:
        value = json.loads(raw)
    except ValueError:
        return f"status {status}: {raw[:200].decode(errors='replace')}"
    found = value.get("detail") or value.get("message") if isinstance(value, dict) else None
    return str(found or f"status {status}")[:500]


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
        CommandError: If a port is in use, or a program ends.
    """
    ports = range(client_port, client_port + clients)
    scraped = range(metrics_port, metrics_port + clients + 1)
    wanted = [(aggregator_port, "--aggregator-port"), *((port, "--client-port") for port in ports)]
    wanted += [(port, "--metrics-port") for port in scraped]
    if len({port for port, _ in wanted}) < len(wanted) or max(ports[-1], scraped[-1]) > 65535:
        raise CommandError("the ports of the lab must all be different", exit_code=EXIT_USAGE)
    for port, option in wanted:
        try:
            listen(HOST, port, option=option).close()  # the programs would name their own options
        except CannotListenError as error:
            raise CommandError(str(error)) from error
    stop = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stop.set())
    with tempfile.TemporaryDirectory(prefix="fedjob-lab-") as scratch, ExitStack() as stack:

        def start(module: str, port: int, metrics: int, *arguments: str) -> Program:
            address = ("--host", HOST, "--port", str(port), "--metrics-port", str(metrics))
            log = Path(scratch) / f"{port}.log"
            program = Program(module, *address, *arguments, environment=os.environ, log=log)
            return stack.enter_context(closing(program))

        data = str(folder or Path(scratch) / "aggregator")
        programs = [start("fedjob_aggregator", aggregator_port, scraped[0], "--dir", data)]
        programs += [
            start("fedjob_client", port, scraped[index + 1], "--index", str(index)) for index, port in enumerate(ports)
        ]
        _explain([program.url() for program in programs], f"http://{HOST}:{scraped[0]}/metrics")
        while not stop.wait(LOOK_SECONDS):
            for program in programs:
                if program.process.poll() is not None:
                    raise CommandError(f"a program of the lab ended with exit code {program.process.returncode}")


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
