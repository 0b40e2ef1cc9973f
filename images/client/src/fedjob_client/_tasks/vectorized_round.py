"""Run a round with ``training.vectorize``: the clients of a process train in groups.

The runner calls `GroupWork.compute_group`. Each client has its turn, in which it leaves a lane instead of an update.
Training the lanes gives a *stack*, with a row for each client. Each then gets an ordinary update, so nothing later
depends on the groups.
"""

import logging
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any, Final, NoReturn, TypeAlias

from fedjob_client._baseline.training import train_alone
from fedjob_client._differential.clients import clipped, zero_update
from fedjob_client._differential.support import check_settings
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._tasks.completion import completion
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.rounded_upload import rounded_upload, rounding_secret
from fedjob_client._tasks.training_checks import check_job, has_groups
from fedjob_client._tasks.turns import Turns
from fedjob_client._tasks.work import RoundWork
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.quantization import narrow_tensors
from fedjob_client._training.stacked import CheckedStack
from fedjob_client._training.training import TrainingProgress, hardware, train, trainer_backend
from fedjob_client._training.wrappers import prepare
from fedjob_client._vectorize.group import Group, Lane
from fedjob_client.errors import Cancelled, GpuFailedError, NonFiniteError
from fedjob_client.trainer import Params, TrainConfig
from fedjob_protocol._steps.api import StepTask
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


class _Paused(BaseException):
    """Interrupts an algorithm's `contribute` at ``site.train``. It is pure, so it can run again with the result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Waiting:
    """A client between its turn and the training of its group."""

    client: int
    group: Group
    lane: Lane
    seconds: float
    """The time that it took to collect the lane."""
    backend: str
    contribute: Callable[..., EncodedUpdate] | None
    """Runs the algorithm's own code at the sites, if it has any, as Scaffold has. Only this keeps the trainer alive."""
    clip_norm: float | None
    """Set if the job has differential privacy."""
    complete: Callable[[EncodedUpdate], EncodedUpdate]


class GroupWork(RoundWork):
    """Computes the updates of several clients at once."""

    @cached_property
    def _groups(self) -> dict[object, Group]:
        """The groups by what their clients have in common: the proximal term, the use of a correction, the device."""
        return {}

    def compute_group(
        self, turns: Turns, task: StepTask, model: LoadedModel, clients: Sequence[int], terms: Callable[[], str | None]
    ) -> dict[int, Outcome]:
        """In the trainers' thread: return the outcomes of as many of the first clients as fill a group."""
        results: dict[int, EncodedUpdate | TrainerFailed] = {}
        members: dict[Group, list[_Waiting]] = {}
        lane_bytes = 0
        turn = partial(self._turn, task=task, model=model)
        call = partial(turns.clients.call, step=self.step, columns=task.columns, preparation=model.preparation)
        for client in clients:
            if self.progress.is_cancelled:
                return {}
            result = turns.take(client, self.title, partial(call, client, turn))
            if isinstance(result, _Waiting):
                members.setdefault(result.group, []).append(result)
                lane_bytes += result.lane.nbytes
                if len(members[result.group]) >= result.group.width or lane_bytes >= MAX_LANE_BYTES:
                    break
            else:
                results[client] = result
                if not members:  # no lane waits, so this result can be sent at once
                    break
        for waiting in members.values():
            results.update(self._trained(turns, waiting, model.params, task.round))
        digest = terms()
        return {client: each if isinstance(each, TrainerFailed) else (each, digest) for client, each in results.items()}

    def _turn(self, job: Loaded, task: StepTask, model: LoadedModel) -> _Waiting | EncodedUpdate:
        """Take a client's lane, or return its update if the algorithm does not train in this round."""
        config = job.config
        check_job(config)
        self._check_training(job, task)
        noise = check_settings(config)
        client_task = task.training_of(config.index)
        settings = client_task.config
        prepare(job.trainer, model.preparation)
        backend = trainer_backend(job.trainer)
        quantized_names = narrow_tensors(job.trainer, model.params, settings, config.traits)
        # A built-in model has no meaning to compare: neither names of classes nor frozen weights.
        with_report = completion(job, model, task.round, quantized_names, None, task.must_read)
        secret = rounding_secret(job, task)

        def complete(update: EncodedUpdate) -> EncodedUpdate:
            return rounded_upload(with_report(update), task, model, config.index, secret)

        self._recorder.trainings.labels(backend=backend).inc()
        self._observe(job)

        train_config = TrainConfig(**vars(settings), round=task.round, check_cancelled=self._check_cancelled)
        contribute = None
        if config.traits.has_site_code:
            arguments = job.trainer, model, task.round, client_task, TrainingProgress(), config, job.context
            contribute = partial(train, *arguments, site_cache=job.site_cache)
            asked = _until_training(contribute, train_config)
            if isinstance(asked, EncodedUpdate):
                return self._release(complete(asked))
            train_config = asked

        key = (train_config.proximal_mu, train_config.correction is None, backend)
        if key not in self._groups:
            self._groups[key] = Group(job.inner, model.params, train_config)
        began = time.perf_counter()
        lane = self._groups[key].lane(job.inner, train_config)
        seconds = time.perf_counter() - began
        if config.baseline:
            train_alone(job, model, task.round, client_task, self._check_cancelled)
        return _Waiting(
            client=config.index,
            group=self._groups[key],
            lane=lane,
            seconds=seconds,
            backend=backend,
            contribute=contribute,
            clip_norm=noise.clip_norm if noise else None,
            complete=complete,
        )

    def _trained(
        self, turns: Turns, members: Sequence[_Waiting], base: Params, number: int
    ) -> Iterator[tuple[int, EncodedUpdate | TrainerFailed]]:
        """Yield the results of some lanes. If their training fails, each trains alone, to show whose fault it is."""
        first = members[0]

        def run() -> CheckedStack | None:
            began = time.perf_counter()
            try:
                stack = first.group.train([waiting.lane for waiting in members])
            except (Cancelled, GpuFailedError):
                raise
            except Exception:
                if len(members) == 1:
                    raise
                _log.debug("a group failed, so its clients train one by one", exc_info=True)
                return None
            seconds = time.perf_counter() - began + sum(waiting.seconds for waiting in members)
            return CheckedStack(stack, base, number, seconds=seconds / len(members), machine=hardware(first.backend))

        group_title = f"{self.title}, in a group of {len(members)}" if len(members) > 1 else self.title
        stack = turns.take(first.client, group_title, run)
        for position, waiting in enumerate(members):
            if stack is None:
                yield from self._trained(turns, [waiting], base, number)
            elif isinstance(stack, TrainerFailed):
                yield waiting.client, stack
            else:
                finish = partial(self._finish, waiting, stack, position)
                yield waiting.client, turns.worker.guarded(finish, f"client {waiting.client}: {self.title}")

    def _finish(self, waiting: _Waiting, stack: CheckedStack, lane: int) -> EncodedUpdate:
        """Return a client's update, given its position in the stack."""
        try:
            report = stack.report(lane)
            if waiting.contribute is None:
                update = stack.encoded(lane, report)
            else:
                update = waiting.contribute(train_once=lambda *_: (stack.training(lane, report), report))
        except NonFiniteError as error:
            if waiting.clip_norm is None:
                raise
            update = zero_update(error, stack.round, stack.base, stack.examples(lane), stack.blank_report())
        if waiting.clip_norm is not None:
            update = clipped(update, waiting.clip_norm)
        update = waiting.complete(update)
        self._recorder.training_seconds.observe(update.report.train_seconds or 0.0)
        return self._release(update)

    def _check_cancelled(self) -> None:
        self.progress.check_cancelled()  # the runner replaces `progress` while a group lasts


def _until_training(contribute: Callable[..., EncodedUpdate], config: TrainConfig) -> TrainConfig | EncodedUpdate:
    """Run an algorithm up to its call of ``site.train``, and return the settings of that call; else its answer."""

    def pause(correction: Params | None, proximal_mu: float) -> NoReturn:
        raise _Paused({"correction": correction, "proximal_mu": proximal_mu or config.proximal_mu})

    try:
        return contribute(train_once=pause)
    except _Paused as paused:
        (asked,) = paused.args
        return config.model_copy(update=asked)
