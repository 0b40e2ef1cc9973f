"""Find what a cluster with the Helm chart's defaults would refuse in the pod templates of a job, without any I/O.

The command line uses this to check a manifest without a cluster. It builds the pods as the operator would.
"""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.results import destination_of
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.pod_security import container_name_advice, violations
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
    """Yield the changes that the chart's defaults demand of each template: for pod security, and missing fields."""
    for field, pod in _pods(job):
        if isinstance(pod, ValueError):
            yield Problem(field, str(pod))
            continue
        if demands := "; ".join(violations(pod)):
            level = "privileged" if any(violations(pod, "baseline")) else "baseline or privileged"
            types = ", or jobs.extraVolumeTypes has the type" if "spec.volumes" in demands else ""
            message = f"{demands} (unless the chart's jobs.podSecurity is {level}{types})"
            advice = container_name_advice(pod, demands)
            yield Problem(field, f"{message}; {advice}" if advice else message)
        if demands := "; ".join(gaps(pod["spec"])):
            yield Problem(field, f"{demands} (unless the chart's jobs.template adds what is missing)")


def _pods(job: FederatedJob) -> Iterator[tuple[str, Document | ValueError]]:
    """Yield the field of each template with its pod, or with the reason why it has none."""
    metadata = job.metadata.model_copy(update={"uid": job.metadata.uid or "unsubmitted"})
    job = as_accepted(job.model_copy(update={"metadata": metadata}), Platform())
    settings = JobSettings(pod_security="privileged")  # so that building refuses nothing that the callers report
    for field, role, index in _templates(job):
        try:
            yield field, build_pod(job, CreatePod(role=role, index=index, ordinal=0), settings)
        except ValueError as error:
            yield field, error


def _templates(job: FederatedJob) -> Iterator[tuple[str, PodRole, int]]:
    """Yield the field of each template that is in use, with the role and index of its first pod."""
    if job.spec.aggregator.template:
        yield "spec.aggregator.template", PodRole.AGGREGATOR, 0
    for position, (indices, group) in enumerate(groups_of(job)):
        if group.template and indices.count:
            yield f"spec.clientGroups[{position}].template", PodRole.CLIENT, indices.first
    if job.spec.evaluation.template and (needs_evaluator(job) or job.spec.serve.replicas):
        yield "spec.evaluation.template", PodRole.EVALUATOR, 0
    if destination_of(job.spec, on_cluster=True):
        yield "spec.results.template", PodRole.RESULTS, 0
