"""``fedjob server``: training sessions of clients that register themselves.

Each session is a job with a folder of its own, and starts with the last one's model. Between sessions, an aggregator
without a job accepts clients and requests. All aggregators inherit the same listening socket, so that the server's
address is always open.
"""

import asyncio
import json
import sys
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, replace
from itertools import count, takewhile
from pathlib import Path
from typing import Any, Final, NoReturn

from pydantic import ValidationError

from fedjob import EXIT_USAGE, CommandError, answer, file_errors, say
from fedjob.child import last_line, request, start_predictor
from fedjob.engine import check_registration, execute, interruptible, open_address, public_url
from fedjob.folder import RunFolder
from fedjob.manifest import ManifestError, load_manifest
from fedjob.progress import Display
from fedjob.resumable import check_resumable
from fedjob.run import created, problems_here
from fedjob_operator.adapters.local import LocalPods, LocalSettings, leader_folder
from fedjob_operator.api.problems import Problem
from fedjob_operator.api.resolve import clients_per_round, over_select
from fedjob_operator.api.rules import spec_problems, training_problems
from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.api.types import Phase, dump
from fedjob_operator.api.v1alpha1 import API_VERSION, KIND, FederatedJob
from fedjob_operator.build.config import server_config
from fedjob_operator.core.actions import CreatePod
from fedjob_operator.core.conditions import TERMINAL
from fedjob_operator.core.observed import PodPhase, PodRole
from fedjob_protocol import routes
from fedjob_protocol.concurrency import background, wait_while
from fedjob_protocol.credentials import credential, pod_holder
from fedjob_protocol.forkserver import ForkServer
from fedjob_protocol.process import utc_now
from fedjob_protocol.reasons import NO_QUORUM
from fedjob_protocol.registration import (
    MAX_HISTORY,
    SessionInstruction,
    SessionReport,
    SessionState,
    SessionSummary,
    TrainingRequest,
)

WAIT_SECONDS: Final = 20.0
"""Longest time that a request for the next session waits."""
REPORT_SECONDS: Final = 5.0
"""Longest time between two reports during a session."""
RETRY_SECONDS: Final = 0.5
DEFAULT_FOLDER: Final = Path("runs/server")
_DEFAULT: Final[dict[str, Any]] = {
    "apiVersion": API_VERSION,
    "kind": KIND,
    "metadata": {"name": "server"},
    "spec": {
        "rounds": 3,
        "model": {"name": "mlp", "parameters": {"hiddenSizes": [64]}},
        "data": {"name": "digits", "partition": {"scheme": "IID"}},
        "training": {"epochs": 5, "batchSize": 16, "learningRate": 0.1},
        "clientGroups": [{"name": "clients", "replicas": 1}],
        "objective": {"metric": "accuracy", "mode": "Max"},
    },
}
"""The job without a manifest: handwritten digits, which need no files."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerOptions:
    """Options of ``fedjob server``."""

    file: Path | None
    overrides: tuple[str, ...]
    folder: Path | None
    host: str
    port: int
    rounds: int | None
    replicas: int
    places: int
    starts_when_ready: bool
    min_clients: int
    clients_per_round: int | str | None
    join_wait_seconds: int | None
    late_joiners: str | None


def run_server(options: ServerOptions, forks: ForkServer) -> None:
    """Serve until interrupted, with programs that `forks` starts. The next start resumes an unfinished session.

    Raises:
        CommandError: If the manifest, the folder or the address cannot be used.
    """
    check_registration(options.host)
    template = session_template(options)
    folder = RunFolder(options.folder or DEFAULT_FOLDER)
    home = options.file.resolve().parent if options.file else Path.cwd()
    with (
        folder.prepare(lambda: _check_sessions(template, folder)),
        open_address(options.host, options.port, option="--port") as listening,
    ):
        least = 0 if options.places else options.min_clients
        settings = LocalSettings(
            folder=folder.path.resolve(),
            trainer_path=str(home),
            forks=forks,
            listening=listening,
            sessions=("--sessions", f"--session-clients={least}", f"--session-places={options.places}"),
            members_folder=folder.path.resolve(),
        )
        server = SessionServer(template, folder, settings, options)
        try:
            interruptible(server.run)
        except KeyboardInterrupt:
            say("the server has stopped; start it again with the same --dir to resume")


# The job of a session


def session_template(options: ServerOptions) -> FederatedJob:
    """Return the job that sessions are made from.

    Raises:
        ManifestError: If it is not valid, with all problems.
    """
    if options.file is None and options.overrides:
        raise CommandError("--set changes a manifest, but none is given", exit_code=EXIT_USAGE)
    given = load_manifest(options.file, options.overrides) if options.file else FederatedJob.from_document(_DEFAULT)
    document = dump(given)
    spec = document["spec"]
    groups = spec["clientGroups"]
    if len(groups) > 1:
        message = "a server needs exactly one client group, which describes all registered clients"
        raise ManifestError([Problem("spec.clientGroups", message)])
    about = {name: groups[0][name] for name in ("name", "trainer", "device", "data") if name in groups[0]}
    spec["clientGroups"] = [{**about, "external": {"minClients": max(options.places, options.min_clients)}}]
    spec["minClients"] = options.min_clients
    spec["roundPolicy"] = {"deadlineSeconds": 600, **spec.get("roundPolicy", {}), "minReports": options.min_clients}
    spec["rounds"] = options.rounds or spec["rounds"]
    spec["aggregator"] = {**spec.get("aggregator", {}), "replicas": options.replicas}
    if options.clients_per_round is not None:
        spec["roundPolicy"]["clientsPerRound"] = options.clients_per_round
    if options.join_wait_seconds is not None:
        spec["joinWaitSeconds"] = options.join_wait_seconds
    if options.late_joiners is not None:
        spec["lateJoiners"] = options.late_joiners.capitalize()
    try:
        job = FederatedJob.from_document(document)
    except ValidationError as error:
        raise ManifestError([Problem("fedjob server", error.errors()[0]["msg"])]) from error
    # Each session limits the number of participants to its places.
    policy = job.spec.round_policy.model_copy(update={"clients_per_round": None, "over_select": 0})
    sized = job.spec.model_copy(update={"round_policy": policy})
    if problems := [*spec_problems(sized), *problems_here(job)]:
        raise ManifestError(problems)
    return job


def session_job(template: FederatedJob, request: TrainingRequest, *, places: int, model: Path | None) -> FederatedJob:
    """Return the job of a session.

    Args:
        template: The job that sessions are made from.
        request: The training request.
        places: Number of client slots.
        model: The model to start with; ``None``: a new one.

    Raises:
        pydantic.ValidationError: If the request is not valid.
    """
    document = dump(template)
    spec = document["spec"]
    spec["rounds"] = request.rounds or spec["rounds"]
    training = {"learningRate": request.learning_rate, "epochs": request.epochs, "batchSize": request.batch_size}
    spec["training"] = {**spec.get("training", {}), **_given(training)}
    wanted = None if request.num_train_samples is None else request.num_train_samples * places
    if samples := _given({"maxTrainSamples": wanted, "maxTestSamples": request.num_validation_samples}):
        spec["data"] = {**spec.get("data", {"name": "own"}), **samples}
    spec["clientGroups"] = [{**spec["clientGroups"][0], "external": {"minClients": places}}]
    if model is not None:
        spec["model"]["initFrom"] = {"file": str(model)}
    policy = spec["roundPolicy"]
    if isinstance(policy.get("clientsPerRound"), int):
        policy["clientsPerRound"] = min(policy["clientsPerRound"], places)
    plain = FederatedJob.from_document(document).spec
    chosen = clients_per_round(plain)
    policy["overSelect"] = min(over_select(plain), places - chosen)
    policy["minReports"] = min(plain.round_policy.min_reports or chosen, chosen)
    return FederatedJob.from_document(document)


def _given(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def session_summary(number: int, job: FederatedJob, before: float | None) -> SessionSummary:
    """Return the entry of a session in the server's history.

    Args:
        number: Number of the session.
        job: Its job.
        before: The objective's metric of the last model, which counts if the session starts with this one.
    """
    status, training, objective = job.status, job.spec.training, job.spec.objective
    metric = objective.metric if objective else None
    state = f"{status.phase}: {status.message}" if status.phase is Phase.FAILED else str(status.phase)
    external = job.spec.client_groups[0].external
    return SessionSummary(
        number=number,
        state=state[:1024] if status.phase in TERMINAL else Phase.RUNNING.value,
        clients=external.min_clients if external else 0,
        rounds=max(status.rounds.committed, 0),
        metric=metric,
        before=before if job.spec.model.init_from else None,
        after=next((found.value for found in status.metrics if found.name == metric), None),
        digest=status.model.digest if status.model else None,
        learning_rate=training.learning_rate,
        epochs=training.epochs,
        batch_size=training.batch_size,
        began=job.metadata.creation_timestamp or utc_now(),
        ended=status.completion_time,
    )


# The server


class SessionServer:
    """Runs one session at a time.

    Args:
        template: The job that sessions are made from.
        folder: Folder of the server, with one subfolder per session.
        settings: Settings of the local processes.
        options: Options of the command.

    Raises:
        CommandError: If a session in the folder cannot be read.
    """

    def __init__(
        self, template: FederatedJob, folder: RunFolder, settings: LocalSettings, options: ServerOptions
    ) -> None:
        self._template, self._folder, self._settings, self._options = template, folder, settings, options
        assert settings.listening is not None
        self._url = public_url(settings.listening)
        root, _, port = self._url.rpartition(":")
        self._others = [f"{root}:{int(port) + index}" for index in range(1, options.replicas)]
        """URLs of the other aggregators, which only run during a session."""
        self._history: list[SessionSummary] = []
        for number in count(1):
            if not self._session(number).job_file.exists():
                break
            self._history.append(session_summary(number, self._session(number).load(), self._last_metric()))
        self._state = SessionState.IDLE
        self._message = ""
        self._refused: str | None = None
        """Reason why the last request was refused, until it is reported."""
        self._finished: str | None = None
        """Line about the last session. It is printed once the next one can be requested."""
        self._is_waiting = False
        self._predictor: str | None = None
        """URL of a program that predicts with the last model."""
        self._programs = ExitStack()
        self._changed = asyncio.Event()
        self._stopped = asyncio.Event()

    def _session(self, number: int) -> RunFolder:
        return RunFolder(self._folder.path / f"session-{number}")

    def _last_metric(self) -> float | None:
        return next((summary.after for summary in reversed(self._history) if summary.after is not None), None)

    async def run(self) -> None:
        """Serve until cancelled."""
        urls = [self._url, *self._others]
        answer(
            {"urls": urls, "folder": str(self._folder.path)},
            f"serving at {self._url}, {self._folder.path}",
            f"clients: SERVER_URL={','.join(urls)} fedjob-client --port 8001",
        )
        with self._programs:
            if self._history and self._history[-1].ended is None:
                say(f"resuming session {len(self._history)}")
                await asyncio.gather(self._train(), self._load_model(self._history[:-1]))
            while True:
                await self._wait_for_request()
                await self._train()

    async def _wait_for_request(self) -> None:
        """Serve without a job until a session was requested, and create its job."""
        folder = self._session(len(self._history)) if self._history else self._folder
        if self._history:
            folder.prepare().release()  # a copy of the folder may lack its logs
        pods = LocalPods(replace(self._settings, folder=folder.path.resolve()), clock=utc_now)
        try:
            async with (
                background(self._keep_aggregator(pods), "aggregator") as keeping,
                background(self._accept_request(), "requests") as accepting,
                background(self._request_first(), "first request"),
            ):
                done, _ = await asyncio.wait([keeping, accepting], return_when=asyncio.FIRST_COMPLETED)
                await asyncio.gather(*done)
        finally:
            await pods.close()

    async def _keep_aggregator(self, pods: LocalPods) -> NoReturn:
        """Run an aggregator, and start it again if it ends.

        Raises:
            CommandError: If it ended before it was ready.
        """
        changed = asyncio.Event()
        pods.on_event = changed.set
        alone = self._template.spec.aggregator.model_copy(update={"replicas": 1})
        job = self._template.model_copy(update={"spec": self._template.spec.model_copy(update={"aggregator": alone})})
        for ordinal in count():
            await pods.create(job, CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=ordinal))
            was_ready = False
            while (pod := pods.pods()[-1]).phase is not PodPhase.EXITED:
                was_ready |= pod.phase is PodPhase.READY
                changed.clear()
                await changed.wait()
            problem = f"the aggregator ended: {pod.exit.message if pod.exit else 'no exit code'}"
            if not was_ready:
                raise CommandError(f"{problem}; {last_line(self._folder.path / 'logs' / 'aggregator.log')}")
            say(f"{problem}; starting another", stream=sys.stderr)
        raise AssertionError

    async def _request_first(self) -> None:
        """With ``--start-when-ready``, request the first session once the time to wait for clients is over."""
        if not self._options.starts_when_ready or self._history:
            return
        while True:
            await asyncio.sleep(1.0)
            with suppress(CommandError, ValueError):
                listed = json.loads(await request(self._url + routes.REGISTER_PATH, "the aggregator"))["clients"]
                if sum(client["state"] == "connected" for client in listed) >= self._options.min_clients:
                    await asyncio.sleep(self._template.spec.join_wait_seconds)
                    await request(self._url + routes.TRAINING_PATH, "the aggregator", body={})

    async def _accept_request(self) -> None:
        """Wait for a request, and create the job of its session, or report why that is not possible.

        Before that, load the last model, so that an idle server can predict.
        """
        await self._report()
        await self._load_model(self._history)
        self._state = SessionState.IDLE
        if self._finished is not None:
            await self._report()
            say(self._finished)
        while True:
            instruction = await self._report(wait=WAIT_SECONDS)
            if instruction is None:
                await asyncio.sleep(RETRY_SECONDS)
                continue
            if instruction.request is None:
                continue
            try:
                self._create(instruction.request, clients=instruction.clients)
            except ValidationError as error:
                self._refused = error.errors()[0]["msg"]
            except CommandError as error:
                self._refused = error.message
            else:
                self._state, self._message = SessionState.CLIENTS_TRAINING, "the session is starting"
                await self._report()
                return
            say(f"cannot start session {len(self._history) + 1}: {self._refused}", stream=sys.stderr)

    def _create(self, wanted: TrainingRequest, *, clients: int) -> None:
        number, last = len(self._history) + 1, self._last_model(self._history)
        model = None if last is None else last[1]
        places = max(clients, self._options.places, self._options.min_clients)
        job = session_job(self._template, wanted, places=places, model=None if wanted.new_model else model)
        if problems := [*spec_problems(job.spec), *training_problems(job.spec)]:
            raise ManifestError(problems)
        folder = self._session(number)
        with folder.prepare(), file_errors(folder.job_file):
            job = created(job, folder, Path(self._settings.trainer_path))
        summary = session_summary(number, job, self._last_metric())
        self._history.append(summary)
        say(
            f"session {number}: {clients} clients, {job.spec.rounds} rounds, learning rate {summary.learning_rate:g}, "
            f"{summary.epochs} epochs, batches of {summary.batch_size}"
        )

    def _last_model(self, sessions: list[SessionSummary]) -> tuple[FederatedJob, Path] | None:
        """Return the newest of these sessions with a model, and the checkpoint that it ended with."""
        for summary in reversed(sessions):
            folder = self._session(summary.number)
            job = folder.load()
            if job.status.model is not None and job.status.model.path is not None:
                return job, (folder.path / leader_folder(job) / job.status.model.path).resolve()
        return None

    async def _load_model(self, finished: list[SessionSummary]) -> None:
        """Start a program that predicts with the last model of the finished sessions, and stop the previous one."""
        if (last := self._last_model(finished)) is None:
            return
        job, file = last
        digest, home = job.status.model.digest if job.status.model else "", self._settings.trainer_path
        config = server_config(job, digest=digest, model_file=str(file), trainer_path=home)
        try:
            with ExitStack() as starting:
                program = start_predictor(config, log=self._folder.path / "logs" / "server.log", folder=Path(home))
                starting.enter_context(closing(program))
                self._predictor = await asyncio.to_thread(program.url)
                await self._report()  # before the previous program ends
                await asyncio.to_thread(self._programs.close)
                self._programs.push(starting.pop_all())
        except (CommandError, OSError) as error:
            say(f"/predict of this server is not available: {error}", stream=sys.stderr)

    async def _train(self) -> None:
        """Run the newest session to its end, and report its progress to its aggregator."""
        number = len(self._history)
        folder = self._session(number)
        before = self._history[-1].before
        self._state = SessionState.CLIENTS_TRAINING
        self._stopped.clear()
        try:
            with folder.prepare(), closing(Display()) as display:
                # `fedjob stop` posts to "stop" below this URL.
                folder.page_file.write_text(f"{self._url}{routes.TRAINING_PATH}/", encoding="ascii")

                def on_change(job: FederatedJob, earlier: FederatedJobStatus) -> None:
                    self._note(session_summary(number, job, before), job.status)
                    display.update(job, earlier)

                settings = replace(self._settings, folder=folder.path.resolve())
                async with background(self._report_changes(), "reports"):
                    job = await execute(settings, on_change, stopped=self._stopped)
            self._note(session_summary(number, job, before), job.status)
        except CommandError as error:
            self._message = str(error)
        self._finished = f"session {number} has finished: {self._message}"

    def _note(self, summary: SessionSummary, status: FederatedJobStatus) -> None:
        self._history[-1] = summary
        self._message = f"session {summary.number}: {status.phase}: {status.message or ''}"
        self._is_waiting = status.reason in NO_QUORUM
        self._changed.set()

    async def _report_changes(self) -> NoReturn:
        """Report to the aggregator when something changes, and at least every `REPORT_SECONDS`."""
        while True:
            self._changed.clear()
            for index in range(self._options.replicas):
                if (instruction := await self._report(index=index)) and instruction.stops:
                    self._stopped.set()
            await wait_while(lambda: not self._changed.is_set(), self._changed, REPORT_SECONDS)
            await asyncio.sleep(RETRY_SECONDS)  # limits the rate

    async def _report(self, *, wait: float = 0, index: int = 0) -> SessionInstruction | None:
        """Report to an aggregator, by default the first; return its instruction, or ``None`` if there is none."""
        report = SessionReport(
            state=self._state,
            session=len(self._history),
            message=self._message[:1024],
            refused=None if self._refused is None else self._refused[:1024],
            is_waiting=self._is_waiting,
            predictor=self._predictor,
            history=tuple(self._history[-MAX_HISTORY:]),
        )
        headers = {
            routes.TOKEN_HEADER: credential(self._settings.job_key, pod_holder(PodRole.AGGREGATOR, index)),
            routes.PROTOCOL_HEADER: str(routes.PROTOCOL_VERSION),
        }
        url = f"{[self._url, *self._others][index]}{routes.SESSIONS_PATH}?wait={wait:g}"
        body = report.model_dump(mode="json", by_alias=True)
        try:
            answer = await request(url, "the aggregator", method="PUT", headers=headers, body=body)
            self._refused = None
            return SessionInstruction.model_validate_json(answer)
        except (CommandError, ValueError):
            return None


def _check_sessions(template: FederatedJob, folder: RunFolder) -> None:
    """Check that the server can continue with the sessions in its folder.

    Raises:
        CommandError: If one cannot be read, or the last one cannot be continued.
    """
    sessions = (RunFolder(folder.path / f"session-{number}") for number in count(1))
    jobs = [(session, session.load()) for session in takewhile(lambda each: each.job_file.exists(), sessions)]
    for session, job in jobs[-1:]:
        _check_model(template, session)
        if job.status.phase is not Phase.FAILED:
            check_resumable(session.path, job)


def _check_model(template: FederatedJob, folder: RunFolder) -> None:
    """Check that a session has the model of the manifest.

    Raises:
        CommandError: If it has another one.
    """
    before, wanted = folder.load().spec.model, template.spec.model
    if (before.name, before.parameters, before.exclude) == (wanted.name, wanted.parameters, wanted.exclude):
        return
    shown = f"{before.name} {json.dumps(dict(before.parameters))}"
    message = f"{folder.path.parent} has sessions of another model: {shown}, exclude {list(before.exclude)}"
    raise CommandError(f"{message}; use that model, or --dir for another folder", exit_code=EXIT_USAGE)
