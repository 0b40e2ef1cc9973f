"""Let clients evaluate in batches of their group's size, which may be all that their devices can hold."""

from fedjob_operator._api.resolve import training_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_group
from fedjob_operator._core.state.observed import PodRole, PodView
from fedjob_protocol._statistics.evaluation import EvaluationSettings
from fedjob_protocol._steps.api import StepTask


def with_group_batches(job: FederatedJob, pod: PodView, task: StepTask) -> StepTask:
    """Return a statistic's task as a pod gets it. The evaluator is in no group, and keeps the job's batch size."""
    if pod.role is not PodRole.CLIENT or not isinstance(task.question, EvaluationSettings):
        return task
    batch_size = training_of(job.spec, client_group(job, pod.index)).batch_size
    return task.model_copy(update={"question": task.question.model_copy(update={"batch_size": batch_size})})
