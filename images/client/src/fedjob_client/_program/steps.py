"""Check each step that the operator posts to a client process, and start a runner for it.

A round's result goes to the aggregator, and a statistic's goes back to the operator. A step's work computes each
client's answer. Its delivery sends the answers singly, as a partial sum, or masked. Posting a step again joins the
runner that has it.

In a secure sum, this process is a party. It masks its input once it has the roster. Later it reveals the seed of its
self mask, so that the sum can be read.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.outgoing import training_in
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._secure.group_training import check_own_training
from fedjob_client._secure.handshake import Handshake
from fedjob_client._secure.masked_reply import MaskedReply
from fedjob_client._secure.masked_upload import MaskedUpload
from fedjob_client._secure.party import Session
from fedjob_client._secure.query_masks import QueryMasks
from fedjob_client._tasks import machine
from fedjob_client._tasks.delivery.interface import Delivery, now
from fedjob_client._tasks.delivery.replies import Replies
from fedjob_client._tasks.delivery.uploads import PartialSums, SingleUploads, SumPace
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.runner import Runner
from fedjob_client._tasks.step_model import form_for
from fedjob_client._tasks.transfer.aggregator import Transfer
from fedjob_client._tasks.transfer.connection import SILENCE_SECONDS
from fedjob_client._tasks.turns import Turns
from fedjob_client._tasks.vectorized_round import GroupWork, trains_together
from fedjob_client._tasks.work import RoundWork, StatisticWork, Work
from fedjob_client._training.training import TrainingProgress
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.client_api import Destination, TaskState
from fedjob_protocol._messages.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol._runtime.process import program_fields
from fedjob_protocol._statistics.known import STATISTICS
from fedjob_protocol._steps.api import EACH_CLIENT, StepTask, StepView
from fedjob_protocol.config import ClientConfig, Role


@dataclass(eq=False)
class Steps:
    """Runs one round and one statistic at a time: the update of a round must outlast the questions in between."""

    config: ClientConfig
    turns: Turns
    """Runs the code of this process's clients, one at a time."""
    transfer: Transfer
    recorder: MetricsRecorder
    site: SitePolicy = field(default_factory=SitePolicy)
    handshake: Handshake | None = None
    """This party's exchange of masks, if the job has secure sums."""
    observe: Callable[[Loaded], None] = lambda _: None
    """Called with each client's job after its training, in the trainers' thread."""
    is_member: bool = False
    """True at a site, which tells neither steps nor the loss within an epoch."""
    round: Runner | None = field(default=None, init=False)
    statistic: Runner | None = field(default=None, init=False)
    _pace: SumPace = field(default_factory=SumPace, init=False)

    def post(self, posted: StepTask) -> Runner:
        """Start a step, or accept a new request for the current one.

        Raises:
            Refusal: It is not for these clients, not allowed, or outdated.
        """
        self._check_step(posted)
        if _is_statistic(posted):
            if self.round is not None and posted.base and posted.base.round >= self.round.task.round:
                self.round.delivery.drop_delivered()  # the round is committed, so free its updates for the new model
            self.statistic = self._run(self.statistic, posted)
            return self.statistic
        self._check_round(posted)
        if posted.masked_attempt:
            posted = self._with_own_seeds(posted)
        if self.round is not None:
            posted = posted.with_clients_of(self.round.posted)
        self.round = self._run(self.round, posted)
        if self.statistic is not None and self.statistic.task.round < posted.round:
            self.drop_late_statistic()
        program_fields["round"] = posted.round  # for the lines of the log
        return self.round

    def drop_late_statistic(self) -> None:
        """Cancel a statistic that still fetches its model although the job has moved on, to free link and memory."""
        if self.statistic is not None and self.statistic.task.state is TaskState.FETCHING:
            self.statistic.cancel()
            self.statistic = None

    async def answer(self, posted: StepTask, seconds: float) -> StepView:
        """`post` a step, and return its state once it has ended, or after some seconds."""
        runner = self.post(posted)
        await runner.wait(seconds)
        return self._view(runner)

    def view(self, round_number: int) -> StepView:
        """Return the state of a round; raise `Refusal` if it is not the current one."""
        if self.round is None or self.round.task.round != round_number:
            raise Refusal(ErrorCode.NOT_FOUND, f"client {self.config.index} has no task for round {round_number}")
        return self._view(self.round)

    def check(self, job_uid: str, clients: Iterable[int] = ()) -> None:
        """Refuse a request for another job, or for clients of another process."""
        current_uid = self.config.job_uid
        indices = self.turns.clients.indices
        if job_uid != current_uid:
            raise Refusal(ErrorCode.WRONG_JOB, f"this client belongs to job {current_uid}, not to {job_uid}")
        if foreign := [index for index in clients if index not in indices]:
            raise Refusal(
                ErrorCode.BAD_REQUEST, f"this process has clients {indices[0]} to {indices[-1]}, not {foreign[0]}"
            )

    async def mask(self, task: RosterTask) -> PartyView:
        """Mask the input to a secure sum for its roster. Raises `Refusal`."""
        self.check(task.job_uid)
        self._check_roster(task)
        return await self._party().accept(task, self._upload_masked)

    async def reveal(self, task: RevealTask) -> PartyView:
        """Return the seed of the self mask. Raises `Refusal`."""
        self.check(task.job_uid)
        return await self._party().reveal(task)

    async def close(self) -> None:
        """Cancel everything. A training stops at its next check."""
        runners = [runner for runner in (self.round, self.statistic) if runner]
        await cancel_all([task for runner in runners for task in runner.cancel()])

    def _check_step(self, posted: StepTask) -> None:
        guests = (posted.guests or {}) if self.config.takes_guests else {}
        self.check(posted.job_uid, (index for index in posted.clients if index not in guests))
        self._check_masks(posted)
        if self.handshake is not None:
            check_own_training(self.handshake.job.config, posted)

    def _check_roster(self, task: RosterTask) -> None:
        """Raise `Refusal` for parties that the site has not approved. Only a federation's member has such a list."""

    def _party(self) -> Handshake:
        if self.handshake is None:
            raise Refusal(ErrorCode.WRONG_JOB, "this client has no job with secure aggregation")
        return self.handshake

    def _check_masks(self, posted: StepTask) -> None:
        """Refuse a step that is plain although the job masks its kind, or the other way round."""
        if self.handshake is None and posted.masked_attempt is None:
            return
        privacy = self._party().job.config.privacy
        statistic = STATISTICS.get(posted.purpose)
        needs_masks = statistic.is_masked(privacy) if statistic else posted.round > 0  # the initial model is plain
        if needs_masks and not posted.masked_attempt:
            raise Refusal(ErrorCode.FORBIDDEN, "this job has secure aggregation, so its clients take no plain tasks")
        if posted.masked_attempt and not needs_masks:
            raise Refusal(ErrorCode.FORBIDDEN, f"the privacy of this job allows no exact totals for {posted.purpose}")

    def _check_round(self, posted: StepTask) -> None:
        if self.config.role is not Role.TRAINER:
            raise Refusal(ErrorCode.FORBIDDEN, f"{self.config.name} does not train: its role is {self.config.role}")
        has_queries = posted.queries is not None  # further questions to the sites within the round
        expects_queries = posted.round > 0 and bool(self.config.traits.has_queries)
        if has_queries != expects_queries:
            problem = "the task and the job's algorithm disagree on whether this round has queries"
            raise Refusal(ErrorCode.BAD_REQUEST, f"{problem}; use the same version for operator and clients")
        if posted.round == 0:
            if self.round is not None and self.round.posted.masked_attempt:  # a trainer might return trained weights
                problem = "this party has trained for secure aggregation, and sends no plain model"
                raise Refusal(ErrorCode.FORBIDDEN, problem)
        elif (base := posted.base) and posted.round <= base.round:
            raise Refusal(
                ErrorCode.WRONG_BASE, f"round {posted.round} cannot start from the model of round {base.round}"
            )

    def _with_own_seeds(self, posted: StepTask) -> StepTask:
        """Replace the server's seeds by the party's own.

        A server that could choose them could ask for the same training twice, with another seed for one client. The two
        sums would then show the difference of that client's two updates.
        """
        assert posted.config is not None
        job = self._party().job
        number = posted.round
        job_seed = posted.config.job_seed  # all parties sign it
        expected = {index: training_seed(seed=job_seed, round_number=number, index=index) for index in posted.seeds}
        if posted.sum_rule is None or posted.seeds != expected:
            raise Refusal(
                ErrorCode.BAD_REQUEST, "a masked sum needs a sumRule, and the seeds that follow from the job's"
            )
        seeds = {client: job.seed(job_seed, number, client) for client in posted.clients}
        return posted.model_copy(update={"seeds": seeds, "config": posted.config.model_copy(update={"seed": 0})})

    def _run(self, runner: Runner | None, posted: StepTask) -> Runner:
        """Pass a step to the current runner if that does the same work; otherwise replace the runner."""
        task = _task_of(posted)
        current = runner.task if runner else None
        accepted = machine.accept(current, task)  # refuses an outdated one
        if runner is None or runner.task.work != task.work:
            if runner is not None:
                runner.cancel()
                runner.delivery.drop_delivered()
            work = self._work(posted)
            masking = partial(QueryMasks, self.handshake, self._check_roster) if self.handshake else None
            form_of = partial(form_for, self.config, self.turns)
            delivery = self._delivery(posted)
            runner = Runner(task, work, delivery, self.turns, self.transfer, make_masking=masking, form_of=form_of)
        runner.redirect(accepted)
        return runner

    def _work(self, posted: StepTask) -> Work:
        if _is_statistic(posted):
            return StatisticWork(posted, self.site, self.recorder)
        if trains_together(self.config, posted):
            return GroupWork(posted, self.site, self.recorder, self.observe)
        return RoundWork(posted, self.site, self.recorder, self.observe)

    def _delivery(self, posted: StepTask) -> Delivery:
        if _is_statistic(posted):
            if posted.masked_attempt:
                return MaskedReply(posted, self.recorder, self._party())
            return Replies(posted, self.recorder)
        audit_line = training_in(self.config, posted.round)
        if posted.masked_attempt:
            return MaskedUpload(posted, self.transfer, self.recorder, audit_line, self._party())
        has_several_clients = len(self.turns.clients.indices) > 1
        if posted.round > 0 and has_several_clients:
            return PartialSums(posted, self.transfer, self.recorder, audit_line, self._pace)
        return SingleUploads(posted, self.transfer, self.recorder, audit_line)

    def _upload_masked(self, session: Session, target: Destination) -> None:
        """Let the round's runner upload its masked update, once the roster of its sum (``session``) is accepted."""
        runner = self.round
        name = session.name
        if runner is None or runner.posted.sum_name != name or not isinstance(runner.delivery, MaskedUpload):
            raise Refusal(
                ErrorCode.NOT_FOUND, f"this party has no update for attempt {name.attempt} of round {name.round}"
            )
        is_repeated = runner.delivery.has_roster(session, target.term)
        if not is_repeated:
            # EACH_CLIENT is a placeholder, which becomes the index of a client that fails.
            target = target.model_copy(update={"failure_url": target.failure_url + EACH_CLIENT})
            posted = runner.posted.model_copy(update={"destination": target})
            runner.resume(machine.resume(runner.task, _task_of(posted)))
            runner.delivery.take_roster(session, posted)

    def _view(self, runner: Runner) -> StepView:
        """Return a step's state with the metrics that the site allows; in a job with privacy, without any."""
        privacy = self.config.privacy
        if privacy is None:
            progress = runner.work.progress
            view = runner.view(self.site.shown(progress.metrics))
            return view if self.is_member else view.model_copy(update=self._step_figures(progress))
        view = runner.view({})
        if privacy.differential:  # the epoch in which a training ends may depend on the data
            return view.model_copy(update={"epoch": 0})
        return view

    def _step_figures(self, progress: TrainingProgress) -> dict[str, float | None]:
        if not progress.round:  # no training has begun
            return {}
        losses = {} if progress.loss is None else self.site.shown({"loss": progress.loss})
        return {"client": progress.client, "step": progress.step or None, "steps": progress.planned_steps, **losses}


def _is_statistic(posted: StepTask) -> bool:
    return posted.destination is None  # it uploads nothing to the aggregator


def _task_of(posted: StepTask) -> machine.Task:
    # For a statistic, this limits only the retries of steps other than its download.
    seconds = posted.destination.deadline_seconds if posted.destination else SILENCE_SECONDS
    return machine.Task(round=posted.round, posted=posted, deadline=now() + seconds, clients=frozenset(posted.clients))
