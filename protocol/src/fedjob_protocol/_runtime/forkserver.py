"""Start many programs quickly by forking a process that has imported their modules already.

A program takes a second of processor time and 60 MB to import its modules; forked programs share both. Linux only:
elsewhere libraries do not survive a fork.

``python -m fedjob_protocol._runtime.forkserver MODULE …`` imports the modules. Its standard input is a socket. After
the message ``import MODULE …`` it imports more, and after ``start`` it forks. The latter carries the new program's
standard input, output and error, a file with its `Invocation`, and possibly a listening socket. The answers are
``started PID`` and later ``ended PID CODE``, or ``failed ERRNO``.

Only the forking process imports pydantic, so that its parent can start it before its own slow imports.
"""

import asyncio
import ctypes
import gc
import importlib
import json
import os
import runpy
import select
import signal
import socket
import subprocess
import sys
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import IO, Any, Final, NoReturn

from fedjob_protocol._runtime.environment import FIXED_HASH_SEED
from fedjob_protocol._runtime.system import HAS_FORK_SERVER

MAX_MESSAGE_BYTES: Final = 1024
PR_SET_PDEATHSIG: Final = 1
"""Of ``prctl``: the signal that the kernel sends when the parent ends."""
PROGRAM_MODULES: Final = (
    "fedjob_aggregator._command",
    "fedjob_client.app",
    "fedjob_client._command",
    "uvicorn.lifespan.on",
    "uvloop",
)
"""Modules that the programs import, whatever their job."""
_NO_ALLOCATOR_THREAD: Final = {"JE_ARROW_MALLOC_CONF": "background_thread:false"}
"""scikit-learn imports pandas if it is installed, and so pyarrow, whose jemalloc would start a thread."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Invocation:
    """A program to start."""

    name: str
    """Process name in ``top`` and ``ps -e``; Linux keeps 15 characters."""
    module: str
    arguments: Sequence[str]
    environment: Mapping[str, str]
    folder: str


@dataclass(slots=True)
class Forked:
    """A started program, with the used parts of `asyncio.subprocess.Process`."""

    stdout: asyncio.StreamReader
    lifeline: int
    """The other end of its standard input."""
    pid: int = 0
    returncode: int | None = None
    """Exit code, or negative signal number."""
    started: "asyncio.Future[None]" = field(default_factory=lambda: asyncio.get_running_loop().create_future())
    _ended: asyncio.Event = field(default_factory=asyncio.Event)

    async def wait(self) -> int:
        """Wait for the end of the program; return its exit code."""
        await self._ended.wait()
        assert self.returncode is not None
        return self.returncode

    def terminate(self) -> None:
        """Send SIGTERM."""
        self._signal(signal.SIGTERM)

    def kill(self) -> None:
        """Send SIGKILL."""
        self._signal(signal.SIGKILL)

    def _signal(self, number: signal.Signals) -> None:
        if self.returncode is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def settle(self, code: int) -> None:
        """Record the exit code."""
        if self.returncode is None:
            self.returncode = code
            os.close(self.lifeline)
            self._ended.set()


class ForkServer:
    """Client of the forking process, which is started again if it is gone.

    Args:
        environment: Environment in which it imports the modules; `ONE_THREAD` and the hash seed are added.
        modules: The modules. None of them may start threads.
    """

    def __init__(self, environment: Mapping[str, str], modules: Sequence[str] = PROGRAM_MODULES) -> None:
        self._modules = [*modules]
        self._environment = {**_NO_ALLOCATOR_THREAD, **FIXED_HASH_SEED, **environment}
        self._process: subprocess.Popen[bytes] | None = None
        self._control: socket.socket | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pending: deque[Forked] = deque()
        self._programs: dict[int, Forked] = {}
        self._outputs: set[int] = set()
        self._later: Sequence[str] = ()
        self._starts_left = 0

    def prepare(self) -> None:
        """Start the forking process, so that it imports its modules meanwhile; only on systems that use it."""
        if not HAS_FORK_SERVER:
            return
        self._control, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            self._process = subprocess.Popen(  # noqa: S603 - our own program
                [sys.executable, "-P", "-m", "fedjob_protocol._runtime.forkserver", *self._modules],
                stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL,
                env=self._environment,
                start_new_session=True,
            )

    def load(self, modules: Sequence[str]) -> None:
        """Import more modules, for the programs that are started from now on."""
        added = [module for module in modules if module not in self._modules]
        self._modules += added
        if added and self._control is not None:
            with suppress(OSError):  # it is gone; the next one imports them
                self._control.send(" ".join(["import", *added]).encode())

    def load_later(self, modules: Sequence[str], *, after_starts: int) -> None:
        """Call `load` once this many further programs are requested, so that those do not wait for the modules."""
        self._later = modules
        self._starts_left = after_starts

    async def start(self, invocation: Invocation, errors: IO[bytes], listening: socket.socket | None = None) -> Forked:
        """Start a program whose standard input stays open as long as this process lives.

        Args:
            invocation: The program.
            errors: File for its standard error.
            listening: Socket that it inherits, see `process.LISTENING_VARIABLE`.
        """
        control = self._connected()
        output, its_output = os.pipe()
        its_input, lifeline = os.pipe()
        program = Forked(stdout=asyncio.StreamReader(), lifeline=lifeline)
        # Not `connect_read_pipe`: uvloop closes its descriptor twice, the second time perhaps another thread's.
        self._outputs.add(output)
        asyncio.get_running_loop().add_reader(output, self._read, output, program.stdout)
        try:
            with os.fdopen(os.memfd_create("invocation"), "wb") as file:  # in memory: it holds credentials
                file.write(json.dumps(asdict(invocation)).encode())
                file.flush()
                file.seek(0)
                passed = [] if listening is None else [listening.fileno()]
                socket.send_fds(control, [b"start"], [its_input, its_output, errors.fileno(), file.fileno(), *passed])
        except OSError:
            os.close(lifeline)
            raise
        finally:
            os.close(its_input)
            os.close(its_output)
        self._pending.append(program)
        self._starts_left -= 1
        if self._starts_left == 0:
            self.load(self._later)
        await asyncio.shield(program.started)
        return program

    def _read(self, output: int, reader: asyncio.StreamReader) -> None:
        if block := os.read(output, 1 << 16):
            reader.feed_data(block)
            return
        asyncio.get_running_loop().remove_reader(output)
        self._outputs.remove(output)
        os.close(output)
        reader.feed_eof()

    def close(self) -> None:
        """End the forking process. Running programs end with their standard input."""
        if self._control is None or self._process is None:
            return
        has_loop = self._loop is not None and not self._loop.is_closed()
        while self._outputs and not has_loop:
            os.close(self._outputs.pop())
        if self._loop is not None:
            self._loop.remove_reader(self._control)
        self._control.close()
        self._control = self._loop = None
        self._process.kill()
        self._process.wait()
        for program in self._pending if has_loop else ():
            program.started.set_exception(OSError("the process that starts programs has ended"))
        for program in (*self._pending, *self._programs.values()):
            program.settle(-signal.SIGKILL)  # the real exit code is lost
        self._pending.clear()
        self._programs.clear()

    def _connected(self) -> socket.socket:
        """Return the socket of the forking process, whose answers are read from now on."""
        if self._control is None:
            self.prepare()
        assert self._control is not None
        if self._loop is None or self._loop.is_closed():  # each job of a process has a loop of its own
            self._loop = asyncio.get_running_loop()
            self._loop.add_reader(self._control, self._receive, self._control)
        return self._control

    def _receive(self, control: socket.socket) -> None:
        try:
            words = control.recv(MAX_MESSAGE_BYTES).split()
        except ConnectionResetError:
            words = []
        if not words:
            self.close()
        elif words[0] == b"started":
            program = self._pending.popleft()
            program.pid = int(words[1])
            self._programs[program.pid] = program
            program.started.set_result(None)
        elif words[0] == b"failed":
            program = self._pending.popleft()
            program.started.set_exception(OSError(int(words[1]), os.strerror(int(words[1]))))
            program.settle(-signal.SIGKILL)
        else:
            self._programs.pop(int(words[1])).settle(int(words[2]))


def main() -> None:
    """Import the modules, then fork on request until the parent is gone."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)  # the end of the socket is not seen during imports
    gc.disable()  # until a program is forked: imports make objects that stay
    from fedjob_protocol.config import ONE_THREAD  # noqa: PLC0415 - slow

    os.environ.update({**ONE_THREAD, **os.environ})
    _import(sys.argv[1:])
    control = socket.socket(fileno=os.dup(0))
    woken, waking = _wakeup_pipe()
    while True:
        ready, _, _ = select.select([control.fileno(), woken], [], [])
        if woken in ready:
            os.read(woken, 4096)
            _reap(control)
        if control.fileno() in ready:
            message, descriptors, _, _ = socket.recv_fds(control, MAX_MESSAGE_BYTES, 5)
            if not message:
                return
            if not descriptors:
                _import(message.decode().split()[1:])
                continue
            answer = _fork(descriptors, control, woken, waking)
            for descriptor in descriptors:
                os.close(descriptor)
            control.send(answer)


def _import(modules: Sequence[str]) -> None:
    from fedjob_protocol._lazy_model import build_models  # noqa: PLC0415 - slow

    for module in modules:
        with suppress(Exception):  # the program that needs it reports the error
            importlib.import_module(module)
    build_models()
    gc.freeze()  # a collection would write to every object, and so copy the shared memory


def _wakeup_pipe() -> tuple[int, int]:
    """Return both ends of a pipe that can be read once a child has ended."""
    woken, waking = os.pipe()
    for descriptor in (woken, waking):
        os.set_blocking(descriptor, False)
    signal.signal(signal.SIGCHLD, lambda _number, _frame: None)
    signal.set_wakeup_fd(waking)
    return woken, waking


def _fork(descriptors: Sequence[int], control: socket.socket, *pipe: int) -> bytes:
    """Start the requested program, which keeps none of our own descriptors; return the answer."""
    try:
        pid = os.fork()
    except OSError as error:
        return b"failed %d" % (error.errno or 0)
    if pid == 0:
        for inherited in (control.detach(), *pipe):
            os.close(inherited)
        _run(descriptors)
    return b"started %d" % pid


def _reap(control: socket.socket) -> None:
    with suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            control.send(b"ended %d %d" % (ended[0], os.waitstatus_to_exitcode(ended[1])))


def _run(descriptors: Sequence[int]) -> NoReturn:
    """Become the requested program."""
    code = 1
    try:
        gc.enable()
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        os.setsid()
        for number, descriptor in enumerate(descriptors[:3]):
            os.dup2(descriptor, number)
        with os.fdopen(descriptors[3], "rb") as file:
            invocation: dict[str, Any] = json.load(file)
        for descriptor in descriptors[:3]:
            os.close(descriptor)
        with suppress(OSError):
            Path("/proc/self/comm").write_text(invocation["name"], encoding="utf-8")
        os.environ.clear()
        os.environ.update(invocation["environment"])
        if listening := descriptors[4:]:
            from fedjob_protocol._runtime.process import LISTENING_VARIABLE  # noqa: PLC0415 - slow

            os.environ[LISTENING_VARIABLE] = str(listening[0])
        os.chdir(invocation["folder"])
        if numpy := sys.modules.get("numpy"):
            numpy.random.seed()  # otherwise all programs draw the same numbers
        sys.argv = [invocation["module"], *invocation["arguments"]]
        runpy.run_module(invocation["module"], run_name="__main__", alter_sys=True)
        code = 0
    except SystemExit as end:
        code = end.code if isinstance(end.code, int) else int(end.code is not None)
    except BaseException:  # noqa: BLE001 - as the interpreter does at the end of a program
        sys.excepthook(*sys.exc_info())
    finally:
        for stream in (sys.stdout, sys.stderr):
            with suppress(OSError, ValueError):
                stream.flush()
        os._exit(code)


if __name__ == "__main__":
    main()
