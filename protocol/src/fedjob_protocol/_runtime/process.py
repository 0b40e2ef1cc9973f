"""Process conventions shared by the programs: log, listen, announce the address, cache compiled code, exit."""

import errno
import ipaddress
import json
import logging
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from datetime import UTC, datetime
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final, Literal, NoReturn

import pythonjsonlogger.json
from typing_extensions import override

from fedjob_protocol._codes.errors import FedJobError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._runtime.system import STOP_SIGNALS
from fedjob_protocol.config import (
    LOG_FIELDS_VARIABLE,
    LOG_FORMAT_VARIABLE,
    MAX_TERMINATION_MESSAGE,
    POD_IPS_VARIABLE,
    TERMINATION_LOG_VARIABLE,
    Termination,
)
from fedjob_protocol.wire import Answer, printable_lines

EXIT_FATAL: Final = 1
"""Exit code after a fatal error; the `Termination` has the cause."""
EXIT_USAGE: Final = 2
"""Exit code for wrong flags or an unavailable port."""

INSECURE_VARIABLE: Final = "FEDJOB_INSECURE"
"""Environment variable that allows a program without credentials to listen beyond loopback."""
NUMBA_CACHE_VARIABLE: Final = "NUMBA_CACHE_DIR"
LISTENING_VARIABLE: Final = "FEDJOB_LISTENING"
"""Environment variable with the file descriptor of a listening socket that a program inherits."""
ALL_IPV4: Final = "0.0.0.0"  # noqa: S104 - only a name
BACKLOG: Final = 1024

_log = logging.getLogger(__name__)

program_fields: Final[dict[str, object]] = {}
"""Fields of each JSON log line of this program, such as the current round."""
task_fields: ContextVar[Mapping[str, object]] = ContextVar("task_fields", default=MappingProxyType({}))
"""Fields of each JSON log line of this asyncio task, such as the job that it runs."""


def utc_now() -> datetime:
    """Return the time in UTC."""
    return datetime.now(UTC)  # noqa: TID251 - the edges of the programs pass this clock on


class PrintableFormatter(logging.Formatter):
    """Log formatter that removes control characters, since records may quote peers."""

    @override
    def format(self, record: logging.LogRecord) -> str:
        return printable_lines(super().format(record))


class JsonFormatter(pythonjsonlogger.json.JsonFormatter):
    """Log formatter that writes one JSON object per line.

    Each has the fields of its program, so that one round can be followed through all of them.
    """

    def __init__(self) -> None:
        names = {"levelname": "level", "name": "logger", "exc_info": "traceback"}
        super().__init__(
            ["levelname", "name", "message"], rename_fields=names, timestamp="time", json_ensure_ascii=False
        )

    @override
    def process_log_record(self, log_data: dict[str, Any]) -> dict[str, Any]:
        log_data.pop("settings", None)  # kopf attaches all its settings to a record
        return {**log_data, **program_fields, **task_fields.get()}


def log_to_stderr(level: str = "INFO", *, as_json: bool | None = None) -> None:
    """Log to standard error; standard output is for the announcement of the program's address.

    Args:
        level: The lowest level. Messages of libraries below WARNING are shown at level DEBUG only.
        as_json: Write JSON; ``None`` reads the environment variables.
    """
    program_fields.update(json.loads(os.environ.get(LOG_FIELDS_VARIABLE, "{}")))
    if as_json is None:
        as_json = os.environ.get(LOG_FORMAT_VARIABLE) == "json"
    text = PrintableFormatter("%(asctime)s %(levelname)s %(name)s: %(message)s")
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonFormatter() if as_json else text)
    logging.basicConfig(handlers=[handler], level=level.upper(), force=True)
    if level.upper() != "DEBUG":
        for library in ("aiohttp", "asyncio", "kopf", "kubernetes", "urllib3", "uvicorn"):
            logging.getLogger(library).setLevel(logging.WARNING)


class CannotListenError(FedJobError):
    """The address is in use, not local, or not allowed."""


def host_and_port(host: str, port: int) -> str:
    """Write an address as in a URL."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def listen(host: str, port: int, *, option: str = "--port") -> socket.socket:
    """Open a listening socket; port 0 picks a free one, and host ``::`` accepts both IPv6 and IPv4.

    Raises:
        CannotListenError: The message names the address and ``option``, the flag of the port.
    """
    pod_has_ipv6 = ":" in os.environ.get(POD_IPS_VARIABLE, "")
    if host == ALL_IPV4 and pod_has_ipv6:
        host = "::"
    problem = f"cannot listen on {host_and_port(host, port)}"
    try:
        resolved = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        family, kind, protocol, _, address = resolved[0]
        opened = socket.socket(family, kind, protocol)
    except OSError as error:
        raise CannotListenError(f"{problem}: {error.strerror}") from error
    try:
        if os.name == "posix":  # on Windows this would let two programs share a port
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:  # the default differs between systems
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        opened.bind(address)
        opened.listen(BACKLOG)
    except OSError as error:
        opened.close()
        is_foreign = error.errno == errno.EADDRNOTAVAIL
        remedy = "choose an address of this machine" if is_foreign else f"choose another port with {option}"
        raise CannotListenError(f"{problem}: {error.strerror}; {remedy}") from error
    opened.setblocking(False)
    return opened


def reaches_others(host: str) -> bool:
    """Return whether a host has an address that is not loopback, so that other machines can reach it."""
    try:
        resolved = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except OSError:
        return False  # `listen` reports it
    addresses = (str(address[0]).partition("%")[0] for *_, address in resolved)  # without a zone, as in fe80::1%eth0
    return not all(ipaddress.ip_address(address).is_loopback for address in addresses)


def check_reach(host: str, problem: str, *, is_insecure: bool) -> None:
    """Raise `CannotListenError` if other machines can reach the host, unless the user accepted the ``problem``."""
    if not is_insecure and reaches_others(host):
        raise CannotListenError(
            f"{host} is reachable from other machines, and {problem}; --insecure ({INSECURE_VARIABLE}=1) allows this"
        )


def loopback_for(host: str) -> str:
    """Return the loopback address of a host's family. With IPv6 turned off, ``::`` can be bound, but not ``::1``."""
    is_ipv6 = ":" in host
    if is_ipv6:
        with suppress(OSError), socket.socket(socket.AF_INET6) as trial:
            trial.bind(("::1", 0))
            return "::1"
    return "127.0.0.1"


def base_url(listening: socket.socket, *, has_tls: bool = False) -> str:
    """Return the URL of a listening socket for programs on this machine, without a slash at the end."""
    host, port = listening.getsockname()[:2]
    scheme = "https://" if has_tls else "http://"
    if host in {ALL_IPV4, "::"}:  # it listens on all addresses
        host = loopback_for(host)
    return scheme + host_and_port(host, port)


class Announcement(Answer):
    """Line of JSON that a program prints on standard output once it serves, for its parent process."""

    event: Literal["listening"] = "listening"
    program: str
    url: str
    boot_id: str
    pid: int


def announce(program: str, url: str, boot_id: str) -> None:
    """Print the program's address for its parent; call this once it serves."""
    announcement = Announcement(program=program, url=url, boot_id=boot_id, pid=os.getpid())
    print(announcement.model_dump_json(by_alias=True), flush=True)  # noqa: T201 - the parent reads it


def leave_termination(
    environment: Mapping[str, str], reason: Reason, message: str, *, level: int = logging.ERROR
) -> None:
    """Log why the program ends, and write it to the termination log if there is one. Never raises.

    The file is written in place, since in a container it is a mount.
    """
    _log.log(level, "%s: %s", reason, message)
    path = environment.get(TERMINATION_LOG_VARIABLE)
    if not path:
        return
    termination = Termination(reason=reason, message=message[:MAX_TERMINATION_MESSAGE])
    try:
        Path(path).write_text(termination.model_dump_json(by_alias=True) + "\n", encoding="utf-8")
    except OSError as error:
        _log.warning("cannot write the termination log %s: %s", path, error)


@contextmanager
def stop_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """Call a function on SIGTERM, SIGINT and, on Windows, Ctrl-Break. Has no effect outside the main thread.

    For uvicorn, return this from ``Server.capture_signals``: the original raises the signal again after the shutdown,
    so the exit code would report a failure. ``stop`` must be fast and may be called more than once.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before = {number: signal.signal(number, lambda _number, _frame: stop()) for number in STOP_SIGNALS}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def exit_now(code: int) -> NoReturn:
    """Flush the log and standard streams, and exit without waiting for busy threads."""
    logging.shutdown()
    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError, ValueError):  # the reader is gone
            stream.flush()
    os._exit(code)
