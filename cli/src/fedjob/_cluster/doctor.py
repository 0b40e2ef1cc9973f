"""Check whether a cluster can run jobs, and say what to fix."""

import json
from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Final

from typing_extensions import override

from fedjob._cluster.client import RESOURCE, Cluster
from fedjob._cluster.federation import named_federations, parse_federation
from fedjob._errors import FedjobError
from fedjob_operator.adapters.kube.documents import DEPLOYMENTS, FEDERATIONS, JOBS, LEASES, PODS
from fedjob_operator.api._federation_resource import FEDERATION_RESOURCE
from fedjob_operator.api.types import Document
from fedjob_operator.api.v1alpha1 import API_VERSION, KIND
from fedjob_protocol.errors import shortened
from fedjob_protocol.process import utc_now
from fedjob_protocol.reasons import Reason
from fedjob_protocol.routes import PROTOCOL_VERSION, __version__
from fedjob_protocol.stored import FORMAT

LEASE: Final = "fedjob-operator"
OLD_LEASE: Final = timedelta(seconds=30)
"""Time without a renewal after which no operator is running."""
INSTALL: Final = (
    "Install the Helm chart: helm install fedjob charts/fedjob --namespace fedjob-system --create-namespace"
)
SMALL_JOB: Final = {
    "apiVersion": API_VERSION,
    "kind": KIND,
    "metadata": {"name": "doctor"},
    "spec": {
        "rounds": 1,
        "model": {"name": "mlp"},
        "data": {"name": "digits"},
        "clientGroups": [{"name": "clients", "replicas": 1}],
        "privacy": {"tls": True},  # an older CRD does not know it
    },
}
IMAGE_REASONS: Final = frozenset({"ErrImagePull", "ErrImageNeverPull", "ImagePullBackOff", "InvalidImageName"})
"""Reasons of the kubelet for an image that it cannot pull."""
OURS: Final = "app.kubernetes.io/part-of=fedjob"
REVIEWS: Final = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
GPU: Final = "nvidia.com/gpu"
DEFAULT_CLASS: Final = "storageclass.kubernetes.io/is-default-class"
RIGHTS: Final = {
    ("create", RESOURCE): "submit jobs",
    ("patch", RESOURCE): "stop and resume jobs, and read the models of finished ones",
    ("create", "configmaps"): "submit code",
    ("patch", "configmaps"): "submit code",
    ("delete", "configmaps"): "submit code",
    ("get", "configmaps"): "resume a failed job that has code",
    ("get", "pods/log"): "read logs",
    ("get", "pods/proxy"): "read rounds and models",
    ("get", "secrets"): "read rounds and models",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """The result of one check."""

    check: str
    """Its subject."""
    found: str
    """Its result."""
    remedy: str = ""
    """How to fix the problem; empty if there is none."""

    @override
    def __str__(self) -> str:
        """Return the finding, and the remedy in a second line."""
        found = f"{self.check}: {self.found}"
        return f"FIX  {found}\n     {self.remedy}" if self.remedy else f"ok   {found}"


def check_cluster(cluster: Cluster) -> list[Finding]:
    """Return the result of each check."""
    version = Finding(check="cluster", found=f"Kubernetes {cluster.request('GET', '/version').get('gitVersion')}")
    checks = (_resource, _operator, _images, _rights, _storage, _gpus, _federations, _versions)
    return [version, *(_checked(check, cluster) for check in checks)]


def _checked(check: Callable[[Cluster], Finding], cluster: Cluster) -> Finding:
    """Return the finding of a check, or the reason why it cannot be done."""
    try:
        return check(cluster)
    except FedjobError as error:
        found = error.message
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        found = f"the cluster answered something unexpected: {type(error).__name__}: {error}"
    return Finding(check=check.__name__.removeprefix("_"), found=f"not checked: {found}")


def _resource(cluster: Cluster) -> Finding:
    """Submit a job without creating it: this tries the CRD, the admission rules and your permission."""
    try:
        cluster.create(JOBS, SMALL_JOB, dry_run=True)
    except FedjobError as error:
        if error.reason == "NotInstalled":
            return Finding(check="resource", found=f"there is no {RESOURCE}", remedy=INSTALL)
        remedy = "If a field is unknown, the CRD is from another version: upgrade the chart with its CRD."
        return Finding(check="resource", found=error.message, remedy=remedy)
    return Finding(check="resource", found=f"a job would be accepted in namespace {cluster.current_namespace}")


def _operator(cluster: Cluster) -> Finding:
    return operator_finding(operator_leases(cluster), utc_now())


def operator_leases(cluster: Cluster) -> list[Document]:
    """Return the Leases of the operators that the chart has installed."""
    return cluster.items(LEASES.path(None), fieldSelector=f"metadata.name={LEASE}")


def operator_finding(leases: list[Document], now: datetime) -> Finding:
    """Return whether an operator holds one of the Leases."""
    if not leases:
        return Finding(check="operator", found="none has ever run here", remedy=INSTALL)
    held = {
        f"{lease['spec'].get('holderIdentity')} in {lease['metadata']['namespace']}": now
        - datetime.fromisoformat(lease["spec"]["renewTime"])
        for lease in leases
        if lease["spec"].get("renewTime") and lease["spec"].get("holderIdentity")
    }
    if running := [name for name, age in held.items() if age < OLD_LEASE]:
        return Finding(check="operator", found=", ".join(running))
    namespace = leases[0]["metadata"]["namespace"]
    return Finding(
        check="operator",
        found="none is running; jobs wait",
        remedy=f"See why: kubectl get deployments,pods -n {namespace}; kubectl logs -n {namespace} deployment/{LEASE}",
    )


def _images(cluster: Cluster) -> Finding:
    """Check that the images of the operator and of jobs can be pulled."""
    operators = cluster.items(DEPLOYMENTS.path(None), labelSelector=OURS)
    used = {image for operator in operators for image in images_of(operator)}
    pods = cluster.items(PODS.path(None), labelSelector=OURS)
    missing = sorted({image for pod in pods for image in unavailable_images(pod)})
    if not missing:
        return Finding(check="images", found=", ".join(sorted(used)) or "not checked: no operator is installed")
    remedy = "Push them to your registry, and set it as the chart's registry. On kind, run `kind load docker-image`."
    return Finding(check="images", found=f"cannot be pulled: {', '.join(missing)}", remedy=remedy)


def unavailable_images(pod: Document) -> list[str]:
    """Return the images that a pod waits for."""
    status = pod.get("status", {})
    containers = [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]
    return [item["image"] for item in containers if item["state"].get("waiting", {}).get("reason") in IMAGE_REASONS]


def job_settings(operator: Document) -> Document:
    """Return the settings of all jobs in the Deployment of an operator."""
    container = operator["spec"]["template"]["spec"]["containers"][0]
    given = next((item for item in container.get("args", []) if item.startswith("--jobs=")), "--jobs={}")
    return dict(json.loads(given.removeprefix("--jobs=").replace("$$", "$")))


def images_of(operator: Document) -> set[str]:
    """Return the images of an operator and, by default, of its jobs."""
    container, jobs = operator["spec"]["template"]["spec"]["containers"][0], job_settings(operator)
    return {container["image"], *(jobs[program]["image"] for program in ("client", "aggregator") if program in jobs)}


def is_allowed(cluster: Cluster, verb: str, resource: str) -> bool:
    """Return whether the user has a permission in the namespace."""
    name, _, subresource = resource.partition("/")
    name, _, group = name.partition(".")
    wanted = {"verb": verb, "group": group, "resource": name, "subresource": subresource}
    review = {"spec": {"resourceAttributes": {**wanted, "namespace": cluster.current_namespace}}}
    return bool(cluster.request("POST", REVIEWS, review)["status"].get("allowed"))


def _rights(cluster: Cluster) -> Finding:
    """Check the permissions that the other commands need."""
    missing = {" ".join(right): purpose for right, purpose in RIGHTS.items() if not is_allowed(cluster, *right)}
    if not missing:
        return Finding(check="rights", found="you may use all commands")
    found = "; ".join(f"you may not {right}, which is needed to {purpose}" for right, purpose in missing.items())
    return Finding(check="rights", found=found, remedy="Ask an administrator for a Role with these permissions.")


def _storage(cluster: Cluster) -> Finding:
    classes = cluster.items("/apis/storage.k8s.io/v1/storageclasses")
    found = [item["metadata"]["name"] for item in classes if _is_default(item)]
    if found:
        return Finding(check="storage", found=f"the default StorageClass is {found[0]}")
    remedy = "Mark one as default, or set spec.aggregator.storage.storageClassName in each job."
    return Finding(check="storage", found="there is no default StorageClass", remedy=remedy)


def _is_default(storage_class: Document) -> bool:
    return (storage_class["metadata"].get("annotations") or {}).get(DEFAULT_CLASS) == "true"


def _gpus(cluster: Cluster) -> Finding:
    nodes = cluster.items("/api/v1/nodes")
    total = sum(int(node["status"].get("allocatable", {}).get(GPU, 0)) for node in nodes)
    found = f"{total} on {len(nodes)} nodes" if total else "none: jobs that request gpus wait"
    return Finding(check="GPUs", found=found)


def _federations(cluster: Cluster) -> Finding:
    """Check both CRDs, the hubs of the namespace, and that its unfinished jobs have their Federations."""
    finding = partial(Finding, check="federations")
    upgrade = "Upgrade the chart with its CRDs, or run: kubectl apply --server-side --force-conflicts -f crds/"
    try:
        found = {each.metadata.name: each for each in map(parse_federation, cluster.items(cluster.path(FEDERATIONS)))}
    except FedjobError as error:
        if error.reason != "NotInstalled":
            raise
        return finding(found=f"there is no {FEDERATION_RESOURCE}", remedy=upgrade)
    job: Document = deepcopy(SMALL_JOB)
    job["spec"]["clientGroups"] = [{"name": "sites", "external": {"federation": "doctor"}}]
    if not named_federations(cluster.request("POST", cluster.path(JOBS), job, dryRun="All", fieldValidation="Ignore")):
        return finding(found=f"the CRD {RESOURCE} drops external.federation", remedy=upgrade)
    problems = [f"{name}: {each.problem}" for name, each in found.items() if each.problem]
    problems += [
        f"job {each['metadata']['name']} waits for Federation {name}, which does not exist"
        for each in cluster.items(cluster.path(JOBS))
        for name in named_federations(each)
        if name not in found and not each.get("status", {}).get("completionTime")
    ]
    if problems:
        remedy = "Apply each Federation in the namespace of its jobs. If no operator sees it, upgrade the chart."
        return finding(found=shortened(problems, 3, "; "), remedy=remedy)
    return finding(found=f"ready: {shortened([*found], 10)}" if found else "none in this namespace")


def _versions(cluster: Cluster) -> Finding:
    return version_finding(cluster.items(cluster.path(JOBS)))


def version_finding(jobs: list[Document]) -> Finding:
    """Return the unfinished jobs that report a program or volume of another version; their messages name both."""
    found = {
        job["metadata"]["name"]: (reason, condition["message"])
        for job in jobs
        if not (status := job.get("status", {})).get("completionTime")
        for condition in status.get("conditions", ())
        for reason in (Reason.PROTOCOL_MISMATCH, Reason.UNSUPPORTED_FORMAT)
        if condition["reason"] == reason or f"{reason}: " in condition.get("message", "")
    }
    if not found:
        own = f"fedjob {__version__} (protocol {PROTOCOL_VERSION}, format {FORMAT})"
        return Finding(check="versions", found=f"this is {own}; no job in this namespace reports a mismatch")
    named = shortened([f"job {name}: {message}" for name, (_, message) in found.items()], 3, "; ")
    return Finding(check="versions", found=named, remedy=" ".join(sorted({item.remedy for item, _ in found.values()})))
