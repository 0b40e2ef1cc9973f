"""Run ``fedjob server``: clients register themselves, and each request to train starts a session.

Each session is a job with a folder of its own, and starts with the last one's model. Between sessions, an aggregator
without a job accepts clients and requests. All aggregators inherit the same listening socket, so that the server's
address is always open; on Windows each opens it again.

Users talk only to the aggregator. This process sends it a report of its state, and the answer is an instruction, such
as to start or stop a session. The *history* has a summary of each session so far.
"""

import asyncio
import json
import os
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

from pydantic import ValidationError

from fedjob._engine.front import keep_aggregator, operator_token, send_report
from fedjob._engine.listening import (
    algorithm_hints,
    algorithm_option,
    check_certificate,
    check_member_tokens,
    check_registration,
    open_address,
    public_url,
    script_options,
)
from fedjob._engine.loop import execute
from fedjob._engine.owner_token import owner_token
from fedjob._engine.preloading import preload
from fedjob._engine.preparation import created, note_lost_certificate, with_certificate
from fedjob._engine.security import TLS_CERT_VARIABLE
from fedjob._engine.sessions import (
    DEFAULT_FOLDER,
    ServerOptions,
    check_budget,
    check_sessions,
    external_of,
    session_folder,
    session_job,
    session_summary,
    session_template,
    stored_sessions,
)
from fedjob._engine.working_folders import working_folders
from fedjob._errors import FedjobError, ManifestError, file_errors
from fedjob._local.folder import RunFolder
from fedjob._local.http import request
from fedjob._local.programs import start_predictor
from fedjob._manifest.reading import with_layout
from fedjob._observer import inform, observer, warn
from fedjob_operator._adapters.local import LocalPods, LocalSettings
from fedjob_operator._adapters.run_folder import leader_folder
from fedjob_operator._api.resolve import min_clients, num_clients
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import server_config
from fedjob_operator._core.state.clients import external_groups
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_operator._validation.parameters import training_problems
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.reasons import NO_QUORUM
from fedjob_protocol._messages.registration import (
    EXTERNAL_GROUPS_VARIABLE,
    MAX_HISTORY,
    MEMBER_TOKENS_VARIABLE,
    OWNER_TOKEN_VARIABLE,
    REGISTRATION_TOKEN_VARIABLE,
    SessionInstruction,
    SessionReport,
    SessionState,
    SessionSummary,
    TrainingRequest,
    members_variable,
)
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._runtime.concurrency import background, wait_while
from fedjob_protocol._runtime.forkserver import ForkServer
from fedjob_protocol._runtime.long_variables import as_variables
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._runtime.system import IS_UNIX
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.aggregator_api import checkpoint_name

WAIT_SECONDS: Final = 20.0
"""Longest time that a request for the next session waits."""
REPORT_SECONDS: Final = 5.0
"""Longest time between two reports during a session."""
RETRY_SECONDS: Final = 0.5


class SessionServer:
    """Runs one session at a time.

    Args:
        template: The job that sessions are made from.
        folder: Folder of the server, with one subfolder per session.
        settings: Settings of the local processes.
        options: Options of the command.
        token_source: The variable or file with the owner's token; empty if there is none.

    Raises:
        FedjobError: If a session in the folder cannot be read.
    """

    def __init__(
        self,
        template: FederatedJob,
        folder: RunFolder,
        settings: LocalSettings,
        options: ServerOptions,
        token_source: str = "",
    ) -> None:
        self.token_source = token_source
        self._template = template
        self._folder = folder
        self._settings = settings
        self._options = options
        assert settings.listening is not None
        self._url = public_url(settings.listening, settings.environment)
        root, _, port = self._url.rpartition(":")
        self.urls = [f"{root}:{int(port) + index}" for index in range(template.spec.aggregator.replicas)]
        """URLs of the aggregators. All but the first only run during a session."""
        self._history: list[SessionSummary] = []
        for number, job in enumerate(stored_sessions(folder), 1):
            self._history.append(session_summary(number, job, self._last_metric()))
        self._state = SessionState.IDLE
        self._message = ""
        self._refusal: str | None = None
        """Reason why the last request was refused, until it is reported."""
        self._closing_line: str | None = None
        """Line about the last session. It is printed once the next one can be requested."""
        self._lacks_quorum = False
        self._predictor_url: str | None = None
        """URL of a program that predicts with the last model."""
        self._predictor_process = ExitStack()
        self._changed = asyncio.Event()
        self._stopped = asyncio.Event()

    def join_hints(self) -> list[str]:
        """Return the lines that tell how clients join."""
        command = f"SERVER_URL={','.join(self.urls)} fedjob-client --port 8001{algorithm_option(self._template)}"
        command += script_options(self._template)
        return [f"clients: {command}", *algorithm_hints(self._template)]

    def _last_metric(self) -> float | None:
        """Return the objective's metric at the end of the newest session that has one."""
        return next((summary.after for summary in reversed(self._history) if summary.after is not None), None)

    async def run(self) -> None:
        """Serve until cancelled."""
        with self._predictor_process:
            if self._history and self._history[-1].ended is None:
                inform(f"resuming session {len(self._history)}")
                note_lost_certificate(self._template, session_folder(self._folder, len(self._history)))
                await asyncio.gather(self._train(), self._load_model(self._history[:-1]))
            while True:
                await self._wait_for_request()
                await self._train()

    async def _wait_for_request(self) -> None:
        """Serve without a job until a session was requested, and create its job."""
        folder = session_folder(self._folder, len(self._history)) if self._history else self._folder
        if self._history:
            folder.prepare().release()  # a copy of the folder may lack its logs
        pods = LocalPods(replace(self._settings, folder=folder.path.resolve()), clock=utc_now)
        try:
            async with (
                background(keep_aggregator(pods, self._template, self._folder), "aggregator") as keeping,
                background(self._accept_request(), "requests") as accepting,
                background(self._request_first(), "first request"),
            ):
                done, _ = await asyncio.wait([keeping, accepting], return_when=asyncio.FIRST_COMPLETED)
                await asyncio.gather(*done)  # raises the error of a task that has failed
        finally:
            await pods.close()

    async def _request_first(self) -> None:
        """With ``--start-when-ready``, request the first session once the time to wait for clients is over."""
        if not self._options.starts_when_ready or self._history:
            return
        ask = partial(request, headers={routes.TOKEN_HEADER: operator_token(self._settings.job_key)})
        while True:
            await asyncio.sleep(1.0)
            with suppress(FedjobError, ValueError):
                listed = json.loads(await ask(self._url + routes.REGISTER_PATH, "the aggregator"))["clients"]
                if sum(client["state"] == "connected" for client in listed) >= min_clients(self._template.spec):
                    await asyncio.sleep(self._template.spec.join_wait_seconds)
                    await ask(self._url + routes.TRAINING_PATH, "the aggregator", body={})

    async def _accept_request(self) -> None:
        """Wait for a request, and create the job of its session, or report why that is not possible.

        Before that, load the last model, so that an idle server can predict.
        """
        # On Unix the inherited socket makes the report wait. On Windows it fails until the aggregator listens.
        while await self._report() is None and not IS_UNIX:  # noqa: ASYNC110 - another process opens the address
            await asyncio.sleep(RETRY_SECONDS)
        await self._load_model(self._history)
        self._state = SessionState.IDLE
        if self._closing_line is not None:
            await self._report()
            inform(self._closing_line)
        while True:
            instruction = await self._report(wait=WAIT_SECONDS)
            if instruction is None:
                await asyncio.sleep(RETRY_SECONDS)
                continue
            if instruction.request is None:
                continue
            try:
                self._create_session(instruction.request, clients=instruction.clients)
            except ValidationError as error:
                self._refusal = error.errors()[0]["msg"]
            except FedjobError as error:
                self._refusal = error.message
            else:
                self._state = SessionState.CLIENTS_TRAINING
                self._message = "the session is starting"
                await self._report()
                return
            warn(f"cannot start session {len(self._history) + 1}: {self._refusal}")

    def _create_session(self, wanted: TrainingRequest, *, clients: int) -> None:
        number = len(self._history) + 1
        last = self._last_model(self._history)
        model = None if last is None or wanted.new_model else last[1]
        check_budget(self._template, stored_sessions(self._folder))
        places = max(clients, num_clients(self._template.spec))
        job = session_job(self._template, wanted, places=places, model=model)
        if problems := [*spec_problems(job.spec), *training_problems(job.spec)]:
            raise ManifestError(problems)
        folder = session_folder(self._folder, number)
        with folder.prepare(), file_errors(folder.job_file):
            job = created(job, folder, Path(self._settings.trainer_path))
        summary = session_summary(number, job, self._last_metric())
        self._history.append(summary)
        inform(
            f"session {number}: {clients} clients, {job.spec.rounds} rounds, learning rate {summary.learning_rate:g}, "
            f"{summary.epochs} epochs, batches of {summary.batch_size}"
        )

    def _last_model(self, sessions: list[SessionSummary]) -> tuple[FederatedJob, Path] | None:
        """Return the newest of these sessions with a model, and the checkpoint of its result."""
        for summary in reversed(sessions):
            folder = session_folder(self._folder, summary.number)
            job = folder.load()
            if result := resulting_model(job):
                return job, (folder.path / leader_folder(job) / checkpoint_name(result.round)).resolve()
        return None

    async def _load_model(self, finished: list[SessionSummary]) -> None:
        """Start a program that predicts with the last model of the finished sessions, and stop the previous one."""
        if (last := self._last_model(finished)) is None:
            return
        job, file = last
        if is_script(job.spec.client_groups[0].trainer):
            inform(f"note: a script cannot predict, so this server has no /predict; the model is {file}")
            return
        digest = result.digest if (result := resulting_model(job)) else ""
        home = self._settings.trainer_path
        config = server_config(job, digest=digest, model_file=str(file), trainer_path=home)
        try:
            with ExitStack() as starting:
                program = start_predictor(config, log=self._folder.path / "logs" / "server.log", folder=Path(home))
                starting.enter_context(closing(program))
                self._predictor_url = await asyncio.to_thread(program.url)
                await self._report()  # the aggregator must know the new URL before the previous program ends
                await asyncio.to_thread(self._predictor_process.close)
                self._predictor_process.push(starting.pop_all())
        except (FedjobError, OSError) as error:
            warn(f"/predict of this server is not available: {error}")

    async def _train(self) -> None:
        """Run the newest session to its end, and report its progress to its aggregator."""
        number = len(self._history)
        folder = session_folder(self._folder, number)
        metric_before = self._history[-1].before
        self._state = SessionState.CLIENTS_TRAINING
        self._stopped.clear()
        try:
            with folder.prepare(), observer().training(folder.path) as show:
                # `fedjob stop` posts to "stop" below this URL, with the token.
                access = f"{self._url}{routes.TRAINING_PATH}/\n{operator_token(self._settings.job_key)}"
                write_durably(folder.page_file, [access.encode()])

                def on_change(job: FederatedJob, earlier: FederatedJobStatus) -> None:
                    self._record_progress(session_summary(number, job, metric_before), job.status)
                    show(job, earlier)

                with working_folders(folder.load(), folder, Path(self._settings.trainer_path), "") as variables:
                    environment = {**self._settings.environment, **variables}
                    settings = replace(self._settings, folder=folder.path.resolve(), environment=environment)
                    async with background(self._report_changes(), "reports"):
                        job = await execute(settings, on_change, stopped=self._stopped)
            self._record_progress(session_summary(number, job, metric_before), job.status)
        except FedjobError as error:
            self._message = str(error)
        self._closing_line = f"session {number} has finished: {self._message}"

    def _record_progress(self, summary: SessionSummary, status: FederatedJobStatus) -> None:
        self._history[-1] = summary
        self._message = f"session {summary.number}: {status.phase}: {status.message or ''}"
        self._lacks_quorum = status.reason in NO_QUORUM
        self._changed.set()

    async def _report_changes(self) -> NoReturn:
        """Report to the aggregator when something changes, and at least every `REPORT_SECONDS`."""
        while True:
            self._changed.clear()
            for index in range(len(self.urls)):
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
            refused=None if self._refusal is None else self._refusal[:1024],
            is_waiting=self._lacks_quorum,
            predictor=self._predictor_url,
            history=tuple(self._history[-MAX_HISTORY:]),
        )
        instruction = await send_report(self.urls[index], index, self._settings.job_key, report, wait=wait)
        if instruction is not None:
            self._refusal = None
        return instruction


def _member_variables(template: FederatedJob) -> dict[str, str]:
    """Return the variables with which every aggregator of a server admits only the named members."""
    groups = external_groups(with_layout(template))
    if groups is None or not external_of(template).members:
        return {}
    tokens_folder = Path(os.environ.get(MEMBER_TOKENS_VARIABLE, "")).resolve()
    variables = as_variables(EXTERNAL_GROUPS_VARIABLE, groups.model_dump_json(by_alias=True))
    return variables | {members_variable(0): str(tokens_folder)}  # a server has only the group 0


@contextmanager
def open_server(options: ServerOptions, forks: ForkServer) -> Iterator[SessionServer]:
    """Lock the folder and open the address of a server.

    Raises:
        FedjobError: If the manifest, the folder or the address cannot be used.
    """
    environment = options.security.environment()
    template = with_certificate(session_template(options), has_one=bool(environment.get(TLS_CERT_VARIABLE)))
    check_registration(options.host, [external_of(template)], environment)
    check_certificate(template, options.host, environment)
    folder = RunFolder(options.folder or DEFAULT_FOLDER)
    home = options.file.resolve().parent if options.file else Path.cwd()
    with (
        folder.prepare(lambda: check_sessions(template, folder)),
        open_address(options.host, options.port, option="--port", environment=environment) as listening,
    ):
        common_token = os.environ.get(REGISTRATION_TOKEN_VARIABLE)
        tokens = check_member_tokens(external_of(template).members)
        if common_token:
            tokens.add(common_token.strip())
        token, token_source = owner_token(folder.path, tokens) or ("", "")
        needed_clients = 0 if options.places else min_clients(template.spec)
        places = num_clients(template.spec)  # the least number of client indices in a session
        preload(forks, template, str(home))  # for the evaluators of all sessions
        settings = LocalSettings(
            folder=folder.path.resolve(),
            trainer_path=str(home),
            forks=forks,
            environment=environment | _member_variables(template) | {OWNER_TOKEN_VARIABLE: token},
            listening=listening,
            sessions=("--sessions", f"--session-clients={needed_clients}", f"--session-places={places}"),
            members_folder=folder.path.resolve(),
        )
        yield SessionServer(template, folder, settings, options, token_source)
