"""Local engine of ``fedjob run``: processes instead of pods, a JSON file instead of the API server.

Each process has its own session: Ctrl-C at the terminal reaches ``fedjob run`` only, which ends the others.

A process announces its address as one line of JSON on its standard output once it serves. Its standard input is its
lifeline: when this process ends, however it ends, the pipe closes and the child exits.
"""

import asyncio
import json
import logging
import os
import secrets
import socket
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path

from pydantic import ValidationError

from fedjob_operator._adapters.run_folder import JOB_FILE, leader_folder, program_name, read_job
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.results import WRITER_MODULE
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_models import Serving
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import algorithm_variables, client_config, ledger_variables
from fedjob_operator._core.scheduling.leadership import replica_name
from fedjob_operator._core.scheduling.startup import choose_checkpoint
from fedjob_operator._core.state.actions import CreatePod, DeletePod, FindOrigin
from fedjob_operator._core.state.clients import client_group, external_groups, hosted_clients
from fedjob_operator._core.state.observed import Cause, OriginSeen, PodCheck, PodPhase, PodRole, PodView
from fedjob_operator._ports import CallError, StatusConflictError, StoreUnavailableError
from fedjob_protocol._messages.registration import (
    EXTERNAL_GROUPS_VARIABLE,
    MEMBER_TOKENS_VARIABLE,
    REGISTRATION_TOKEN_VARIABLE,
    members_variable,
    registration_variable,
)
from fedjob_protocol._privacy.credentials import credential, pod_environment, pod_holder
from fedjob_protocol._runtime.environment import FIXED_HASH_SEED
from fedjob_protocol._runtime.forkserver import Forked, ForkServer, Invocation
from fedjob_protocol._runtime.gpu_pool import GpuPool, gpus_needed, showing_only
from fedjob_protocol._runtime.gpus import gpus_variable
from fedjob_protocol._runtime.lifeline import LIFELINE_ON_STDIN, LIFELINE_VARIABLE, STOP_REQUEST
from fedjob_protocol._runtime.long_variables import as_variables
from fedjob_protocol._runtime.process import LISTENING_VARIABLE, Announcement, loopback_for
from fedjob_protocol._runtime.system import (
    DETACHED,
    HAS_FORK_SERVER,
    IS_UNIX,
    UTF8_STREAMS,
    allow_open_files,
    retry_while_busy,
)
from fedjob_protocol._storage.durable import DEFAULT_MODE, replacing
from fedjob_protocol.aggregator_api import checkpoint_name
from fedjob_protocol.config import CONFIG_VARIABLE, ONE_THREAD, TERMINATION_LOG_VARIABLE, Device

log = logging.getLogger(__name__)
ACCESS_FILE = "aggregator.json"
"""Name of the file with the aggregator's URL and token in the folder of run-time files."""
STOP_SECONDS = 3.0


class JobFile:
    """`fedjob_operator._ports.JobStore` in a file.

    The caller holds the lock of the folder, so there is one writer; the resource version only guards against bugs.
    Other jobs, whose checkpoints this one may start from, are in subfolders of ``among``.
    """

    def __init__(self, path: Path, among: Sequence[Path] = ()) -> None:
        self._path = path
        self._among = among
        self._version: str | None = None

    def create(self, job: FederatedJob) -> FederatedJob:
        """Write the resource, and return it with its new version. An `OSError` leaves the old or the new content."""
        version = str(int(job.metadata.resource_version or "0") + 1)
        metadata = job.metadata.model_copy(update={"resource_version": version})
        written = job.model_copy(update={"metadata": metadata})
        # pydantic's own writer is ten times as fast as dump() and json, and this runs once per round.
        as_edited = written.model_copy(update={"spec": written.edited_spec})
        document = as_edited.model_dump_json(by_alias=True, exclude_none=True, indent=1)
        with replacing(self._path, mode=DEFAULT_MODE) as file:
            file.write(document.encode())
        self._version = version
        return written

    def load(self) -> FederatedJob:
        """Read the resource; raise `ValueError` if it is invalid, for example after an edit."""
        job = read_job(self._path)
        self._version = job.metadata.resource_version
        return job

    async def read(self) -> FederatedJob | None:
        """Return the resource, or ``None`` when the file is gone."""
        try:
            return await asyncio.to_thread(self.load)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise StoreUnavailableError(f"{self._path} cannot be read: {error.strerror or error}") from error

    async def write_status(self, job: FederatedJob, status: FederatedJobStatus) -> FederatedJob:
        """Replace the status."""
        if self._version not in (None, job.metadata.resource_version):
            raise StatusConflictError(f"{self._path} is version {self._version}, not {job.metadata.resource_version}")
        # Not in a thread: it takes a millisecond on a local disk, and the loop has nothing else to do.
        try:
            return self.create(job.with_status(status))
        except OSError as error:
            raise StoreUnavailableError(f"{self._path} cannot be written: {error.strerror or error}") from error

    async def delete(self, job: FederatedJob) -> None:
        """Refuse: local jobs have no time to live."""
        raise CallError(f"job {job.metadata.name} is local, so it is not deleted automatically")

    async def find_origin(self, action: FindOrigin) -> OriginSeen:
        """Look for the checkpoint in the newest run of another job."""
        source = action.ask
        newest = await asyncio.to_thread(self._newest, source.name)
        if newest is None:
            searched = " and ".join(dict.fromkeys(map(str, self._among)))
            message = f"there is no run of {source.name} in {searched}; run that job first, or use another one"
            return OriginSeen(attempt=action.attempt, message=message, is_final=True)
        folder, other = newest
        search = choose_checkpoint(source, other, attempt=action.attempt)
        if search.origin is None:
            return search
        path = folder / leader_folder(other) / checkpoint_name(search.origin.round)
        if not path.is_file():
            return OriginSeen(attempt=action.attempt, message=f"{path} no longer exists", is_final=True)
        return replace(search, origin=search.origin.model_copy(update={"path": str(path)}))

    def _newest(self, name: str) -> tuple[Path, FederatedJob] | None:
        runs: list[tuple[Path, FederatedJob]] = []
        for folder in sorted({path.parent.resolve() for root in self._among for path in root.glob(f"*/{JOB_FILE}")}):
            if folder == self._path.parent.resolve():
                continue
            try:
                job = read_job(folder / JOB_FILE)
            except (OSError, ValueError):
                continue  # not a run, or one from another version
            if job.metadata.name == name:
                runs.append((folder, job))

        def creation_order(run: tuple[Path, FederatedJob]) -> tuple[str, str]:
            run_folder, run_job = run
            return str(run_job.metadata.creation_timestamp), str(run_folder)

        return max(runs, key=creation_order, default=None)


ProcessKey = tuple[PodRole, int, int]
"""Role, index and ordinal of a process. The ordinal counts the earlier processes with this role and index."""
Process = asyncio.subprocess.Process | Forked


@dataclass(slots=True)
class _Child:
    process: Process
    view: PodView
    watcher: asyncio.Task[None] = field(init=False)

    @property
    def key(self) -> ProcessKey:
        return self.view.role, self.view.index, self.view.ordinal


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalSettings:
    """Settings of local processes."""

    folder: Path
    """Folder of the run, for the aggregator's data, logs and run-time files."""
    trainer_path: str
    """Folder of the manifest: custom trainers are imported from it, and data paths are relative to it."""
    code_path: str = ""
    """Folders to import trainers from instead, as in ``PYTHONPATH``."""
    forks: ForkServer
    """Starts the processes on Linux."""
    job_key: str = field(default_factory=lambda: secrets.token_urlsafe(32))
    """Key from which all credentials of the job are derived."""
    environment: Mapping[str, str] = field(default_factory=lambda: dict(os.environ))
    """Environment that the processes inherit."""
    listening: socket.socket | None = None
    """Socket of the first aggregator; others use the next ports. Default: free ports of 127.0.0.1."""
    sessions: tuple[str, ...] | None = None
    """Under ``fedjob server``: the flags that let the aggregator accept training sessions, and any client."""
    members_folder: Path | None = None
    """Folder in which the first aggregator keeps the registered clients; ``None``: its own."""
    address: tuple[str, int] = ("127.0.0.1", 0)
    """Host and port of `listening`. Where a process cannot inherit that socket, the aggregator binds them itself."""

    def __post_init__(self) -> None:
        if self.listening and self.listening.fileno() >= 0:
            object.__setattr__(self, "address", self.listening.getsockname()[:2])


class LocalPods:
    """`fedjob_operator._ports.Pods` as local processes."""

    def __init__(self, settings: LocalSettings, *, clock: Callable[[], datetime]) -> None:
        self._settings = settings
        self._clock = clock
        self._children: dict[ProcessKey, _Child] = {}
        self._gpus = GpuPool(settings.environment)
        self.on_event: Callable[[], None] = lambda: None
        """Called whenever a process becomes ready or ends."""

    def pods(self) -> tuple[PodView, ...]:
        """Return all processes, including those that ended and were not deleted yet."""
        return tuple(child.view for child in self._children.values())

    async def create(self, job: FederatedJob, action: CreatePod) -> None:
        """Start a process."""
        key = (action.role, action.index, action.ordinal)
        if key in self._children:
            return
        try:
            process = await self._spawn(job, action)
        except OSError as error:
            self._gpus.release(key)
            name = program_name(action.role, action.index)
            raise CallError(f"cannot start {name}: {error.strerror or error}") from error
        view = PodView(
            role=action.role,
            index=action.index,
            ordinal=action.ordinal,
            incarnation=f"{action.role}-{action.index}-{action.ordinal}-{process.pid}",
            phase=PodPhase.STARTING,
            since=self._clock(),
            correction=job.status.correction.number if job.status.correction else 0,
        )
        child = self._children[key] = _Child(process, view)
        child.watcher = asyncio.create_task(self._watch(child), name=f"watch {view.incarnation}")

    async def delete(self, action: DeletePod) -> None:
        """End a process and remove it."""
        child = self._children.get((action.pod.role, action.pod.index, action.pod.ordinal))
        if child is None or child.view.incarnation != action.pod.incarnation:
            return
        if child.view.phase is not PodPhase.EXITED:
            # Its end is intended, so it does not count as a failure of the client.
            child.view = replace(child.view, phase=PodPhase.STOPPING, since=self._clock())
        await _stop(child.process)
        await asyncio.shield(child.watcher)  # it continues if this is cancelled
        self._remove(child)

    async def check(self, job: FederatedJob) -> PodCheck:
        """Report no problem: processes have no templates."""
        return PodCheck(generation=job.metadata.generation)

    async def keep_volumes(self, job: FederatedJob) -> None:
        """Do nothing: the folder of a run is never deleted."""

    async def serve(self, job: FederatedJob, serving: Serving) -> None:
        """Refuse: local jobs have no model servers."""
        raise CallError(f"job {job.metadata.name} requests {serving.replicas} model servers, but is a local job")

    async def close(self) -> None:
        """End all processes."""
        children = list(self._children.values())
        await asyncio.gather(*(_stop(child.process) for child in children))
        await asyncio.gather(*(child.watcher for child in children))

    async def _spawn(self, job: FederatedJob, action: CreatePod) -> Process:
        settings = self._settings
        module, arguments, extra = self._command(job, action)
        environment = {
            **ONE_THREAD,
            **FIXED_HASH_SEED,
            **settings.environment,
            **UTF8_STREAMS,
            **pod_environment(
                settings.job_key, action.role, action.index, hosted_clients(job, action.role, action.index)
            ),
            LIFELINE_VARIABLE: LIFELINE_ON_STDIN,
            TERMINATION_LOG_VARIABLE: str(self._termination_log((action.role, action.index, action.ordinal))),
            "PYTHONUNBUFFERED": "1",
            **extra,
            **await self._take_gpus(job, action),
        }
        is_first_aggregator = action.role is PodRole.AGGREGATOR and action.index == 0
        listening = settings.listening if is_first_aggregator else None
        if listening and not IS_UNIX:  # the child cannot inherit the socket, so free the address for it
            listening.close()
            listening = None
        with self._log(action.role, action.index).open("ab") as errors:
            if not HAS_FORK_SERVER:
                allow_open_files()
                return await asyncio.create_subprocess_exec(
                    *(sys.executable, "-P", "-m", module, *arguments),
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=errors,
                    env=environment | ({LISTENING_VARIABLE: str(listening.fileno())} if listening else {}),
                    pass_fds=[listening.fileno()] if listening else (),
                    cwd=settings.trainer_path,
                    **DETACHED,
                )
            invocation = Invocation(
                name=program_name(action.role, action.index),
                module=module,
                arguments=arguments,
                environment=environment,
                folder=settings.trainer_path,
            )
            return await settings.forks.start(invocation, errors, listening)

    def _command(self, job: FederatedJob, action: CreatePod) -> tuple[str, list[str], dict[str, str]]:
        """Return module, arguments and additional environment of a program."""
        settings = self._settings
        if action.role is PodRole.RESULTS:
            from fedjob_operator._build.results_pod import writer_variables  # noqa: PLC0415 - imports cryptography

            return WRITER_MODULE, [], writer_variables(job, str(settings.folder))
        host, port = settings.address
        if action.role is PodRole.AGGREGATOR:
            folder = str(settings.folder / program_name(action.role, action.index))
            replica = ["--replica", replica_name(action.index)] if job.spec.aggregator.replicas > 1 else []
            if port:  # 0 lets each aggregator choose a free one
                port += action.index
            address = ["--host", host, "--port", str(port), "--dir", folder]
            flags = list(settings.sessions or ())
            if job.restart.number:
                flags += ["--restart", str(job.restart.number)]
            if action.index == 0 and settings.members_folder:
                flags += ["--members-dir", str(settings.members_folder)]
            algorithm_environment = algorithm_variables(job, settings.code_path or settings.trainer_path)
            return "fedjob_aggregator", [*address, *replica, *flags], self._registration(job) | algorithm_environment
        origin = job.status.origin
        config = client_config(
            job,
            role=action.role,
            index=action.index,
            trainer_path=settings.code_path or settings.trainer_path,
            model_file=_initial_model_file(job),
            model_digest=origin.digest if origin else None,
            as_host=True,
            has_pods=False,
        )
        extra = {
            **as_variables(CONFIG_VARIABLE, config.model_dump_json(by_alias=True, exclude_none=True)),
            "FEDJOB_STATE_DIR": str(settings.folder / "clients"),
            **ledger_variables(job, action.index),
        }
        return "fedjob_client", ["--host", loopback_for(host), "--port", "0"], extra

    async def _take_gpus(self, job: FederatedJob, action: CreatePod) -> dict[str, str]:
        """Return the variables that give a client or the evaluator its GPUs."""
        if action.role is PodRole.EVALUATOR:  # on a GPU it works between the trainings, so it holds none
            requested = job.spec.evaluation.gpus
            ranks = client_config(job, role=action.role, index=action.index).torchrun_processes
            first = (await self._gpus.all())[: gpus_needed(requested, ranks, nodes=None)]
            return showing_only(first) | gpus_variable(requested)
        if action.role is not PodRole.CLIENT:
            return {}
        group = client_group(job, action.index)
        if group.device is Device.CPU:
            return {}
        key = (action.role, action.index, action.ordinal)
        gpus = await self._gpus.take(key, gpus_needed(group.gpus, group.torchrun_processes, group.nodes))
        return showing_only(gpus) | gpus_variable(group.gpus)

    def _registration(self, job: FederatedJob) -> dict[str, str]:
        """Return the aggregator's environment for clients that register themselves: groups and tokens."""
        accepts_any_client = self._settings.sessions is not None
        groups = None if accepts_any_client else external_groups(job)
        if groups is None:
            return {}
        listed = as_variables(EXTERNAL_GROUPS_VARIABLE, groups.model_dump_json(by_alias=True))
        if federation_of(job.spec):  # the tokens of its sites are derived from the job's key
            return listed
        token = self._settings.environment.get(REGISTRATION_TOKEN_VARIABLE, "")
        folder = str(Path(self._settings.environment.get(MEMBER_TOKENS_VARIABLE, "")).resolve())
        tokens = {registration_variable(position): token for position in range(len(groups.groups))}
        tokens |= {members_variable(position): folder for position, group in enumerate(groups.groups) if group.members}
        return listed | tokens

    def _termination_log(self, key: ProcessKey) -> Path:
        role, index, ordinal = key
        return self._settings.folder / "run" / f"{role}-{index}-{ordinal}.termination"

    def _log(self, role: PodRole, index: int) -> Path:
        return self._settings.folder / "logs" / f"{program_name(role, index)}.log"

    async def _watch(self, child: _Child) -> None:
        """Follow a process from its announcement to its end."""
        stdout = child.process.stdout
        assert stdout is not None
        while True:
            try:
                line = await stdout.readline()
            except ValueError:
                continue  # drop a line that exceeds the reader's buffer, so that the process is never blocked
            if not line:
                break
            self._read_line(child, line)
        code = await child.process.wait()
        self._gpus.release(child.key)
        if child.view.phase is PodPhase.STOPPING:
            self._remove(child)  # here, too, since `delete` may have been cancelled
        else:
            cause = self._explain(child.key, code)
            child.view = replace(child.view, phase=PodPhase.EXITED, since=self._clock(), url=None, exit=cause)
        self.on_event()

    def _read_line(self, child: _Child, line: bytes) -> None:
        """Process an announcement; copy any other output, such as a trainer's, to the log."""
        role, index, _ = child.key
        try:
            url = Announcement.model_validate_json(line).url
        except ValidationError:
            with suppress(OSError), self._log(role, index).open("ab") as file:
                file.write(line)  # a full disk costs the line, not the process
            return
        if role is PodRole.AGGREGATOR:
            try:
                self._write_access(url, index)
            except OSError as error:
                log.warning("cannot write the aggregator's URL to %s: %s", ACCESS_FILE, error.strerror or error)
        if child.view.phase is not PodPhase.STOPPING:
            child.view = replace(child.view, phase=PodPhase.READY, since=self._clock(), url=url)
        self.on_event()

    def _write_access(self, url: str, index: int) -> None:
        """Atomically write the aggregator's URL and token, readable by the owner only."""
        path = self._settings.folder / "run" / ACCESS_FILE
        token = credential(self._settings.job_key, pod_holder(PodRole.AGGREGATOR, index))
        new = path.with_suffix(".new")
        new.unlink(missing_ok=True)
        descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            json.dump({"url": url, "token": token}, file)
        retry_while_busy(lambda: os.replace(new, path))  # noqa: PTH105 - fault runs count Path.replace as a write of the status

    def _remove(self, child: _Child) -> None:
        if self._children.get(child.key) is child:
            del self._children[child.key]

    def _explain(self, key: ProcessKey, code: int) -> Cause:
        """Return why a process ended: by its termination log, or else by its exit code."""
        termination = b""
        with suppress(OSError):
            termination = self._termination_log(key).read_bytes()
        shell_code = code if code >= 0 else 128 - code  # for signal n, Python has -n and a shell 128 + n
        end = Cause.with_code(shell_code)
        if reported := Cause.reported(termination):
            return reported
        return end.during(termination.decode(errors="replace"))  # adds the client that was at work, if it had several


def _initial_model_file(job: FederatedJob) -> str | None:
    """Return the checkpoint that a job starts from: that of another run, or the file in its spec."""
    if job.status.origin:
        return job.status.origin.path
    init_from = job.spec.model.init_from
    return init_from.file if init_from else None


async def _stop(process: Process) -> None:
    """Terminate a process, and kill it if it does not end in time."""
    if process.returncode is not None:
        return
    try:
        if not IS_UNIX and isinstance(process, asyncio.subprocess.Process) and process.stdin:
            process.stdin.write(STOP_REQUEST)
        else:
            process.terminate()
        async with asyncio.timeout(STOP_SECONDS):
            await process.wait()
    except TimeoutError:
        process.kill()
        await process.wait()
    except ProcessLookupError:
        await process.wait()
