"""Start, restart and stop the members of a site's agent.

The agent passes the wanted members to `Members.keep`, each as a launch. A member that crashes starts again after a
pause. One that repeatedly cannot start makes the site refuse its job.

A project has many short jobs. On Linux, their members are copies of a fork server, an idle process that has imported
the client already. That process never reads a job or any data.
"""

import asyncio
import logging
import os
import re
import signal
import sys
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from typing_extensions import override

from fedjob_agent._policy.data_files import data_version, paths_of
from fedjob_agent._policy.member_refusal import RETRY_TIME, MemberRefusal, refusal_basis, write_refusal
from fedjob_agent._policy.member_wait import store_wait
from fedjob_agent._projects.workload import cohorts_part
from fedjob_client._files.folders import has_own_code, site_workspace
from fedjob_client._gpu import requested_gpus
from fedjob_client._policy.mandate import MANDATE_VARIABLE, Mandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import SettingsError
from fedjob_client.settings import INDEX_VARIABLE
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._federation.routes import PASS_VARIABLE
from fedjob_protocol._messages.registration import REGISTRATION_TOKEN_VARIABLE
from fedjob_protocol._privacy.credentials import SHOWN_VARIABLE, TOKEN_VARIABLE
from fedjob_protocol._registry.workloads import modules_of_job, modules_of_part
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol._runtime.environment import FIXED_HASH_SEED
from fedjob_protocol._runtime.forkserver import CLIENT_MODULES, ForkServer, Invocation
from fedjob_protocol._runtime.gpu_driver import VISIBLE_VARIABLE
from fedjob_protocol._runtime.gpu_pool import GpuPool, gpus_needed, showing_only
from fedjob_protocol._runtime.gpus import ALL_VISIBLE, GPUS_VARIABLE
from fedjob_protocol._runtime.lifeline import LIFELINE_ON_STDIN, LIFELINE_VARIABLE, STOP_REQUEST
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._runtime.system import DETACHED, HAS_FORK_SERVER, IS_UNIX, UTF8_STREAMS
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._user_code.settings import FETCHED_VARIABLE
from fedjob_protocol._user_code.workspace import Workspace, close_workspace, data_home_file, open_workspace
from fedjob_protocol.config import CONFIG_VARIABLE, LOG_FORMAT_VARIABLE, TERMINATION_LOG_VARIABLE
from fedjob_protocol.wire import printable

MODULE: Final = "fedjob_client"
MEMBER_MODULES: Final = (
    *CLIENT_MODULES,
    "fedjob_agent._commands.program",
    "fedjob_agent._member.app",
    *cohorts_part().member_modules,
    "cryptography.hazmat.backends.openssl",
    "encodings.cp437",
    "encodings.utf_8_sig",
    *modules_of_part("policy"),
    *modules_of_part("guard"),
)
"""The modules that every member of a project imports."""
MANDATE_FILE: Final = "mandate.json"
"""The mandate's file, which is in a job's folder from the first start of its member until the job ends."""
LOG_FILE: Final = "member.log"
MAX_LOG_BYTES: Final = 4 << 20
"""Size at which a log becomes ``member.log.1``."""
MAX_LINE_BYTES: Final = 64 << 10
STOP_SECONDS: Final = 5.0
POD_STOP_SECONDS: Final = 20.0
"""The time of a member that has to delete its training pod. Kubernetes gives the whole agent 30 s by default."""
FIRST_PAUSE_SECONDS: Final = 0.25
LONGEST_PAUSE_SECONDS: Final = 60.0
SETTLED_SECONDS: Final = 60.0
"""A member that ends before this time counts as having failed early, and the pause before its next start grows."""
MAX_FAILED_STARTS: Final = 3
CANNOT_START: Final = "the site's client cannot start; the log of its agent has the cause"

_NOT_INHERITED: Final = frozenset(
    {FETCHED_VARIABLE, CONFIG_VARIABLE, INDEX_VARIABLE, LOG_FORMAT_VARIABLE, TERMINATION_LOG_VARIABLE}
    | {TOKEN_VARIABLE, SHOWN_VARIABLE, REGISTRATION_TOKEN_VARIABLE, "CLIENT_URL"}
    | {f"FEDJOB_{name}" for name in ("CLIENT_URL", "GROUP", "INDEX", "PORT", "METRICS_PORT", "SERVER_CA")}
)
"""Settings and tokens that the site may have for a client outside the federation."""
_PROBLEM: Final = re.compile(r"\S+ \S+ (?P<level>WARNING|ERROR|CRITICAL) [\w.]+: (?P<message>.*)")

_log = logging.getLogger("fedjob_client.agent")


@dataclass(frozen=True, slots=True, kw_only=True)
class Launch:
    """All that a member depends on. If any of it changes but the number of rounds, the member starts again."""

    name: str = field(compare=False)
    options: tuple[str, ...]
    authorities: str | None
    """The certificates by which it verifies the hub, as PEM."""
    member_pass: str = field(repr=False)
    """The member's credential at the hub."""
    mandate: Mandate
    """The job as the site has approved it, and its folder."""
    policy: SitePolicy
    key: str
    """The site's public key."""

    def without_rounds(self) -> "Launch":
        """Return the part that a running member cannot follow."""
        analysis = self.mandate.analysis.model_copy(update={"rounds": 0})
        return replace(self, mandate=self.mandate.model_copy(update={"analysis": analysis}))


@dataclass(slots=True)
class _Running:
    launch: Launch
    stop: asyncio.Event
    task: asyncio.Task[None]


class Members:
    """Runs the wanted members. ``changed`` is called when one has ended for good."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._running: dict[str, _Running] = {}
        self._forks = ForkServer(_inherited_environment(), MEMBER_MODULES)  # it starts with its first member
        self._gpus = GpuPool(os.environ)

    @property
    def running(self) -> frozenset[str]:
        """The jobs with a member, also one that is stopping."""
        return frozenset(uid for uid, member in self._running.items() if not member.task.done())

    def keep(self, wanted: Mapping[str, Launch], most: int | None = None) -> None:
        """Run at ``most`` so many of the wanted members, and stop all others. Those that run have precedence."""
        self._running = {uid: self._running[uid] for uid in self.running}
        running_first = sorted(wanted, key=lambda uid: uid not in self._running)
        chosen = {uid: wanted[uid] for uid in running_first[:most]}
        for uid, member in self._running.items():
            _follow(member, chosen.get(uid))
        for uid, launch in chosen.items():
            has_room = most is None or len(self._running) < most  # members that are stopping still count
            if uid not in self._running and has_room:
                stop = asyncio.Event()
                task = asyncio.create_task(self._supervise(uid, stop))
                task.add_done_callback(lambda _: self._changed())
                self._running[uid] = _Running(launch, stop, task)

    async def close(self) -> None:
        """Stop all members, and wait for their end."""
        self.keep({})
        await asyncio.gather(*(member.task for member in self._running.values()))
        self._forks.close()

    async def _run(self, launch: Launch, log: "_MemberLog", stop: asyncio.Event) -> int | None:
        """Run a member once; return its exit code, or ``None`` if it was told to stop."""
        config = launch.mandate.config
        try:
            gpus = await self._take_gpus(launch)
            if not HAS_FORK_SERVER or config.project is None or config.trainer is not None:
                async with _working_folder(launch) as variables:
                    return await _run_new(launch, log, stop, variables | gpus)
            self._forks.load(modules_of_job(("statistics", "trainer"), config.site_algorithm.name))
            return await _run_forked(self._forks, launch, log, stop, gpus)
        finally:
            self._gpus.release(launch.mandate.folder)
            with suppress(OSError):  # a member that was killed has left what its pod waited for
                store_wait(launch.mandate.folder, None)

    async def _take_gpus(self, launch: Launch) -> dict[str, str]:
        """Return the variables that give a member its GPUs. It never waits for one: members may share a GPU."""
        config = launch.mandate.config
        if launch.mandate.pods:
            return {VISIBLE_VARIABLE: ""}
        if not config.traits.trains or os.environ.get(GPUS_VARIABLE) == ALL_VISIBLE:
            return {}
        asked = launch.mandate.analysis.gpus
        needed = gpus_needed(asked or requested_gpus(), config.torchrun_processes, config.nodes)
        gpus = await self._gpus.take(launch.mandate.folder, needed)
        if not asked:
            if len(gpus) < len(await self._gpus.all()):
                given = ",".join(gpus)
                _log.info("job %s: its client gets GPU %s; for more, set %s", launch.name, given, GPUS_VARIABLE)
            return showing_only(gpus)
        # It gets as many as there are. With none, the job's `device` decides.
        if len(gpus) < asked * (config.nodes or 1):
            wanted = f"{asked} on each of {config.nodes} nodes" if config.nodes else asked
            _log.warning("job %s: it has gpus: %s, but its client gets %d", launch.name, wanted, len(gpus))
        # On the CPU, a trainer starts a process for each GPU that it is told of, so the job's number needs a limit.
        most = max(len(gpus), requested_gpus())
        return showing_only(gpus) | {GPUS_VARIABLE: str(min(asked, most))}

    async def _supervise(self, uid: str, stop: asyncio.Event) -> None:
        member = self._running[uid]
        launch = member.launch
        log = _MemberLog(launch.mandate.folder / LOG_FILE, launch.name)
        _log.info("job %s: starting its client, which logs to %s", launch.name, log.file)
        crashes = 0
        failed_starts = 0
        while not stop.is_set():
            began = time.monotonic()
            try:
                code = await self._run(member.launch, log, stop)
            except (OSError, ValueError, SettingsError) as error:
                code = 1
                log.last = str(error)
            if code is None:  # it was told to stop
                return
            is_early = time.monotonic() - began < SETTLED_SECONDS
            crashes = crashes + 1 if is_early else 1
            has_exited_with_error = code > 0  # a negative code is a signal
            failed_starts = failed_starts + 1 if is_early and has_exited_with_error else 0
            if failed_starts >= MAX_FAILED_STARTS:
                _log.error("job %s: its client cannot start (see %s): %s", launch.name, log.file, log.last)
                with suppress(OSError):  # without a refusal, it is tried again after the pause
                    await asyncio.to_thread(_give_up, launch)
                    return
            pause = backoff_seconds(crashes, FIRST_PAUSE_SECONDS, LONGEST_PAUSE_SECONDS)
            how = f"signal {-code}" if code < 0 else f"exit code {code}"
            _log.warning("job %s: its client has ended with %s, and starts again in %g s", launch.name, how, pause)
            with suppress(TimeoutError):
                await asyncio.wait_for(stop.wait(), pause)


def _follow(member: _Running, launch: Launch | None) -> None:
    """Stop a member whose launch has changed. It reads another number of rounds from its mandate's file."""
    if launch == member.launch:
        return
    if launch is not None and launch.without_rounds() == member.launch.without_rounds():
        with suppress(OSError):  # its next start reports that
            _write_mandate(launch.mandate)
            member.launch = launch
            return
    member.stop.set()


def _write_mandate(mandate: Mandate) -> Path:
    file = mandate.folder / MANDATE_FILE
    write_durably(file, [mandate.model_dump_json(by_alias=True).encode()])
    return file


def _give_up(launch: Launch) -> None:
    """Refuse a job in the place of its member, which cannot start; raise `OSError`."""
    mandate = launch.mandate
    # The refusal holds only while its basis, the approved job and the data, stays the same.
    basis = refusal_basis(mandate, data_version(launch.policy, mandate.config.data.name))
    write_refusal(mandate.folder, MemberRefusal(message=CANNOT_START, basis=basis, expires_at=utc_now() + RETRY_TIME))


class _MemberLog:
    """Stores a member's output, and repeats its problems in the agent's log."""

    def __init__(self, file: Path, job: str) -> None:
        self.file = file
        self._job = job
        self.last = ""
        """The last line of output, which usually says why the member has ended."""
        self._repeated: deque[str] = deque(maxlen=20)
        self._unfinished_line = b""

    def feed(self, data: bytes) -> None:
        """Take a piece of output, which may end within a line."""
        data = self._unfinished_line + data
        end = data.rfind(b"\n") + 1
        if end == 0 and len(data) > MAX_LINE_BYTES:  # a line that never ends must not fill the memory
            end = len(data)
        self.add(data[:end])
        self._unfinished_line = data[end:]

    def finish(self) -> None:
        """Take the end of a process's output."""
        self.add(self._unfinished_line)
        self._unfinished_line = b""

    def add(self, output: bytes) -> None:
        lines = [printable(line) for line in output.decode(errors="replace").splitlines()]
        with suppress(OSError):  # a full disk must not block the member's pipe
            with self.file.open("a", encoding="utf-8") as stream:
                stream.writelines(f"{line}\n" for line in lines)
            if self.file.stat().st_size > MAX_LOG_BYTES:
                self.file.replace(self.file.with_suffix(".log.1"))
        for line in filter(None, lines):
            problem = _PROBLEM.fullmatch(line)
            self.last = problem["message"] if problem else line
            if problem and self.last not in self._repeated:
                self._repeated.append(self.last)
                level = logging.getLevelNamesMapping()[problem["level"]]
                _log.log(level, "job %s: %s", self._job, self.last)


class _MemberProcess(asyncio.SubprocessProtocol):
    """Notices the exit itself. `Process.wait` also waits for the pipes, which a trainer's children may hold."""

    def __init__(self, log: _MemberLog) -> None:
        self._log = log
        self.exited: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    @override
    def pipe_data_received(self, fd: int, data: bytes) -> None:
        self._log.feed(data)

    @override
    def process_exited(self) -> None:
        self.exited.set_result(None)

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        self._log.finish()
        self.closed.set_result(None)


async def _run_forked(
    forks: ForkServer, launch: Launch, log: _MemberLog, stop: asyncio.Event, variables: dict[str, str]
) -> int | None:
    arguments, environment = _prepare(launch, variables)
    invocation = Invocation(name="member", module=MODULE, arguments=arguments, environment=environment, folder=".")
    member = await forks.start(invocation, errors=None)
    exited = asyncio.create_task(member.wait())
    stopping = asyncio.create_task(stop.wait())
    copying = asyncio.create_task(_copy_output(member.stdout, log))
    try:
        await asyncio.wait([exited, stopping], return_when=asyncio.FIRST_COMPLETED)
        member.terminate()
        await asyncio.wait([exited], timeout=STOP_SECONDS)
    finally:
        member.kill()
        await asyncio.wait([exited, copying], timeout=STOP_SECONDS)
        await cancel_all([exited, stopping, copying])
    return None if stop.is_set() else member.returncode


async def _copy_output(output: asyncio.StreamReader, log: _MemberLog) -> None:
    while data := await output.read(MAX_LINE_BYTES):
        log.feed(data)
    log.finish()


@asynccontextmanager
async def _working_folder(launch: Launch) -> AsyncIterator[dict[str, str]]:
    """Keep the site's files from a job that runs code here, and that job's files from others."""
    mandate = launch.mandate
    if mandate.pods or not has_own_code(mandate.config):
        yield {}
        return
    workspace = site_workspace(launch.policy)
    if mandate.analysis.code:
        workspace = _with_only_data(workspace, mandate.folder)
    workspace = await asyncio.to_thread(open_workspace, workspace, mandate.folder)
    try:
        has_copy = not mandate.analysis.code or await asyncio.to_thread(_share_data, workspace, launch)
        yield workspace.variables() if has_copy else {}
    finally:
        try:
            await asyncio.to_thread(close_workspace, workspace)
        except OSError as error:
            _log.warning("job %s: cannot delete the copy in %s: %s", launch.name, workspace.root, error)


def _with_only_data(workspace: Workspace, job_folder: Path) -> Workspace:
    """Return the workspace of a job that brings its own files. A policy has only absolute paths, so all data count."""
    empty = job_folder.resolve() / "no-files"
    empty.mkdir(exist_ok=True)
    data_home_file(empty).write_bytes(os.fsencode(empty.anchor))
    return Workspace(home=str(empty), data=[str(Path(path).absolute()) for path in workspace.data])


def _share_data(workspace: Workspace, launch: Launch) -> bool:
    """Copy a job's large data, and return whether they fit. A site has no other way to offer them."""
    entry = launch.policy.data.get(launch.mandate.config.data.name)
    try:
        workspace.share_inputs(paths_of(entry) if entry else ())
    except OSError:
        problem = "there is no room for a copy of its data, so its code gets the site's own files"
        _log.warning("job %s: %s; make them read-only for the agent", launch.name, problem)
        return False
    return True


async def _run_new(launch: Launch, log: _MemberLog, stop: asyncio.Event, variables: dict[str, str]) -> int | None:
    arguments, environment = _prepare(launch, variables)
    command = [sys.executable, "-P", "-m", MODULE, *arguments]
    process, child = await asyncio.get_running_loop().subprocess_exec(
        lambda: _MemberProcess(log), *command, stderr=asyncio.subprocess.STDOUT, env=environment, **DETACHED
    )
    stopping: asyncio.Future[Any] = asyncio.create_task(stop.wait())
    try:
        await asyncio.wait([child.exited, stopping], return_when=asyncio.FIRST_COMPLETED)
        if not child.exited.done():
            _terminate(process)
            await asyncio.wait([child.exited], timeout=POD_STOP_SECONDS if launch.mandate.pods else STOP_SECONDS)
        if IS_UNIX:  # kill the trainer's children too, which would keep the member's lock from the next one
            with suppress(OSError):
                os.killpg(process.get_pid(), signal.SIGKILL)
        await asyncio.wait([child.closed], timeout=1.0)
    finally:
        stopping.cancel()
        process.close()
        await asyncio.wait([child.exited])
    return None if stop.is_set() else process.get_returncode()


def _terminate(process: asyncio.SubprocessTransport) -> None:
    """Ask a member to stop. Windows has no SIGTERM, so there the request goes through its standard input."""
    if IS_UNIX:
        with suppress(ProcessLookupError):
            os.kill(process.get_pid(), signal.SIGTERM)
    elif isinstance(stdin := process.get_pipe_transport(0), asyncio.WriteTransport):
        stdin.write(STOP_REQUEST)


def _prepare(launch: Launch, variables: Mapping[str, str]) -> tuple[list[str], dict[str, str]]:
    """Write a member's files; return its arguments and environment."""
    mandate = _write_mandate(launch.mandate)
    arguments = list(launch.options)
    if launch.authorities:
        authorities = mandate.with_name("member.pem")
        write_durably(authorities, [launch.authorities.encode()])
        arguments += ["--server-ca", str(authorities)]
    for_member = {
        MANDATE_VARIABLE: str(mandate),
        PASS_VARIABLE: launch.member_pass,
        LIFELINE_VARIABLE: LIFELINE_ON_STDIN,
    }
    return arguments, {**_inherited_environment(), **for_member, **variables}


def _inherited_environment() -> dict[str, str]:
    inherited = {name: value for name, value in os.environ.items() if name not in _NOT_INHERITED}
    return {**FIXED_HASH_SEED, **inherited, **UTF8_STREAMS}
