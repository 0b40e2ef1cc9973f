"""Find what a cluster with the chart's defaults refuses in the pod templates of a job. Pure."""

from collections.abc import Iterator

from fedjob_operator.api.problems import Problem
from fedjob_operator.api.settings import JobSettings
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.build.pod_security import violations
from fedjob_operator.build.pods import build_pod
from fedjob_operator.core.acceptance import as_accepted
from fedjob_operator.core.actions import CreatePod
from fedjob_operator.core.clients import groups_of, needs_evaluator
from fedjob_operator.core.context import Platform
from fedjob_operator.core.observed import PodRole


def cluster_demands(job: FederatedJob) -> Iterator[Problem]:
    """Yield all that each template has to change."""
    metadata = job.metadata.model_copy(update={"uid": job.metadata.uid or "unsubmitted"})
    job = as_accepted(job.model_copy(update={"metadata": metadata}), Platform())
    for field, role, index in _templates(job):
        try:
            pod = build_pod(job, CreatePod(role=role, index=index, ordinal=0), JobSettings(pod_security="privileged"))
        except ValueError as error:
            yield Problem(field, str(error))
        else:
            if found := "; ".join(violations(pod)):
                yield Problem(field, f"{found} (unless the chart's jobs.podSecurity is privileged)")


def _templates(job: FederatedJob) -> Iterator[tuple[str, PodRole, int]]:
    if job.spec.aggregator.template:
        yield "spec.aggregator.template", PodRole.AGGREGATOR, 0
    for position, (entry, group) in enumerate(groups_of(job)):
        if group.template and entry.count:
            yield f"spec.clientGroups[{position}].template", PodRole.CLIENT, entry.first
    if job.spec.evaluation.template and needs_evaluator(job):
        yield "spec.evaluation.template", PodRole.EVALUATOR, 0
