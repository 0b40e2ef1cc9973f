"""Let the strategy of a Flower app direct a job on this machine.

The app's ``ServerApp`` asks for each round, with its clients. `Director` turns that into a *direction* for the
operator's loop, and answers once the loop has seen the round done.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any, TypeVar

from fedjob._engine.loop import execute
from fedjob._flower.process import AppError, Request, ServerProcess
from fedjob._local.folder import RunFolder
from fedjob_operator._adapters.local import LocalSettings
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.observed import Direction, Observed
from fedjob_operator._reconcile import OnChange
from fedjob_protocol._messages.client_api import EvaluationState, EvaluationView
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._runtime.concurrency import background
from fedjob_protocol.aggregator_api import RoundRecord

Found = TypeVar("Found")
CHANGED = "the ServerApp trains a round that the stored run has finished without it; restore the app and the folder"


class Director:
    """Translates between the requests of a `ServerApp` and the operator's loop.

    Args:
        app: The app, which has begun a stage.
        folder: The folder with the stage's job.
        needs_all: The strategy accepts no round in which a client failed.
    """

    def __init__(self, app: ServerProcess, folder: RunFolder, *, needs_all: bool) -> None:
        self._app = app
        self._folder = folder
        self._job = folder.load()
        self._seen = Observed()
        spec = self._job.spec
        parameters = STRATEGIES[spec.strategy.name].model_validate(dict(spec.strategy.parameters))
        # Flower's strategies go on with the replies that they get, so by default a round needs as few as possible.
        least_updates = getattr(parameters, "least_updates", 1)
        keeps_quorum_of_spec = needs_all or bool(spec.round_policy.min_reports)
        self._direction = Direction(min_reports=None if keeps_quorum_of_spec else least_updates)
        self._changed = asyncio.Event()
        self.wake: Callable[[], None] = lambda: None
        self.failures: list[str] = []
        """The error replies that the strategy got."""

    def direct(self, job: FederatedJob, seen: Observed) -> Direction:
        """Take what the loop has seen, and return what the app wants."""
        self._job = job
        self._seen = seen
        self._changed.set()
        return self._direction

    async def execute(self, settings: LocalSettings, on_change: OnChange) -> FederatedJob:
        """Run the job until it fails, or the app asks to finish the stage; that request is not answered.

        Raises:
            AppError: The app failed. The job can be resumed.
        """
        await self._app.readable()  # by then it has written the initial model
        engine = asyncio.create_task(execute(settings, on_change, director=self))
        serving = asyncio.create_task(self._serve())
        try:
            await asyncio.wait({engine, serving}, return_when=asyncio.FIRST_COMPLETED)
            has_failed = engine.done() and engine.result().status.phase is not Phase.COMPLETE
            if not has_failed:
                await serving
            return await asyncio.shield(engine)
        finally:
            engine.cancel()
            serving.cancel()
            await asyncio.gather(engine, serving, return_exceptions=True)

    async def _serve(self) -> None:
        while True:
            await self._app.readable()
            request = self._app.receive()
            answer = {}
            match request["kind"]:
                case "initialize":
                    await self._until(lambda: self._job.status.model)
                case "train":
                    answer = await self._train(request)
                case "evaluate":
                    answer = await self._evaluate(request)
                case "report":
                    self._change_direction(reported=request["round"], metrics=request["metrics"])
                case "finish":
                    self.failures = request["failures"]
                    self._change_direction(has_ended=True)
                    return
                case "stage" | "end":
                    raise AppError("the ServerApp went on after an exception in its strategy; correct that")
                case _:
                    pass
            self._app.answer(**answer)

    async def _train(self, request: Request) -> dict[str, Any]:
        number = request["round"]
        clients = request["clients"]
        status = self._job.status
        if number <= status.rounds.committed or status.phase is Phase.COMPLETE:
            raise AppError(CHANGED)
        self._change_direction(round=number, participants=tuple(clients), evaluators=())
        record = await self._until(lambda: self._committed_record(number))
        reasons = {failure.client: failure.message for failure in record.failed}
        missing = set(clients) - {contributor.client for contributor in record.contributors}
        errors = {index: reasons.get(index) or "no update before the deadline" for index in missing}
        return {"model": str(self._folder.checkpoint(self._job, number).resolve()), "errors": errors}

    async def _evaluate(self, request: Request) -> dict[str, Any]:
        number = request["round"]
        clients = request["clients"]
        self._change_direction(evaluators=tuple(clients))

        def all_have_answered_or_are_lost() -> bool:
            settled = {*self._finished_evaluations(number), *self._job.status.clients.lost_indices}
            return settled.issuperset(clients)

        with suppress(TimeoutError):
            async with asyncio.timeout(self._job.spec.evaluation.deadline_seconds):
                await self._until(all_have_answered_or_are_lost)
        views = self._finished_evaluations(number)
        failed = {index: view.message for index, view in views.items() if view.state is EvaluationState.FAILED}
        missing = [index for index in clients if index in failed or index not in views]
        return {"errors": {index: failed.get(index) or "the client did not answer" for index in missing}}

    def _committed_record(self, number: int) -> RoundRecord | None:
        """Return the record of a round, once an aggregator has it and waits for no standby to copy it."""
        for replica in self._seen.replicas.values():
            view = replica.round
            if view and view.round == number and view.replication is None and view.record:
                return view.record
        return None

    def _finished_evaluations(self, number: int) -> dict[int, EvaluationView]:
        return {index: view for index, view in self._seen.client_evaluations.items() if view.base.round == number}

    def _change_direction(self, **fields: Any) -> None:
        self._direction = replace(self._direction, **fields)
        self.wake()

    async def _until(self, find: Callable[[], Found | None]) -> Found:
        """Call ``find`` after each pass of the loop, and return its first true result.

        The app sends nothing while it waits for an answer. So if its pipe gets readable, it has died or misbehaves.
        """
        async with background(self._app.readable(), "ServerApp") as ended:
            ended.add_done_callback(lambda _: self._changed.set())
            while not (result := find()):
                if ended.done():
                    self._app.receive()  # raises if the app has died
                    raise AppError("the ServerApp sent messages before it had the replies to its last ones")
                self._changed.clear()
                await self._changed.wait()
        return result


def replay(app: ServerProcess) -> None:
    """Answer an app that goes through a finished stage, up to its request to finish it."""
    while (kind := app.receive()["kind"]) != "finish":
        if kind not in {"initial", "initialize", "report"}:
            raise AppError(CHANGED)
        app.answer()
