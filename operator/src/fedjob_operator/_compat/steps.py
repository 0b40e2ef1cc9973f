"""Keep the classes and functions working that earlier releases had for the survey and the evaluation.

Each had its own actions and observations; the current code asks for both with a `StepTask`, and keeps the answers in
``Observed.replies``. Only `fedjob_protocol._compat.old_names` imports this, when a user's code asks for an old name.

The survey asks each client for a summary of its data. A host is a pod with several clients, and a party is a pod in
secure aggregation. An incarnation identifies one run of a pod's program.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from fedjob_operator._compat.clients import step_view
from fedjob_operator._core.state.actions import AskClients, AskParty
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import Exchange, Observed, PodRole, PodView, Reply
from fedjob_operator._core.steps.collector import Collector
from fedjob_operator._core.steps.csv_columns import with_columns
from fedjob_operator._core.steps.evaluation import Result
from fedjob_operator._core.steps.hosts import MAX_ASKED, by_pod, is_host
from fedjob_operator._core.steps.secure_totals import Inputs
from fedjob_protocol._messages.client_api import EvaluateTask, SurveyTask, SurveyView
from fedjob_protocol._messages.host_api import HostEvaluateTask, HostSurveyTask
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics import evaluation as _evaluation
from fedjob_protocol._statistics.interface import Inquiry
from fedjob_protocol._statistics.known import STATISTICS
from fedjob_protocol._statistics.survey import SurveyStatistic
from fedjob_protocol._steps.api import StepTask, StepView
from fedjob_protocol.aggregator_api import ClientEvaluation, ModelReference
from fedjob_protocol.wire import Message

MAX_SURVEYED: Final = SurveyStatistic.max_clients


@dataclass(frozen=True, slots=True, kw_only=True)
class Evaluate(AskClients):
    """Ask the evaluator or a client to evaluate a committed model, at the released route."""

    KEY = "evaluate/{0.pod.incarnation}/{0.task.base.round}/{0.task.base.digest}/{0.task.model_url}"
    key = property(KEY.format)  # the action's identity: `KEY` with the action as {0}
    task: Any


@dataclass(frozen=True, slots=True, kw_only=True)
class AskSummary(AskClients):
    """Ask a client for the summary of its table, at the released route."""

    KEY = "survey/{0.pod.incarnation}"
    key = property(KEY.format)
    task: Any


def as_step(action: Evaluate | AskSummary, answer: Message) -> tuple[AskClients, StepView]:
    """Return a released action and its answer as those of a step."""
    task = _step_task(action.task, action.pod.index)
    return AskClients(pod=action.pod, task=task), step_view(task, answer)


def _step_task(task: SurveyTask | EvaluateTask | StepTask, client: int) -> StepTask:
    asked: dict[str, Any] = {"job_uid": task.job_uid, "clients": getattr(task, "clients", (client,))}
    if isinstance(task, SurveyTask):
        task = StepTask(purpose=Purpose.SURVEY, round=0, question=task.question, **asked)
    elif isinstance(task, EvaluateTask):
        question = _evaluation.EvaluationSettings(batch_size=task.batch_size, parameters=task.parameters)
        task = StepTask(
            purpose=Purpose.EVALUATION, round=task.base.round, origin=task.origin, question=question, **asked
        )
    return task


def evaluations(context: Context, clients: Iterable[int], task: EvaluateTask) -> tuple[Evaluate, ...]:
    """Return the calls that ask the ready ones among some clients to evaluate a model."""
    calls = []
    for pod, hosted in by_pod(context, clients):
        pod_task = HostEvaluateTask(**dict(task), clients=tuple(hosted[:MAX_ASKED])) if is_host(context, pod) else task
        calls.append(Evaluate(pod=pod, task=with_columns(context, pod, pod_task)))
    return tuple(calls)


def surveys(context: Context, clients: Iterable[int], task: SurveyTask) -> tuple[AskSummary, ...]:
    """Return the calls that ask the ready ones among some clients for the summaries of their tables."""
    calls = []
    for pod, hosted in by_pod(context, clients):
        pod_task = HostSurveyTask(**dict(task), clients=tuple(hosted[:MAX_SURVEYED])) if is_host(context, pod) else task
        calls.append(AskSummary(pod=pod, task=pod_task))
    return tuple(calls)


def combined(answers: Sequence[ClientEvaluation], pending: Sequence[int] = (), *, takes_mean: bool = True) -> Result:
    """Combine the clients' evaluations."""
    return Result(**vars(_evaluation.combined(answers, pending, takes_mean=takes_mean)))


def inputs(
    context: Context,
    purpose: Purpose,
    number: int,
    clients: Iterable[int],
    task: Callable[[PodView, tuple[int, ...], int], Any],
) -> Inputs | Step:
    """Return what the parties of some clients have answered, or the step that begins the sum."""
    statistic = STATISTICS[purpose]
    # A placeholder, of which only the round is read: the requests come from ``task``.
    model = ModelReference(round=number, digest="sha256:" + "0" * 64) if statistic.measures_model else None
    collector = Collector(context, statistic, Inquiry(question=statistic.question_type(), is_masked=True, model=model))
    if step := collector.intend():  # the sum has to be in the status before any party is asked
        return step
    progress = collector.inputs(collector.collect(list(clients)))
    name = progress.name
    calls: Any = tuple(
        AskParty(pod=call.pod, sum=name, task=task(call.pod, call.task.clients, name.attempt))
        for call in progress.calls
    )
    return replace(progress, calls=calls)


def observed_field(seen: Observed, name: str) -> dict[str, Any]:
    """Return ``summaries``, ``host_summaries`` or ``parties``, by incarnation."""
    values: dict[str, Any] = {}
    all_replies = (item for replies in seen.replies.values() for item in replies.items())
    for (_role, index), reply in all_replies:
        task = reply.task
        client_answer = reply.answer
        pod = reply.incarnation
        if name == "parties":
            if reply.party:
                values[pod] = reply.party
        elif task and client_answer and task.purpose is Purpose.SURVEY:
            view = SurveyView(
                question=task.question,
                summary=client_answer.value,
                reason=client_answer.reason,
                message=client_answer.message,
            )
            if name == "summaries":
                values[pod] = view
            else:  # a host has one for each client
                values.setdefault(pod, {})[index] = view
    return values


def with_replies(fields: dict[str, Any]) -> dict[str, Any]:
    """Move the released arguments of `Observed` into ``replies``. An evaluation counts as one with default settings."""
    replies = {exchange: dict(by_sender) for exchange, by_sender in fields.get("replies", {}).items()}
    indices = {pod.incarnation: pod.index for pod in fields.get("pods", ())}
    incarnations = {(pod.role, pod.index): pod.incarnation for pod in fields.get("pods", ())}

    def add(sender: tuple[PodRole, int], incarnation: str, asked: SurveyTask | EvaluateTask, view: Message) -> None:
        _role, client = sender
        task = _step_task(asked, client)
        reply = Reply(task=task, incarnation=incarnation, answer=step_view(task, view).answers.get(client))
        replies.setdefault(Exchange.of(task), {})[sender] = reply

    def index_of(incarnation: str) -> int:
        """Return the index of a pod. One that is not among ``pods`` gets the next free index."""
        next_free = max(indices.values(), default=-1) + 1
        return int(indices.setdefault(incarnation, next_free))

    views = {(PodRole.CLIENT, index): view for index, view in fields.pop("client_evaluations", {}).items()}
    views[PodRole.EVALUATOR, 0] = fields.pop("evaluation", None)
    for sender, view in views.items():
        if view is not None:
            # A view lacks the job and the URL of its request. No decision reads them, so placeholders do.
            asked = EvaluateTask(job_uid="-", base=view.base, model_url="http://unknown.invalid")
            add(sender, incarnations.get(sender, ""), asked, view)
    singles = {pod: {index_of(pod): view} for pod, view in fields.pop("summaries", {}).items()}
    for pod, by_client in {**singles, **fields.pop("host_summaries", {})}.items():
        for index, view in by_client.items():
            add((PodRole.CLIENT, index), pod, SurveyTask(job_uid="-", question=view.question), view)
    for pod, party in fields.pop("parties", {}).items():
        known = replies.setdefault(Exchange(purpose=party.sum.purpose, round=party.sum.round), {})
        known[PodRole.CLIENT, index_of(pod)] = Reply(incarnation=pod, attempt=party.sum.attempt, party=party)
    return fields | {"replies": replies}
