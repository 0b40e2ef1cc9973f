"""Run a pod that does one task and ends: the one that prepares the code, or the one that writes the results.

Such a pod has no slot. Only the one with the ordinal in the status counts, and a repetition is harmless.
"""

from dataclasses import dataclass, replace
from datetime import datetime

from fedjob_operator._api.status_pods import MAX_RESULTS_ORDINAL
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.inventory import creation_reason, is_unreachable, unreachable_at
from fedjob_operator._core.state.observed import Cause, PodPhase, PodView


@dataclass(frozen=True, slots=True)
class TaskPod:
    """The current pod of a task."""

    context: Context
    creation: CreatePod

    @property
    def pod(self) -> PodView | None:
        """The pod, if it exists."""
        wanted = (self.creation.role, self.creation.ordinal)
        return next((pod for pod in self.context.seen.pods if (pod.role, pod.ordinal) == wanted), None)

    @property
    def ended(self) -> PodView | None:
        """The pod, if it will do nothing more."""
        pod = self.pod
        if pod and (pod.phase is PodPhase.EXITED or pod.is_kept or is_unreachable(pod, self.context.now)):
            return pod
        return None

    @property
    def obstacle(self) -> Cause | None:
        """Why the pod cannot be created, or does not start."""
        if pod := self.pod:
            return pod.waiting
        refusal = self.context.seen.failures.get(self.creation.key)
        return Cause(reason=creation_reason(refusal), message=refusal.message) if refusal else None

    def running(self, step: Step, retry_at: datetime | None) -> Step:
        """Return the step that also creates the pod once the pause before it is over, or that waits for it."""
        if pod := self.pod:
            return step.waking(unreachable_at(pod))
        if retry_at and self.context.now < retry_at:
            return step.waking(retry_at)
        return step.acting(self.creation)

    def hidden(self) -> Context:
        """Hide the pod from the parts of the decision that delete every pod without a slot."""
        current = self.pod
        pods = tuple(pod for pod in self.context.seen.pods if pod is not current)
        return replace(self.context, seen=replace(self.context.seen, pods=pods))


def next_ordinal(ordinal: int) -> int:
    """Return the ordinal of a task's next pod."""
    return (ordinal + 1) % (MAX_RESULTS_ORDINAL + 1)
