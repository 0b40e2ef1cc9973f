"""Speak to members and pods of releases 0.1.0 and 0.2.0, which have a route for each kind of step.

A step is any request for work: the initial model, a training, the survey or an evaluation. The HTTP adapter translates
it here if the client has not listed the steps that it knows.

Released means in the form of those releases. A host is a pod with several clients. A party is a pod in secure
aggregation, which masks its answers.
"""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_protocol._codes import routes
from fedjob_protocol._messages.client_api import (
    EvaluateTask,
    EvaluationState,
    EvaluationView,
    InitTask,
    SurveyTask,
    SurveyView,
    TaskState,
    TaskView,
    TrainTask,
)
from fedjob_protocol._messages.host_api import HostEvaluateTask, HostEvaluations, HostSurveyTask, HostTask, Summaries
from fedjob_protocol._messages.party_api import PartyView, SecureEvaluateTask, SecureSurveyTask, SecureTrainTask
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._steps.api import ClientAnswer, StepTask, StepView
from fedjob_protocol.wire import MAX_MESSAGE, Message

RELEASED_ROUTES: Final[Mapping[type[Message], tuple[str, type[Message]]]] = {
    InitTask: (routes.INIT_PATH, TaskView),
    TrainTask: (routes.TRAIN_PATH, TaskView),
    HostTask: (routes.HOST_TRAIN_PATH, TaskView),
    SecureTrainTask: (routes.SECURE_TRAIN_PATH, TaskView),
    EvaluateTask: (routes.EVALUATE_PATH, EvaluationView),
    HostEvaluateTask: (routes.HOST_EVALUATE_PATH, HostEvaluations),
    SecureEvaluateTask: (routes.SECURE_EVALUATE_PATH, PartyView),
    SurveyTask: (routes.SURVEY_PATH, SurveyView),
    HostSurveyTask: (routes.HOST_SURVEY_PATH, Summaries),
    SecureSurveyTask: (routes.SECURE_SURVEY_PATH, PartyView),
}
"""Path and answer by request."""
_REQUESTS: Final[Mapping[Purpose, tuple[type[Message], ...]]] = {
    Purpose.UPDATE: (TrainTask, HostTask, SecureTrainTask),
    Purpose.EVALUATION: (EvaluateTask, HostEvaluateTask, SecureEvaluateTask),
    Purpose.SURVEY: (SurveyTask, HostSurveyTask, SecureSurveyTask),
}
"""By purpose: the requests for a single client, a host and a party."""


def released_task(step: StepTask, *, is_host: bool) -> Message:
    """Return the released request for a step."""
    single, hosted, masked = _REQUESTS[step.purpose]
    unmasked = hosted if is_host else single
    kind = masked if step.masked_attempt else unmasked
    # Collect all that any released request has. The last line picks the fields of this one.
    fields: dict[str, Any] = dict(step) | dict(step.question or ())
    if step.base:
        fields |= step.about_model()
    fields |= {"attempt": step.masked_attempt, "ready_url": step.sum_url}
    if step.destination and step.round == 0:  # an upload in round 0 is the initial model
        kind = InitTask
    elif step.destination and kind is not single:  # a host or party appends the index of each client itself
        urls = {
            "upload_url": _without_index(step.destination.upload_url),
            "failure_url": _without_index(step.destination.failure_url),
        }
        fields["destination"] = step.destination.model_copy(update=urls)
    return kind(**{name: fields[name] for name in kind.model_fields})


def _without_index(url: str) -> str:
    folder, _, _index = url.rpartition("/")
    return f"{folder}/"


def step_view(step: StepTask, answer: Message) -> StepView:
    """Convert the released answer to a survey or an evaluation to the current form."""
    party = answer if isinstance(answer, PartyView) and answer.ready else None
    views = answer.clients if isinstance(answer, HostEvaluations | Summaries) else dict.fromkeys(step.clients, answer)
    answers = {client: converted for client, view in views.items() if (converted := _client_answer(view))}
    is_complete = party is not None or len(answers) == len(step.clients)
    state = TaskState.REPORTED if is_complete else TaskState.TRAINING
    return StepView(purpose=step.purpose, round=step.round, state=state, answers=answers, party=party)


def _client_answer(view: Message) -> ClientAnswer | None:
    """Return a client's result or failure; ``None`` if it has neither yet, or masks its result."""
    match view:
        case EvaluationView(state=EvaluationState.DONE):
            return ClientAnswer(value=view)
        case SurveyView() if view.summary is not None:
            return ClientAnswer(value=view.summary)
        case EvaluationView(state=EvaluationState.FAILED) | SurveyView() | PartyView(reason=str()):
            message = None if view.message is None else view.message[:MAX_MESSAGE]
            return ClientAnswer(reason=view.reason, message=message)
        case _:
            return None
