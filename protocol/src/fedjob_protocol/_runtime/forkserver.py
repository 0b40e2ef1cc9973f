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

from fedjob_protocol._runtime.environment import FIXED_HASH_SEED, NO_HUB_KERNELS
from fedjob_protocol._runtime.system import HAS_FORK_SERVER

MAX_MESSAGE_BYTES: Final = 1024
PR_SET_PDEATHSIG: Final = 1
"""The option of ``prctl`` that sets the signal which the kernel sends when the parent ends."""
CLIENT_MODULES: Final = (
    "fedjob_client.app",
    "fedjob_client._command",
    "fedjob_workloads._tables.trainer",
    "uvicorn.lifespan.on",
    "uvloop",
    "encodings.idna",
)
PROGRAM_MODULES: Final = ("fedjob_aggregator._command", *CLIENT_MODULES)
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
    """The writing end of its standard input. The program exits when this is closed."""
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
        """Record that the program has ended with this code, and wake those who wait for it."""
        if self.returncode is None:
            self.returncode = code
            os.close(self.lifeline)
            self._ended.set()


class ForkServer:
    """Client of the forking process, which is started again if it is gone.

    Args:
        environment: Environment in which it imports the modules; the defaults that imports read are added.
        modules: The modules. None of them may start threads.
    """

    def __init__(self, environment: Mapping[str, str], modules: Sequence[str] = PROGRAM_MODULES) -> None:
        self._modules = [*modules]
        self._environment = {**_NO_ALLOCATOR_THREAD, **FIXED_HASH_SEED, **NO_HUB_KERNELS, **environment}
        self._process: subprocess.Popen[bytes] | None = None
        self._control: socket.socket | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pending: deque[Forked] = deque()
        """The requested programs whose start is not confirmed yet. The answers come in this order."""
        self._programs: dict[int, Forked] = {}
        """The running programs, by process id."""
        self._outputs: set[int] = set()
        """The open descriptors from which their standard output is read."""
        self._deferred_modules: Sequence[str] = ()
        self._starts_until_load = 0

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
        self._deferred_modules = modules
        self._starts_until_load = after_starts

    async def start(
        self, invocation: Invocation, errors: IO[bytes] | None, listening: socket.socket | None = None
    ) -> Forked:
        """Start a program whose standard input stays open as long as this process lives.

        Args:
            invocation: The program.
            errors: File for its standard error; with ``None``, that joins its standard output.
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
                descriptors = [its_input, its_output, errors.fileno() if errors else its_output, file.fileno()]
                if listening is not None:
                    descriptors.append(listening.fileno())
                socket.send_fds(control, [b"start"], descriptors)
        except OSError:
            os.close(lifeline)
            raise
        finally:
            os.close(its_input)
            os.close(its_output)
        self._pending.append(program)
        self._starts_until_load -= 1
        if self._starts_until_load == 0:
            self.load(self._deferred_modules)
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

    def is_idle(self) -> bool:
        """Return whether the forking process is alive and all its programs have ended, so another job can use it."""
        is_alive = self._process is not None and self._process.poll() is None
        return is_alive and not (self._pending or self._programs or self._outputs)

    def disown(self) -> None:
        """In a forked copy of the process that owns this object: leave the forking process to that owner."""
        if self._control is not None and self._process is not None:
            self._control.close()
            self._process.poll()  # finds that it is not our child, which prevents a ResourceWarning
        self._control = None

    def close(self) -> None:
        """End the forking process. Running programs end with their standard input."""
        if self._control is None or self._process is None:
            return
        has_loop = self._loop is not None and not self._loop.is_closed()
        if not has_loop:  # with a loop, `_read` closes each output at its end
            while self._outputs:
                os.close(self._outputs.pop())
        if self._loop is not None:
            self._loop.remove_reader(self._control)
        self._control.close()
        self._control = None
        self._loop = None
        self._process.kill()
        self._process.wait()
        if has_loop:
            for program in self._pending:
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
        if not words:  # the forking process has ended
            self.close()
            return
        event, *numbers = words
        if event == b"started":
            program = self._pending.popleft()
            program.pid = int(numbers[0])
            self._programs[program.pid] = program
            program.started.set_result(None)
        elif event == b"failed":
            errno = int(numbers[0])
            program = self._pending.popleft()
            program.started.set_exception(OSError(errno, os.strerror(errno)))
            program.settle(-signal.SIGKILL)
        else:  # ended
            pid, exit_code = map(int, numbers)
            self._programs.pop(pid).settle(exit_code)


def main() -> None:
    """Import the modules, then fork on request until the parent is gone."""
    _signal_at_end_of_parent(signal.SIGKILL)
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
            message, descriptors, _, _ = socket.recv_fds(control, MAX_MESSAGE_BYTES, maxfds=5)
            if not message:  # the parent has closed the socket
                return
            if not descriptors:  # "import MODULE …"; only "start" carries descriptors
                _, *modules = message.decode().split()
                _import(modules)
                continue
            answer = _fork(descriptors, control, woken, waking)
            for descriptor in descriptors:
                os.close(descriptor)
            control.send(answer)


def _import(modules: Sequence[str]) -> None:
    from fedjob_protocol._lazy_model import build_models  # noqa: PLC0415 - slow

    _signal_at_end_of_parent(signal.SIGKILL)
    for module in modules:
        with suppress(Exception):  # the program that needs it reports the error
            importlib.import_module(module)
    build_models()
    gc.freeze()  # a collection would write to every object, and so copy the shared memory
    _signal_at_end_of_parent(0)


def _signal_at_end_of_parent(number: int) -> None:
    """Have the kernel send a signal when the parent ends, or none with 0.

    This is needed only during imports, when the end of the socket is not seen. It must not last longer: for the kernel,
    the parent is the thread that has started this process, and other threads may use it later.
    """
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, number)


def _wakeup_pipe() -> tuple[int, int]:
    """Return the reading and the writing end of a pipe that gets a byte whenever a child ends."""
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
    """Tell the parent the exit code of each program that has ended."""
    with suppress(ChildProcessError):  # no child is left
        while True:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if pid == 0:  # all others still run
                return
            control.send(b"ended %d %d" % (pid, os.waitstatus_to_exitcode(status)))


def _run(descriptors: Sequence[int]) -> NoReturn:
    """Become the requested program."""
    code = 1
    try:
        gc.enable()
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        os.setsid()
        standard_streams = descriptors[:3]
        for number, descriptor in enumerate(standard_streams):
            os.dup2(descriptor, number)
        invocation_file, *listening = descriptors[3:]
        with os.fdopen(invocation_file, "rb") as file:
            invocation: dict[str, Any] = json.load(file)
        for descriptor in standard_streams:
            os.close(descriptor)
        with suppress(OSError):
            Path("/proc/self/comm").write_text(invocation["name"], encoding="utf-8")
        os.environ.clear()
        os.environ.update(invocation["environment"])
        if listening:
            from fedjob_protocol._runtime.process import LISTENING_VARIABLE  # noqa: PLC0415 - slow

            os.environ[LISTENING_VARIABLE] = str(listening[0])
        os.chdir(invocation["folder"])
        if numpy := sys.modules.get("numpy"):
            numpy.random.seed()  # otherwise all programs draw the same numbers
        sys.argv = [invocation["module"], *invocation["arguments"]]
        runpy.run_module(invocation["module"], run_name="__main__", alter_sys=True)
        code = 0
    except SystemExit as end:
        if isinstance(end.code, int):
            code = end.code
        elif end.code is None:  # with a message instead, the code stays 1
            code = 0
    except BaseException:  # noqa: BLE001 - as the interpreter does at the end of a program
        sys.excepthook(*sys.exc_info())
    finally:
        for stream in (sys.stdout, sys.stderr):
            with suppress(OSError, ValueError):
                stream.flush()
        os._exit(code)


if __name__ == "__main__":
    main()
