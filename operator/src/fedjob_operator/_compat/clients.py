"""Speak to members and pods of releases 0.1.0 and 0.2.0, which have a route for each kind of step.

A step is any request for work: the initial model, a training, the survey or an evaluation. The HTTP adapter translates
it here if the client has not listed the steps that it knows.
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


def released_task(step: StepTask, *, is_host: bool) -> Message:
    """Return the released request for a step."""
    single, hosted, masked = _REQUESTS[step.purpose]
    unmasked = hosted if is_host else single
    kind = masked if step.masked_attempt else unmasked
    fields: dict[str, Any] = dict(step) | dict(step.question or ()) | (step.about_model() if step.base else {})
    fields |= {"attempt": step.masked_attempt, "ready_url": step.sum_url}
    if step.destination and step.round == 0:
        kind = InitTask
    elif step.destination and kind is not single:  # it appends the index of each client
        urls = {
            name: getattr(step.destination, name).rpartition("/")[0] + "/" for name in ("upload_url", "failure_url")
        }
        fields["destination"] = step.destination.model_copy(update=urls)
    return kind(**{name: fields[name] for name in kind.model_fields})


def step_view(step: StepTask, answer: Message) -> StepView:
    """Return the view of a statistic from its released answer."""
    party = answer if isinstance(answer, PartyView) and answer.ready else None
    views = answer.clients if isinstance(answer, HostEvaluations | Summaries) else dict.fromkeys(step.clients, answer)
    answers = {client: converted for client, view in views.items() if (converted := _client_answer(view))}
    state = TaskState.REPORTED if party or len(answers) == len(step.clients) else TaskState.TRAINING
    return StepView(purpose=step.purpose, round=step.round, state=state, answers=answers, party=party)


def _client_answer(view: Message) -> ClientAnswer | None:
    match view:
        case EvaluationView(state=EvaluationState.DONE):
            return ClientAnswer(value=view)
        case SurveyView() if view.summary is not None:
            return ClientAnswer(value=view.summary)
        case EvaluationView(state=EvaluationState.FAILED) | SurveyView() | PartyView(reason=str()):
            return ClientAnswer(reason=view.reason, message=view.message and view.message[:MAX_MESSAGE])
        case _:
            return None
