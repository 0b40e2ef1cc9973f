"""Run a round with ``training.vectorize``: the clients of a process train in groups.

The runner calls `compute_group`. Each client has its turn, in which it leaves a lane instead of an update. Training the
lanes gives a *stack*, with a row for each client. Each then gets an ordinary update, so nothing later depends on the
groups.
"""

import logging
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, NoReturn, TypeAlias

from typing_extensions import override

from fedjob_client._baseline.training import train_alone
from fedjob_client._differential.clients import clipped, zero_update
from fedjob_client._differential.support import check_settings
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.admission import check_epochs, check_steps
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._tasks.completion import completion
from fedjob_client._tasks.guests import check_guest
from fedjob_client._tasks.lanes import Lane, group_of, has_groups, lane_of, train_lanes
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.training_checks import check_job
from fedjob_client._tasks.turns import Turns
from fedjob_client._tasks.work import Work, state_step
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.quantization import narrow_tensors
from fedjob_client._training.stacked import CheckedStack
from fedjob_client._training.training import TrainingProgress, hardware, train, trainer_backend
from fedjob_client._training.wrappers import prepare
from fedjob_client._vectorize.interface import Group, StackedUpdates
from fedjob_client.errors import Cancelled, GpuFailedError, NonFiniteError
from fedjob_client.trainer import Params, TrainConfig
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.config import ClientConfig

MAX_LANE_BYTES: Final = 256 << 20
"""A group trains as soon as its lanes hold this much."""

Outcome: TypeAlias = tuple[Any, str | None] | TrainerFailed
"""A client's answer with the result of `Delivery.terms`, or its failure."""

_log = logging.getLogger(__name__)


def trains_together(config: ClientConfig, task: StepTask) -> bool:
    """Return whether a task is a training round in groups."""
    is_training_round = task.round > 0 and task.destination is not None
    return is_training_round and has_groups(config, task.config)


@dataclass(frozen=True, slots=True, kw_only=True)
class Waiting:
    """A client between its turn and the training of its group."""

    client: int
    group: Group
    lane: Lane
    check: Callable[[StackedUpdates, float], CheckedStack]
    """Checks the group's result, given each client's share of the seconds."""
    finish: Callable[[CheckedStack, int], EncodedUpdate]
    """Returns this client's update, given its position in the stack."""


class _Paused(BaseException):
    """Interrupts an algorithm's `contribute` at ``site.train``. It is pure, so it can run again with the result."""


class GroupWork(Work):
    """Gives a client its turn. The result is `Waiting`, or an update if there is nothing to train."""

    def __init__(
        self, task: StepTask, site: SitePolicy, recorder: MetricsRecorder, observe: Callable[[Loaded], None]
    ) -> None:
        super().__init__(site, recorder)
        self.title = f"round {task.round}: training"
        self.step = state_step(task)
        self.needs_state = True
        self._observe = observe
        self._groups: dict[object, Group] = {}

    @override
    def compute(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> Waiting | EncodedUpdate:
        assert task.config is not None
        assert model is not None
        config = job.config
        check_job(config)
        check_guest(job, task)
        check_epochs(self._site, task.config.epochs, config)
        if job.context.is_member:
            check_steps(self._site, task.config.local_steps, config)
        client_task = task.training_of(config.index)
        settings = client_task.config
        if config.privacy and config.privacy.differential:
            check_settings(config, config.privacy.differential.unit)
        prepare(job.trainer, model.preparation)
        quantized_names = narrow_tensors(job.trainer, model.params, settings, config.traits)
        client = _Client(job, model, task.round, client_task, self._release)
        train_config = TrainConfig(**vars(settings), round=task.round, check_cancelled=self._check_cancelled)
        # The meaning is a signature of the trainer's classes and frozen weights, in which all clients have to agree.
        _, meaning = job.meaning.observed(job.trainer, lambda: client.begin(job, train_config, self._group_for))
        client.complete = completion(job, model, task.round, settings, quantized_names, meaning, task.must_read)
        trains_in_round = client.answer is None
        if config.baseline and trains_in_round:
            train_alone(job, model, task.round, client_task, self._check_cancelled)
        self._recorder.trainings.labels(backend=client.backend).inc()
        self._observe(job)
        return client.result()

    def _group_for(self, job: Loaded, params: Params, config: TrainConfig) -> Group:
        """Return the group of the clients with the same proximal term, use of a correction, and device."""
        key = (config.proximal_mu, config.correction is None, trainer_backend(job.trainer))
        if key not in self._groups:
            self._groups[key] = group_of(job.trainer, params, config)
        return self._groups[key]

    def _check_cancelled(self) -> None:
        self.progress.check_cancelled()

    def _release(self, update: EncodedUpdate) -> EncodedUpdate:
        """Remove the metrics that the site's policy hides from a finished update, and record the others."""
        update = replace(update, report=self._site.shown_report(update.report))
        self.progress.metrics = update.report.metrics or self.progress.metrics
        self._recorder.model.values = update.report.metrics
        self._recorder.training_seconds.observe(update.report.train_seconds or 0.0)
        return update


class _Client:
    """One client's answer to a round, from its turn to its update.

    It keeps the client's trainer alive only if the algorithm has its own code at the sites, as Scaffold has.
    """

    complete: Callable[[EncodedUpdate], EncodedUpdate]
    """Quantizes the update and fills in its report. It is set after `begin`."""

    def __init__(
        self,
        job: Loaded,
        base: LoadedModel,
        number: int,
        task: TrainTask,
        release: Callable[[EncodedUpdate], EncodedUpdate],
    ) -> None:
        self._base = base
        self._number = number
        self._release = release
        self._index = job.config.index
        self._noise = job.config.privacy.differential if job.config.privacy else None
        self.backend = trainer_backend(job.trainer)
        self._contribute = None
        if job.config.traits.has_site_code:
            arguments = job.trainer, base, number, task, TrainingProgress(), job.config, job.context
            self._contribute = partial(train, *arguments, site_cache=job.site_cache)
        self.answer: EncodedUpdate | None = None
        """Set if the algorithm does not train in this round."""
        self._lane: Lane | None = None
        self._is_corrected = False

    def begin(
        self, job: Loaded, config: TrainConfig, group_for: Callable[[Loaded, Params, TrainConfig], Group]
    ) -> None:
        """Run the algorithm up to its call of ``site.train``, and take the lane with the settings of that call."""
        if self._contribute is not None:
            asked: dict[str, Any] = {}

            def pause(correction: Params | None, proximal_mu: float) -> NoReturn:
                asked.update(correction=correction, proximal_mu=proximal_mu or config.proximal_mu)
                raise _Paused

            try:
                self.answer = self._contribute(train_once=pause)
            except _Paused:
                config = config.model_copy(update=asked)
                self._is_corrected = asked["correction"] is not None
            else:
                return
        self._group = group_for(job, self._base.params, config)
        self._lane = lane_of(self._group, job.trainer, config)

    def result(self) -> Waiting | EncodedUpdate:
        """Return the outcome of its turn."""
        if self.answer is not None:
            return self._release(self.complete(self.answer))
        if self._lane is not None:
            return Waiting(
                client=self._index, group=self._group, lane=self._lane, check=self._check, finish=self._finish
            )
        # The client has no examples. It gets a stack of its own, in which only the shapes matter.
        placeholders = {name: array[None] for name, array in self._base.params.items()}
        empty = StackedUpdates(deltas=placeholders, examples=[0], epochs=[()])
        return self._finish(self._check(empty, seconds=0.0), lane=0)

    def _check(self, stack: StackedUpdates, seconds: float) -> CheckedStack:
        return CheckedStack(stack, self._base.params, self._number, seconds=seconds, machine=hardware(self.backend))

    def _finish(self, stack: CheckedStack, lane: int) -> EncodedUpdate:
        try:
            update = self._update(stack, lane)
        except NonFiniteError as error:
            if self._noise is None:
                raise
            # A failure would tell the server something about the data.
            _log.warning("round %d: the update counts as zero: %s", self._number, error)
            update = zero_update(self._base.params, stack.examples(lane), stack.blank_report())
        if self._noise:
            update = clipped(update, self._noise.clip_norm)
        return self._release(self.complete(update))

    def _update(self, stack: CheckedStack, lane: int) -> EncodedUpdate:
        report: TrainingReport = stack.report(lane)
        if self._contribute is None:
            return stack.encoded(lane, report)
        training = stack.training(lane, report, is_corrected=self._is_corrected)
        return self._contribute(train_once=lambda *_: (training, report))


def compute_group(
    turns: Turns,
    work: Work,
    task: StepTask,
    model: LoadedModel | None,
    clients: Sequence[int],
    terms: Callable[[], str | None] = lambda: None,
) -> dict[int, Outcome]:
    """In the trainers' thread: return the outcomes of as many of the first clients as fill a group."""
    outcomes: dict[int, Outcome] = {}
    groups: dict[int, list[tuple[Waiting, str | None]]] = {}
    lane_bytes = 0
    preparation = model.preparation if model else None
    call = partial(turns.clients.call, step=work.step, columns=task.columns, preparation=preparation)

    def answer_with_terms(job: Loaded) -> tuple[Any, str | None]:
        return work.compute(job, task, model), terms()

    for client in clients:
        if work.progress.is_cancelled:
            return {}
        outcome = turns.take(client, work.title, partial(call, client, answer_with_terms))
        entry = _waiting_entry(outcome)
        if entry is None:
            outcomes[client] = outcome
            if not groups:  # no lane waits, so this outcome can be sent at once
                break
            continue
        waiting, _terms = entry
        members = groups.setdefault(id(waiting.group), [])
        members.append(entry)
        lane_bytes += getattr(waiting.lane.content, "nbytes", 0)
        is_group_full = len(members) >= waiting.group.width
        if is_group_full or lane_bytes >= MAX_LANE_BYTES:
            break
    for members in groups.values():
        outcomes.update(_trained(turns, work.title, members))
    return outcomes


def _waiting_entry(outcome: Outcome) -> tuple[Waiting, str | None] | None:
    """Return a client that has left a lane, with its terms; ``None`` if it has failed or has its update already."""
    if isinstance(outcome, TrainerFailed):
        return None
    answer, terms = outcome
    return (answer, terms) if isinstance(answer, Waiting) else None


def _trained(turns: Turns, title: str, members: Sequence[tuple[Waiting, str | None]]) -> Iterator[tuple[int, Outcome]]:
    """Yield the outcomes of some lanes. If their training fails, each trains alone, to show whose fault it is."""
    first, _terms = members[0]
    lanes = [waiting.lane for waiting, _ in members]

    def run() -> CheckedStack | None:
        began = time.perf_counter()
        try:
            stack = train_lanes(first.group, lanes)
        except (Cancelled, GpuFailedError):
            raise
        except Exception:
            if len(lanes) == 1:
                raise
            _log.debug("a group failed, so its clients train one by one", exc_info=True)
            return None
        seconds = time.perf_counter() - began + sum(lane.seconds for lane in lanes)
        return first.check(stack, seconds / len(lanes))

    group_title = f"{title}, in a group of {len(lanes)}" if len(lanes) > 1 else title
    stack = turns.take(first.client, group_title, run)
    for position, (waiting, terms) in enumerate(members):
        if stack is None:
            yield from _trained(turns, title, [(waiting, terms)])
        elif isinstance(stack, TrainerFailed):
            yield waiting.client, stack
        else:
            update = turns.worker.guarded(partial(waiting.finish, stack, position), f"client {waiting.client}: {title}")
            if isinstance(update, TrainerFailed):
                yield waiting.client, update
            else:
                yield waiting.client, (update, terms)
