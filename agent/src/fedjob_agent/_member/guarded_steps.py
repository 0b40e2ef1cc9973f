"""Show a mandate's guard each step, model and roster before the member works on it, and each sum before it leaves."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from typing_extensions import override

from fedjob_agent._member.mandate_guard import MandateGuard
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._program.steps import Steps
from fedjob_client._tasks.work import Respondent, Work
from fedjob_client._training.model_files import LoadedModel
from fedjob_client.errors import RefusedError
from fedjob_protocol._messages.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.algorithms import Query
from fedjob_protocol.wire import MAX_MESSAGE


@dataclass(eq=False, kw_only=True)
class GuardedSteps(Steps):
    """The steps of a federation's job."""

    guard: MandateGuard
    pod_work: Callable[[StepTask], Work] | None
    """Returns the work for a step, at a site that runs the job's code in a pod."""

    @override
    async def mask(self, task: RosterTask) -> PartyView:
        return await self._released(await super().mask(task))

    @override
    async def reveal(self, task: RevealTask) -> PartyView:
        return await self._released(await super().reveal(task))

    async def _released(self, view: PartyView) -> PartyView:
        """Return a masked input or a seed, or else the refusal of the project's gate to let it leave."""
        if not view.is_masked:
            return view
        try:
            await asyncio.to_thread(self.guard.gate.release, view.sum.purpose)
        except RefusedError as error:
            return PartyView(sum=view.sum, reason=error.reason, message=str(error)[:MAX_MESSAGE])
        return view

    @override
    def _check_step(self, posted: StepTask) -> None:
        super()._check_step(posted)
        self.guard.check_task(posted)

    @override
    def _check_roster(self, task: RosterTask) -> None:
        self.guard.check_roster(task)

    @override
    def _work(self, posted: StepTask) -> Work:
        work = self.pod_work(posted) if self.pod_work else super()._work(posted)
        return GuardedWork(work, self.guard)


class GuardedWork(Work):
    """A step that first shows the guard its fetched model, and enters the job's rows into the site's history."""

    def __init__(self, work: Work, guard: MandateGuard) -> None:
        self._work = work
        self._guard = guard
        self.title = work.title
        self.step = work.step
        self.needs_state = work.needs_state
        self.progress = work.progress

    @override
    def compute(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> Any:
        self._admit(job, task, model)
        self._work.progress = self.progress
        answer = self._work.compute(job, task, model)
        self._guard.gate.check_cohort()  # a patient may have withdrawn from the project meanwhile
        return answer

    @override
    def respondent(self, job: Loaded, task: StepTask, model: LoadedModel) -> Respondent:
        """Do the same as `compute` for a round in which the algorithm asks several questions."""
        self._admit(job, task, model)
        respondent = self._work.respondent(job, task, model)

        def answer(query: Query) -> Sums:
            sums = respondent.answer(query)
            self._guard.gate.check_cohort()
            return sums

        return replace(respondent, answer=answer)

    def _admit(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> None:
        self._guard.gate.admit(task)
        self._guard.check_model(job.trainer, task, model)
        self._guard.pending_rows.commit()
