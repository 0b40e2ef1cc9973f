"""Evaluate committed models."""

import asyncio
import logging
import time
from functools import partial
from typing import Final

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client.differential.evaluation import check_evaluation
from fedjob_client.differential.tables import check_preparation
from fedjob_client.local._held_out import held_out_examples
from fedjob_client.local.model_files import LoadedModel
from fedjob_client.local.training import evaluate
from fedjob_client.site import Note, Site
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.tasks.machine import TrainerFailed
from fedjob_client.tasks.metrics import MetricsRecorder
from fedjob_client.tasks.trainer_thread import Worker
from fedjob_client.tasks.transfer import Transfer, TransferError
from fedjob_protocol.client_api import NON_FINITE_METRICS, EvaluateTask, EvaluationState, EvaluationView
from fedjob_protocol.reasons import Reason
from fedjob_protocol.scores import pooled_metrics
from fedjob_protocol.sums import to_fixed

_log = logging.getLogger(__name__)

FETCH_SECONDS: Final = 60.0
"""Time limit for fetching a model to evaluate, with retries. Posting the task again tries again."""


class Evaluations:
    """Evaluates committed models, and keeps the last result. ``note`` observes each result."""

    def __init__(
        self,
        job: Loaded,
        worker: Worker,
        transfer: Transfer,
        recorder: MetricsRecorder,
        site: Site,
        note: Note = lambda *_: None,
    ) -> None:
        self._job, self._worker, self._transfer, self._recorder = job, worker, transfer, recorder
        self._site, self._note = site, note
        self._task: EvaluateTask | None = None
        self._is_fetching = False
        self._view: EvaluationView | None = None
        self._running: asyncio.Task[None] | None = None

    async def post(self, task: EvaluateTask, *, wait_seconds: float) -> EvaluationView:
        """Start an evaluation, or continue the current one; return its state after at most ``wait_seconds``."""
        running = self._running
        if running is None or self._is_new(task):
            if running is not None:
                running.cancel()
            self._task, self._is_fetching, self._view = task, True, None
            self._running = running = asyncio.create_task(self._evaluate(task))
        if wait_seconds > 0:
            await asyncio.wait({running}, timeout=wait_seconds)
        if self._running is running and self._view is not None:
            return self._view
        return EvaluationView(base=task.base, state=EvaluationState.RUNNING)

    async def close(self) -> None:
        """Cancel the evaluation. One that the trainer has begun continues in the worker's thread."""
        if self._running is not None:
            self._running.cancel()
            await asyncio.gather(self._running, return_exceptions=True)

    def _is_new(self, task: EvaluateTask) -> bool:
        current = self._task
        if current is None or (current.job_uid, current.base) != (task.job_uid, task.base):
            return True
        if self._view is not None:  # a failed transfer may succeed now, a failed evaluation would fail again
            return self._view.reason == Reason.TRANSFER_FAILED
        return self._is_fetching and current.model_url != task.model_url  # the aggregator was restarted

    async def _evaluate(self, task: EvaluateTask) -> None:
        self._view = view = await self._result(task)
        refused = view.message if view.reason == Reason.REFUSED_BY_SITE else None
        self._note("evaluate", task.base.round, refused, len(view.model_dump_json()))
        self._recorder.evaluations.labels(outcome=view.state.value).inc()
        if view.seconds is not None:
            self._recorder.evaluation_seconds.observe(view.seconds)

    async def _result(self, task: EvaluateTask) -> EvaluationView:
        try:
            model = await self._transfer.load_with_retries(task.origin, seconds=FETCH_SECONDS)
        except TransferError as error:
            return failed_evaluation(task, Reason.TRANSFER_FAILED, error.message)
        self._is_fetching = False
        work = partial(
            self._job.call,
            self._job.config.index,
            partial(evaluation_of, site=self._site, model=model, task=task),
            step=(task.base.round, 1),
            columns=task.columns,
            preparation=model.preparation,
        )
        result = await self._worker.call_trainer(work, f"evaluation of round {task.base.round}")
        return failed_evaluation(task, result.reason, result.message) if isinstance(result, TrainerFailed) else result


def evaluation_of(job: Loaded, *, site: Site, model: LoadedModel, task: EvaluateTask) -> EvaluationView:
    """Evaluate a model with a client's trainer, in the worker's thread."""
    check_evaluation(job.config)
    began = time.perf_counter()
    trainer = job.working_trainer(task.columns)
    check_preparation(job.config, trainer, model.preparation)
    metrics, left_out = evaluate(trainer, model, task)
    return EvaluationView(
        base=task.base,
        state=EvaluationState.DONE,
        metrics=site.shown(metrics),
        examples=held_out_examples(trainer),
        seconds=time.perf_counter() - began,
        reason=Reason.NON_FINITE_METRIC if left_out else None,
        message=NON_FINITE_METRICS + ", ".join(left_out) if left_out else None,
        sums=_sums(job, site),
    )


def _sums(job: Loaded, site: Site) -> dict[str, int] | None:
    """Return the sums of a built-in model, if the site allows statistics and every metric that they tell."""
    trainer, is_allowed = job.current_trainer, job.context.disclosure is not None
    found = getattr(trainer, "evaluation_sums", None) if is_allowed and job.config.trainer is None else None
    if not found:
        return None
    if isinstance(trainer, TableTrainer) and not trainer.site.holds_out:
        found = {**found, "trained": found["rows"]}
    try:
        sums = {name: to_fixed(value) for name, value in found.items()}
    except ValueError:  # the model has diverged, which its metrics show
        return None
    told = pooled_metrics(sums) | ({"auc": 0.0} if "yes" in sums else {})
    return sums if site.shown(told) == told else None


def failed_evaluation(task: EvaluateTask, reason: Reason, message: str) -> EvaluationView:
    """Log a failure, and return its view."""
    _log.warning("evaluation of round %d: %s: %s", task.base.round, reason, message)
    return EvaluationView(base=task.base, state=EvaluationState.FAILED, reason=reason, message=message)
