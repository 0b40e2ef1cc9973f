"""Hold a party to its group's training, in a job whose groups train differently. Pure.

The parties of a sum sign one digest of their work, but here their tasks differ in steps, epochs or batch size. So each
signs `ClientConfig.group_training`, the values of all groups, together with the rest of its task. That is as good as
signing each other's tasks, since each party refuses a task with other values than those of its group.
"""

from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._privacy.group_training import amount_of, amount_text
from fedjob_protocol._statistics.evaluation import EvaluationSettings
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.config import ClientConfig


def check_own_training(job: ClientConfig, task: StepTask) -> None:
    """Raise `Refusal` unless a task has the values that the other parties are told of its clients."""
    if job.group_training is None:
        return
    for client in task.clients:
        own = next((amount for amount in job.group_training if client in amount.clients), None)
        if own is None:
            raise _refusal(f"they lack client {client}")
        if task.config is not None and amount_of(task.config) != amount_of(own):
            raise _refusal(f"client {client} has {amount_text(own)}, but its task has {amount_text(task.config)}")
        if isinstance(task.question, EvaluationSettings) and task.question.batch_size != own.batch_size:
            raise _refusal(f"client {client} has batches of {own.batch_size}, not of {task.question.batch_size}")


def common_part(job: ClientConfig, task: StepTask) -> StepTask:
    """Return a task as it is the same at all parties, with placeholders for the values of its group."""
    if job.group_training is None:
        return task
    if task.config is not None:
        config = task.config.model_copy(update={"local_steps": None, "epochs": 1, "batch_size": 1})
        return task.model_copy(update={"config": config})
    if isinstance(task.question, EvaluationSettings):
        return task.model_copy(update={"question": task.question.model_copy(update={"batch_size": 1})})
    return task


def _refusal(problem: str) -> Refusal:
    return Refusal(ErrorCode.FORBIDDEN, f"the task contradicts the groups' values that all parties sign: {problem}")
