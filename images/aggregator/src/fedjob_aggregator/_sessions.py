"""Pass requests for training sessions to the program that runs them, `fedjob server`.

The aggregator cannot run a job itself, so it holds the request until ``fedjob server`` fetches it and reports its
progress.
"""

import asyncio
import math
import time
from typing import Final

from fedjob_aggregator._members.registry import Registrations
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.registration import SessionInstruction, SessionReport, SessionState, TrainingRequest
from fedjob_protocol._runtime.concurrency import wait_while

SILENT_SECONDS: Final = 60.0
"""`fedjob server` counts as stopped when it has not reported for this time."""
FIRST_SECONDS: Final = 5.0
"""Longest wait for the first report after the start."""
TAKE_SECONDS: Final = 10.0
"""Time for `fedjob server` to accept an instruction."""


class TrainingDesk:
    """Passes requests for training sessions to `fedjob server`; one session at a time."""

    def __init__(self, registrations: Registrations, *, least_clients: int = 1, places: int = 0) -> None:
        self._registrations = registrations
        self._min_clients = least_clients
        self._places = places
        """The least number of slots for clients in a session."""
        self.report = SessionReport(state=SessionState.IDLE, session=0)
        """The last report of `fedjob server`."""
        self._reported_at = -math.inf
        self._instruction: SessionInstruction | None = None
        self._session_to_stop = 0
        """Number of the last session that was asked to end."""
        self._changed = asyncio.Event()

    @property
    def state(self) -> SessionState:
        """``CLIENTS_TRAINING`` while a session is requested or running."""
        return self.report.state if self._instruction is None else SessionState.CLIENTS_TRAINING

    @property
    def predictor(self) -> str:
        """URL of the program that predicts with the last model.

        Raises:
            Refusal: ``unavailable``: there is none.
        """
        if self.report.predictor is None:
            raise Refusal(ErrorCode.UNAVAILABLE, "there is no model yet; try again after the first training session")
        return self.report.predictor

    async def ask(self, request: TrainingRequest) -> SessionInstruction:
        """Request a session; return once `fedjob server` has accepted it.

        Raises:
            Refusal: ``training-in-progress``; ``unavailable``: there are too few clients, or `fedjob server`
                does not run or cannot start the session.
        """
        await self.first_report()
        await self._registrations.settled()  # after a restart, waits for the earlier clients to return
        self._check_ready()
        number = self.report.session + 1
        self.report = self.report.model_copy(update={"refused": None})
        self._instruction = SessionInstruction()  # refuses other requests, but is not handed out yet
        try:
            num_clients = await self._registrations.compact(self._places)  # drops those that are not connected
            instruction = SessionInstruction(session=number, request=request, clients=num_clients)
            self._instruction = instruction
            self._changed.set()
            await self._until_accepted(number)
        finally:
            self._instruction = None
        return instruction

    async def stop(self) -> int:
        """Request the end of the running session, which `fedjob server` sees with its next report; return its number.

        Raises:
            Refusal: ``unavailable``: there is none.
        """
        await self.first_report()
        if self.report.state is SessionState.IDLE:
            raise Refusal(ErrorCode.UNAVAILABLE, "no training session is in progress")
        self._session_to_stop = self.report.session
        return self._session_to_stop

    async def first_report(self) -> None:
        """Wait a while for the first report after the start: a session may be running."""
        await wait_while(lambda: self._reported_at < 0, self._changed, FIRST_SECONDS)

    def _check_ready(self) -> None:
        """Refuse a request if no session can start now."""
        if self.state is SessionState.CLIENTS_TRAINING:
            progress = self.report.message or "it is starting"
            raise Refusal(ErrorCode.TRAINING_IN_PROGRESS, f"{self.state}: a session is in progress: {progress}")
        if time.monotonic() - self._reported_at > SILENT_SECONDS:
            raise Refusal(ErrorCode.UNAVAILABLE, "this server cannot train; start it with `fedjob server`")
        connected = self._registrations.connected()
        if connected < self._min_clients:
            detail = f"{connected} clients are registered, a session needs {self._min_clients}"
            raise Refusal(ErrorCode.UNAVAILABLE, f"{detail}; start them with SERVER_URL and CLIENT_URL")

    async def _until_accepted(self, number: int) -> None:
        await wait_while(
            lambda: self.report.session < number and self.report.refused is None, self._changed, TAKE_SECONDS
        )
        if self.report.refused is not None:
            raise Refusal(ErrorCode.UNAVAILABLE, f"the session cannot start: {self.report.refused}")
        if self.report.session < number:
            detail = "`fedjob server` did not accept the session; see its log"
            raise Refusal(ErrorCode.UNAVAILABLE, detail)

    async def exchange(self, report: SessionReport, wait_seconds: float) -> SessionInstruction:
        """Store the report of `fedjob server` and return the next instruction, as soon as there is one."""
        self.report = report
        self._reported_at = time.monotonic()
        if report.is_waiting and report.history:  # the session lacks clients, so spare ones take the slots of lost ones
            running_session = report.history[-1]
            await self._registrations.replace_lost(running_session.clients)
        declined = self._instruction if report.refused is not None else None
        self._changed.set()
        if report.session == self._session_to_stop and report.state is SessionState.CLIENTS_TRAINING:
            return SessionInstruction(stops=True)

        def new_instruction() -> SessionInstruction | None:
            instruction = self._instruction
            if instruction is None or instruction is declined:
                return None
            is_new = (instruction.session or 0) > report.session
            return instruction if is_new else None

        await wait_while(lambda: new_instruction() is None, self._changed, wait_seconds)
        return new_instruction() or SessionInstruction()
