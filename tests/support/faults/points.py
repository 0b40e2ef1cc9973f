"""Fault points and failure modes, patched into a program before it runs.

Faults are passed in the environment, so they reach every program of a run. A fault triggers on the n-th call of one
function, once by default. Triggered faults are recorded in the test's folder, because a restarted program is a new
process. Every call of every point is logged there too, so tests can count and time the calls.
"""

import asyncio
import errno
import importlib
import inspect
import json
import os
import secrets
import signal
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import asdict, dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

from fedjob_protocol._codes.routes import model_path
from fedjob_protocol._runtime import forkserver

FAULTS_VARIABLE: Final = "FEDJOB_TEST_FAULTS"
"""Environment variable with the faults as JSON."""
FOLDER_VARIABLE: Final = "FEDJOB_TEST_FOLDER"
"""Environment variable that names the folder of the call log."""
FLUSH_STEPS: Final = 5
"""Event loop iterations needed to flush pending writes."""
LOOK_SECONDS: Final = 0.005

OPERATOR: Final = "fedjob"
AGGREGATOR: Final = "aggregator"
CLIENT: Final = "client"


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """A fault to inject into one program."""

    program: str
    """``fedjob``, ``aggregator``, ``client-0`` …"""
    point: str
    """A name in `POINTS`, or ``start``."""
    when: str = "before"
    """Position in the call: ``before``, ``after`` or ``half`` (a partial write); or a variant from `AROUND`."""
    nth: int = 1
    """Number of the call that triggers the fault, counted per process."""
    action: str = "kill"
    """``kill``, ``stop``, or the name of an error of the operating system that the call raises."""
    calls: int = 1
    """Number of consecutive calls affected in one process, starting at the n-th."""
    times: int = 1
    """Number of times the fault triggers across all processes."""


@dataclass(frozen=True, slots=True)
class Point:
    """A function of a program that can fail."""

    program: str
    where: str
    """``module:function`` or ``module:Class.method``."""
    flushes: bool = False
    """Whether pending writes must be flushed first."""


POINTS: Final[Mapping[str, Point]] = {
    # The operator, which is `fedjob run` on this machine
    "status write": Point(OPERATOR, "fedjob_operator._adapters.local:JobFile.create"),
    "status fsync": Point(OPERATOR, "os:fsync"),
    "status rename": Point(OPERATOR, "pathlib:Path.replace"),
    "call": Point(OPERATOR, "fedjob_operator._adapters.http:HttpPrograms.perform"),
    "pod create": Point(OPERATOR, "fedjob_operator._adapters.local:LocalPods.create"),
    "pod delete": Point(OPERATOR, "fedjob_operator._adapters.local:LocalPods.delete"),
    # The aggregator
    "open": Point(AGGREGATOR, "fedjob_aggregator._service.leadership:Service.open_round"),
    "claim": Point(AGGREGATOR, "fedjob_aggregator._storage.checkpoints:CheckpointStore.claim"),
    "receive": Point(AGGREGATOR, "fedjob_aggregator._service.leadership:Service.upload"),
    "piece": Point(AGGREGATOR, "fedjob_aggregator._uploads.reception:Reception.advance"),
    "fold": Point(AGGREGATOR, "fedjob_aggregator._writer:Writer._add"),
    "commit": Point(AGGREGATOR, "fedjob_aggregator._storage.checkpoints:CheckpointStore.commit"),
    "checkpoint write": Point(AGGREGATOR, "fedjob_aggregator._storage.disk:write_all"),
    "fsync": Point(AGGREGATOR, "fedjob_aggregator._storage.disk:Disk.sync"),
    "rename": Point(AGGREGATOR, "fedjob_aggregator._storage.disk:Disk.rename"),
    "remove": Point(AGGREGATOR, "fedjob_aggregator._storage.disk:Disk.remove"),
    "log write": Point(AGGREGATOR, "fedjob_aggregator._storage.round_log:write_all"),
    "ready": Point(AGGREGATOR, "fedjob_aggregator._service.leadership:Service.report_ready"),
    "receive masked": Point(AGGREGATOR, "fedjob_aggregator._service.leadership:Service.upload_masked"),
    "seeds": Point(AGGREGATOR, "fedjob_aggregator._service.leadership:Service.unmask"),
    "unmask": Point(AGGREGATOR, "fedjob_aggregator._aggregation.totals:AttemptTotals.finalise"),
    "next query": Point(AGGREGATOR, "fedjob_protocol._steps.step:RoundStep.next_query"),
    "answer": Point(AGGREGATOR, "starlette.responses:Response.__call__", flushes=True),
    # A client
    "fetch": Point(CLIENT, "fedjob_client._tasks.transfer.aggregator:Transfer._download"),
    "survey": Point(CLIENT, "fedjob_client._tasks.answering_site:AnsweringSite.summary"),
    "train": Point(CLIENT, "fedjob_client._tasks.training:train"),
    "query": Point(CLIENT, "fedjob_protocol._steps.step:RoundStep.answer_query"),
    "lane": Point(CLIENT, "fedjob_client._vectorize.group:Group.lane"),
    "epoch": Point(CLIENT, "fedjob_client._training.training:TrainingProgress.on_epoch"),
    "upload": Point(CLIENT, "fedjob_client._tasks.transfer.aggregator:Transfer.upload", flushes=True),
    "upload body": Point(CLIENT, "fedjob_client._tasks.transfer.session:UpdatePayload.write", flushes=True),
    # A party of secure sums
    "announce": Point(CLIENT, "fedjob_client._secure.party:Party.ready"),
    "report ready": Point(CLIENT, "fedjob_client._tasks.transfer.aggregator:Transfer.report_ready", flushes=True),
    "roster": Point(CLIENT, "fedjob_client._secure.party:Party.accept"),
    "upload masked": Point(CLIENT, "fedjob_client._tasks.transfer.aggregator:Transfer.upload_masked", flushes=True),
    "reveal": Point(CLIENT, "fedjob_client._secure.party:Party.reveal"),
}
"""Fault points by name. Every program also has ``start``, before its first line."""


class Notes:
    """The call log: one JSON line for each call of a fault point.

    Args:
        folder: Folder of the log.
        program: Name of the program that writes the entries.
    """

    def __init__(self, folder: Path, program: str) -> None:
        self._program = program
        self._file = os.open(folder / "calls", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)

    def add(self, **what: object) -> None:
        """Append an entry in a single write, because many processes share the file."""
        line = {"at": time.monotonic(), "pid": os.getpid(), "program": self._program, **what}
        os.write(self._file, json.dumps(line).encode() + b"\n")


def environment_of(faults: tuple[Fault, ...], folder: Path) -> dict[str, str]:
    """Return the environment that enables the faults and the call log."""
    return {FAULTS_VARIABLE: json.dumps([asdict(fault) for fault in faults]), FOLDER_VARIABLE: str(folder)}


def arm(module: str, environment: Mapping[str, str]) -> None:
    """Install the faults that target the program this process is about to run."""
    folder = environment.get(FOLDER_VARIABLE)
    if folder is None:
        return
    kind, name = _program(module, environment)
    faults = enumerate(Fault(**fault) for fault in json.loads(environment.get(FAULTS_VARIABLE, "[]")))
    armed = [ArmedFault(fault, Path(folder) / f"fuse-{number}") for number, fault in faults if fault.program == name]
    notes = Notes(Path(folder), name)
    _Calls("start", False, notes, armed).begin()
    if kind == OPERATOR:
        _prepare_operator(notes)
    if kind == CLIENT:
        _note_seals(notes)
    for point, where in POINTS.items():
        if where.program == kind:
            _wrap(where.where, _Calls(point, where.flushes, notes, armed))


JOB_KEY_BYTES: Final = 32


def _prepare_operator(notes: Notes) -> None:
    """Patch the operator to log tokens, status versions and program exits."""
    from fedjob_operator._adapters.local import JobFile  # noqa: PLC0415 - of the operator only

    make, create, settle = secrets.token_urlsafe, JobFile.create, forkserver.Forked.settle

    def noted_end(program: forkserver.Forked, code: int) -> None:
        if program.returncode is None:
            notes.add(point="end", ended=program.pid, code=code)
        settle(program, code)

    def noted_token(*arguments: Any) -> str:
        token = make(*arguments)
        if arguments == (JOB_KEY_BYTES,):  # the page's token is meant to be printed
            notes.add(point="token", token=token)
        return token

    def noted_status(store: Any, job: Any) -> Any:
        written = create(store, job)
        status = written.status
        size = len(status.model_dump_json(by_alias=True, exclude_none=True))
        notes.add(point="status", term=status.term, committed=status.rounds.committed, size=size)
        return written

    secrets.token_urlsafe = noted_token
    JobFile.create = noted_status
    forkserver.Forked.settle = noted_end


def _note_seals(notes: Notes) -> None:
    """Patch a party to log each seal under which it gives its seed away."""
    from fedjob_client._secure.party import Party  # noqa: PLC0415 - of clients only

    reveal = Party.reveal

    def noted(party: Party, name: Any, seal: str) -> Any:
        session = reveal(party, name, seal)
        notes.add(point="seal", sum=f"{name.purpose} {name.round}", seal=seal)
        return session

    Party.reveal = noted


def _program(module: str, environment: Mapping[str, str]) -> tuple[str, str]:
    """Kind and name of a program."""
    if module == "fedjob_client":
        if "FEDJOB_CONFIG" not in environment:  # a member
            return CLIENT, f"client-{environment['FEDJOB_CLIENT_INDEX']}"
        config = json.loads(environment["FEDJOB_CONFIG"])
        return CLIENT, "evaluator" if config.get("role") == "Evaluator" else f"client-{config['index']}"
    name = module.removeprefix("fedjob_")
    return name, name


class ArmedFault:
    """A fault that waits for its call.

    Args:
        fault: The fault to inject.
        counter_file: File with one byte for each time that it happened.
    """

    def __init__(self, fault: Fault, counter_file: Path) -> None:
        self.fault = fault
        self._counter_file = counter_file

    def is_due(self, nth: int, when: Collection[str]) -> bool:
        """Return whether the fault is due in this call, in one of the given modes."""
        triggered = self._counter_file.stat().st_size if self._counter_file.exists() else 0
        is_now = self.fault.nth <= nth < self.fault.nth + self.fault.calls
        return self.fault.when in when and is_now and triggered < self.fault.times

    def record(self) -> None:
        """Record that the fault triggered."""
        with self._counter_file.open("ab") as file:
            file.write(b".")

    def trigger(self) -> None:
        """Trigger the fault.

        Raises:
            OSError: The fault is an injected I/O error.
        """
        self.record()
        if self.fault.action == "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        elif self.fault.action == "stop":
            os.kill(os.getpid(), signal.SIGSTOP)
        else:
            number = getattr(errno, self.fault.action)
            raise OSError(number, os.strerror(number))


class _Calls:
    """Counts the calls of one point and triggers the faults that are due."""

    def __init__(self, point: str, flushes: bool, notes: Notes, armed_faults: list[ArmedFault]) -> None:
        self._point = point
        self.flushes = flushes
        self.notes = notes
        self._armed_faults = [armed for armed in armed_faults if armed.fault.point == point]
        self._count = 0

    def begin(self) -> int:
        """Count a new call and return its number."""
        self._count += 1
        self.notes.add(point=self._point, nth=self._count)
        self.trigger(self._count, "before")
        return self._count

    def due(self, nth: int, *when: str) -> ArmedFault | None:
        """Return a fault that is due in this call, in one of the given modes."""
        return next((armed for armed in self._armed_faults if armed.is_due(nth, when)), None)

    def trigger(self, nth: int, when: str) -> None:
        """Trigger any fault that is due before or after a call."""
        if armed := self.due(nth, when):
            armed.trigger()


def _wrap(where: str, calls: _Calls) -> None:
    """Wrap a function to count its calls."""
    module, _, path = where.partition(":")
    owner: Any = importlib.import_module(module)
    *parents, name = path.split(".")
    for parent in parents:
        owner = getattr(owner, parent)
    original = getattr(owner, name)
    setattr(
        owner,
        name,
        _asynchronous(original, calls) if inspect.iscoroutinefunction(original) else _plain(original, calls),
    )


def _plain(original: Callable[..., Any], calls: _Calls) -> Callable[..., Any]:
    def call(*arguments: Any, **named: Any) -> Any:
        nth = calls.begin()
        if armed := calls.due(nth, "half"):
            write, block = arguments  # only block writes can be partial
            original(write, memoryview(block)[: len(block) // 2])
            armed.trigger()
        try:
            return original(*arguments, **named)
        finally:
            calls.trigger(nth, "after")

    return call


def _asynchronous(original: Callable[..., Awaitable[Any]], calls: _Calls) -> Callable[..., Awaitable[Any]]:
    async def call(*arguments: Any, **named: Any) -> Any:
        nth = calls.begin()
        if armed := calls.due(nth, *AROUND):
            return await AROUND[armed.fault.when](armed, calls.notes, original, arguments, named)
        try:
            return await original(*arguments, **named)
        finally:
            if calls.due(nth, "after"):
                await _flush(calls.flushes)
            calls.trigger(nth, "after")

    return call


async def _flush(is_needed: bool) -> None:
    for _ in range(FLUSH_STEPS if is_needed else 0):
        await asyncio.sleep(0)


# Faulty variants of ``upload`` and ``upload body``

Original = Callable[..., Awaitable[Any]]


async def _half(armed: ArmedFault, _notes: Notes, _original: Original, arguments: Any, _named: Any) -> None:
    """Send half of an update, then die."""
    from fedjob_client._tasks.transfer.body import blocks_of  # noqa: PLC0415 - of clients only

    payload, writer = arguments
    async for block in blocks_of(payload._value):
        await writer.write(block[: len(block) // 2])
    await _flush(is_needed=True)
    armed.trigger()


async def _twice(armed: ArmedFault, notes: Notes, original: Original, arguments: Any, named: Any) -> None:
    """Send an update, and once more when it was accepted."""
    armed.record()
    await original(*arguments, **named)
    await _refused(notes, "upload again", original(*arguments, **named))


async def _older(armed: ArmedFault, notes: Notes, original: Original, arguments: Any, named: Any) -> None:
    """Send an update for the previous attempt, if any, then for the current one."""
    transfer, target, update = arguments
    if target.attempt == 1:
        await original(*arguments, **named)
        return
    armed.record()
    older = target.model_copy(update={"attempt": target.attempt - 1})
    await _refused(notes, "upload for the attempt before", original(transfer, older, update, **named))
    await original(*arguments, **named)


async def _late(armed: ArmedFault, notes: Notes, original: Original, arguments: Any, named: Any) -> None:
    """Send an update after its round is committed, ignoring any commands received in between."""
    transfer, target, update = arguments
    armed.record()
    server, _, number = target.upload_url.partition("/updates/")[0].partition("/v1/rounds/")
    model = f"{server}{model_path(int(number))}"

    async def send_late() -> None:
        while True:
            async with transfer._session.get(model) as response:
                if response.status == HTTPStatus.OK:
                    break
            await asyncio.sleep(LOOK_SECONDS)
        await _refused(notes, "upload when the round was closed", original(transfer, target, update, seconds=30.0))

    sending = asyncio.create_task(send_late())
    _SENDING.add(sending)
    await asyncio.shield(sending)


_SENDING: Final[set[asyncio.Task[None]]] = set()
"""Delayed upload tasks, kept here because the event loop holds no reference."""


async def _refused(notes: Notes, what: str, sending: Awaitable[Any]) -> None:
    from fedjob_client._tasks.transfer.aggregator import TransferError  # noqa: PLC0415 - of clients only

    try:
        await sending
    except TransferError as error:
        notes.add(point=what, code=error.code or "no answer")
    else:
        notes.add(point=what, code=None)


AROUND: Final[Mapping[str, Callable[..., Awaitable[Any]]]] = {
    "half": _half,
    "twice": _twice,
    "older": _older,
    "late": _late,
}
