"""Find what a cluster with the chart's defaults refuses in the pod templates of a job. Pure.

The command line uses this to check a manifest without a cluster. It builds the pods as the operator would.
"""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.pod_security import violations
from fedjob_operator._build.pods import build_pod
from fedjob_operator._build.template_faults import contradictions, gaps
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.clients import groups_of, needs_evaluator
from fedjob_operator._core.state.context import Platform
from fedjob_operator._core.state.observed import PodRole


def template_faults(job: FederatedJob) -> Iterator[Problem]:
    """Yield the mistakes in templates for which every cluster refuses them."""
    for field, pod in _pods(job):
        faults = [str(pod)] if isinstance(pod, ValueError) else contradictions(pod["spec"])
        yield from (Problem(field, message) for message in faults)


def cluster_demands(job: FederatedJob) -> Iterator[Problem]:
    """Yield all that each template has to change, unless the chart has other values."""
    for field, pod in _pods(job):
        if isinstance(pod, ValueError):
            yield Problem(field, str(pod))
            continue
        if demands := "; ".join(violations(pod)):
            level = "privileged" if any(violations(pod, "baseline")) else "baseline or privileged"
            types = ", or jobs.extraVolumeTypes has the type" if "spec.volumes" in demands else ""
            yield Problem(field, f"{demands} (unless the chart's jobs.podSecurity is {level}{types})")
        if demands := "; ".join(gaps(pod["spec"])):
            yield Problem(field, f"{demands} (unless the chart's jobs.template adds what is missing)")


def _pods(job: FederatedJob) -> Iterator[tuple[str, Document | ValueError]]:
    """Yield the field of each template with its pod, or with the reason why it has none."""
    metadata = job.metadata.model_copy(update={"uid": job.metadata.uid or "unsubmitted"})
    job = as_accepted(job.model_copy(update={"metadata": metadata}), Platform())
    for field, role, index in _templates(job):
        try:
            yield (
                field,
                build_pod(job, CreatePod(role=role, index=index, ordinal=0), JobSettings(pod_security="privileged")),
            )
        except ValueError as error:
            yield field, error


def _templates(job: FederatedJob) -> Iterator[tuple[str, PodRole, int]]:
    if job.spec.aggregator.template:
        yield "spec.aggregator.template", PodRole.AGGREGATOR, 0
    for position, (entry, group) in enumerate(groups_of(job)):
        if group.template and entry.count:
            yield f"spec.clientGroups[{position}].template", PodRole.CLIENT, entry.first
    if job.spec.evaluation.template and (needs_evaluator(job) or job.spec.serve.replicas):
        yield "spec.evaluation.template", PodRole.EVALUATOR, 0
