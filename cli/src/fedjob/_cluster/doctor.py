"""The checks of ``fedjob doctor``: whether a cluster can run jobs, and what to fix.

Each check gives a `Finding`. One that the user lacks the permission for is skipped, not failed. No check changes the
cluster: jobs are only created as dry runs.
"""

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Final

from typing_extensions import override

from fedjob._cluster.client import ASK_ADMINISTRATOR, NO_PERMISSION, RESOURCE, UNREACHABLE, Cluster, parse_job
from fedjob._cluster.federation import named_federations, parse_federation
from fedjob._cluster.operators import PART_OF_FEDJOB, deployments, find_operators, visible
from fedjob._errors import EXIT_FAILED, FedjobError
from fedjob_operator._adapters.kube.documents import FEDERATIONS, JOBS, PODS
from fedjob_operator._api.federation_resource import FEDERATION_RESOURCE
from fedjob_operator._api.outdated_crds import OPENAPI_PATH, UPDATE_CRDS, crd_problem
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import API_VERSION, JOB_LABEL, KIND
from fedjob_operator._core.lifecycle.upgrade import step_before_upgrade, why_held
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import PROTOCOL_VERSION, __version__
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._storage.job_folder import FORMAT

OLD_LEASE: Final = timedelta(seconds=30)
"""Time without a renewal after which no operator is running."""
START_TIME: Final = timedelta(minutes=2)
"""Time for a new operator to get its image, start, and take the Lease."""
INSTALL: Final = (
    "Install the Helm chart, or ask your cluster's administrator to: "
    "helm install fedjob charts/fedjob --namespace fedjob-system --create-namespace"
)
INSTALL_HERE: Final = (
    "Ask your cluster's administrator whether an operator should watch this namespace, or install your own: "
    "helm install fedjob charts/fedjob --namespace {} --set namespaced=true"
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
    },
}
IMAGE_REASONS: Final = frozenset({"ErrImagePull", "ErrImageNeverPull", "ImagePullBackOff", "InvalidImageName"})
"""Reasons of the kubelet for an image that it cannot pull."""
REVIEWS: Final = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
GPU: Final = "nvidia.com/gpu"
DEFAULT_CLASS: Final = "storageclass.kubernetes.io/is-default-class"
RIGHTS: Final = {
    ("create", RESOURCE): "submit jobs",
    ("get", RESOURCE): "read jobs",
    ("list", RESOURCE): "list jobs",
    ("watch", RESOURCE): "wait for jobs",
    ("patch", RESOURCE): "stop and resume jobs, and read the models of finished ones",
    ("delete", RESOURCE): "delete and replace jobs",
    ("create", "configmaps"): "submit code",
    ("patch", "configmaps"): "submit code",
    ("delete", "configmaps"): "submit code",
    ("get", "configmaps"): "resume a failed job that has code",
    ("list", "pods"): "read logs, rounds and models",
    ("get", "pods/log"): "read logs",
    ("get", "pods/proxy"): "read rounds and models",
    ("get", "secrets"): "read rounds and models",
}
FURTHER_RIGHTS: Final = {
    ("list", "secrets"): "read the logs of deleted pods",
    ("create", "pods/proxy"): "ask model servers, and invite sites",
    ("list", "events"): "see the Events of jobs",
    ("list", "persistentvolumeclaims"): "find kept volumes",
    ("get", "persistentvolumeclaims"): "read kept volumes",
    ("get", FEDERATION_RESOURCE): "use federations",
    ("patch", FEDERATION_RESOURCE): "invite and remove sites",
}
"""Permissions without which you can still run jobs and get their models."""
ESSENTIAL: Final = ("resource", "operator")
"""Checks that have to pass before jobs can run."""
EXIT_UNKNOWN: Final = 3
UNREAD_AFTER: Final = timedelta(seconds=20)
"""Time in which a running operator reads a new job."""
_WORDS: Final = {"ok": "ok", "fix": "FIX", "skipped": "SKIP"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """The result of one check."""

    check: str
    """The subject of the check, such as ``operator``."""
    found: str
    """The result of the check, as a sentence."""
    remedy: str = ""
    """How to fix the problem; empty if there is none."""

    is_skipped: bool = False
    """True if it could not be done; `found` says why."""

    @property
    def status(self) -> str:
        """``ok``, ``fix`` or ``skipped``."""
        if self.is_skipped:
            return "skipped"
        return "fix" if self.remedy else "ok"

    def document(self) -> dict[str, str]:
        """Return the finding for programs."""
        return {"check": self.check, "status": self.status, "found": self.found, "remedy": self.remedy}

    @override
    def __str__(self) -> str:
        """Return the finding, and the remedy in a second line."""
        line = f"{_WORDS[self.status]:<5}{self.check}: {self.found}"
        return f"{line}\n     {self.remedy}" if self.remedy else line


def _skipped(check: str, why: str) -> Finding:
    """Return a skipped check, without the advice to ask an administrator: `verdict` gives that once for all."""
    return Finding(check=check, found=f"not checked: {why.replace(ASK_ADMINISTRATOR, '')}", is_skipped=True)


def check_cluster(cluster: Cluster) -> list[Finding]:
    """Return the result of each check."""
    version = Finding(check="cluster", found=f"Kubernetes {cluster.request('GET', '/version').get('gitVersion')}")
    checks = {
        "resource": _resource,
        "operator": _operator,
        "images": _images,
        "rights": _rights,
        "storage": _storage,
        "GPUs": _gpus,
        "federations": _federations,
        "versions": _versions,
        "upgrade": _upgrade,
    }
    return [version, *(_checked(name, check, cluster) for name, check in checks.items())]


def verdict(findings: list[Finding], *, is_strict: bool = False) -> tuple[str, int]:
    """Return the summary of all checks, and the exit code.

    Users with rights in only one namespace have to skip checks. Their scripts rely on the code 0 in that case.
    """
    wrong = [finding.check for finding in findings if finding.status == "fix"]
    skipped = [finding.check for finding in findings if finding.status == "skipped"]
    rest = f" Not checked: {', '.join(skipped)}." if skipped else ""
    if any(NO_PERMISSION in finding.found for finding in findings if finding.is_skipped):
        rest += " Your cluster's administrator can check what you may not read."
    if wrong:
        return f"Not ready. To fix: {', '.join(wrong)}.{rest}", EXIT_FAILED
    if any(check in skipped for check in ESSENTIAL):
        return (
            f"No problem was found, but it is unknown whether jobs would run.{rest}",
            EXIT_UNKNOWN if is_strict else 0,
        )
    if skipped:
        return f"No problem was found.{rest}", 0
    return "Ready: all checks have passed.", 0


def _checked(name: str, check: Callable[[Cluster], Finding], cluster: Cluster) -> Finding:
    """Return the finding of a check, or the reason why it cannot be done."""
    try:
        return check(cluster)
    except FedjobError as error:
        return _skipped(name, error.message)
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        return _skipped(name, f"the cluster answered something unexpected: {type(error).__name__}: {error}")


def _resource(cluster: Cluster) -> Finding:
    """Submit a job without creating it: this tries the CRD, the admission rules and your permission."""
    try:
        cluster.create(JOBS, SMALL_JOB, dry_run=True)
    except FedjobError as error:
        if error.reason == "NotInstalled":
            return Finding(check="resource", found=f"there is no {RESOURCE}", remedy=INSTALL)
        if error.reason == UNREACHABLE or error.message.startswith(NO_PERMISSION):
            raise
        if error.reason != "AlreadyExists":  # the server checks the name last, so then all else was accepted
            remedy = "If a field is unknown, the CRD is from another version: upgrade the chart with its CRD."
            return Finding(check="resource", found=error.message, remedy=remedy)
    with suppress(FedjobError):  # a cluster may hide its OpenAPI
        if problem := crd_problem(cluster.request("GET", OPENAPI_PATH)):
            return Finding(check="resource", found=problem, remedy=f"The operator refuses that; {UPDATE_CRDS}")
    return Finding(check="resource", found=f"a job would be accepted in namespace {cluster.current_namespace}")


def _operator(cluster: Cluster) -> Finding:
    operators = find_operators(cluster)
    namespace = cluster.current_namespace
    now = utc_now()
    finding = operator_finding(operators.leases, now)
    if finding.status == "ok":
        return finding
    if operators.installed:
        operator = operators.installed[0]
        return _not_running(operator["metadata"]["namespace"], is_starting=_is_starting(operator, now))
    if operators.refusal:  # the user may not look into other namespaces, so only unread jobs show that none is there
        if unread := _unread_jobs(cluster, now):
            text = f"none is running in namespace {namespace}, and no other has read job {shortened(unread, 3)}"
            return Finding(check="operator", found=text, remedy=INSTALL_HERE.format(namespace))
        return _skipped("operator", f"none is running in namespace {namespace}; to look in others, {operators.refusal}")
    if operators.has_others and not operators.leases:
        remedy = f"Add {namespace} to the value watchNamespaces of an operator's chart, or work in another namespace."
        return Finding(check="operator", found=f"none watches namespace {namespace}", remedy=remedy)
    return finding


def _unread_jobs(cluster: Cluster, now: datetime) -> list[str]:
    return [
        job["metadata"]["name"]
        for job in cluster.items(cluster.path(JOBS))
        if not job.get("status") and now - datetime.fromisoformat(job["metadata"]["creationTimestamp"]) > UNREAD_AFTER
    ]


def operator_leases(cluster: Cluster) -> list[Document]:
    """Return the Leases that show whether an operator runs the jobs of the namespace."""
    operators = find_operators(cluster)
    # A Lease outlasts its uninstalled operator. It proves nothing if a successor may run where the user cannot look.
    if operators.refusal and not operators.installed:
        return []
    return operators.leases


def operator_finding(leases: list[Document], now: datetime) -> Finding:
    """Return whether an operator holds one of the Leases."""
    if not leases:
        return Finding(check="operator", found="none has ever run here", remedy=INSTALL)
    ages: dict[str, timedelta] = {}
    for lease in leases:
        holder = lease["spec"].get("holderIdentity")
        renewed = lease["spec"].get("renewTime")
        if holder and renewed:
            ages[f"{holder} in {lease['metadata']['namespace']}"] = now - datetime.fromisoformat(renewed)
    if running := [name for name, age in ages.items() if age < OLD_LEASE]:
        return Finding(check="operator", found=", ".join(running))
    return _not_running(leases[0]["metadata"]["namespace"])


def _is_starting(operator: Document, now: datetime) -> bool:
    """Return whether the Deployment of an operator was created or rolled out a moment ago, and can have pods."""
    conditions = operator.get("status", {}).get("conditions") or ()
    true_by_type = {condition["type"]: condition for condition in conditions if condition["status"] == "True"}
    if operator["spec"].get("replicas") == 0 or "ReplicaFailure" in true_by_type:
        return False
    since = true_by_type.get("Progressing", {}).get("lastUpdateTime") or operator["metadata"].get("creationTimestamp")
    return since is not None and now - datetime.fromisoformat(since) < START_TIME


def _not_running(namespace: str, *, is_starting: bool = False) -> Finding:
    logs = f"kubectl logs -n {namespace} -l app.kubernetes.io/name=fedjob-operator"
    problem = "none is running; jobs wait"
    commands = f"kubectl get deployments,pods -n {namespace}; {logs}"
    if is_starting:
        remedy = f"Check again in a minute. If it does not start, see why: {commands}"
        return Finding(check="operator", found=f"{problem} while its Deployment is still starting", remedy=remedy)
    return Finding(check="operator", found=problem, remedy=f"See why: {commands}")


def _images(cluster: Cluster) -> Finding:
    """Check the images of the chart by the pods that use them."""
    operators = deployments(cluster)
    used = {image for operator in operators.items for image in images_of(operator)}
    if not used:
        hidden = f"no operator is installed in namespace {cluster.current_namespace}; to look in others, "
        return _skipped("images", hidden + operators.refusal if operators.refusal else "no operator is installed")
    namespaces = {operator["metadata"]["namespace"] for operator in operators.items}
    operator_pods = [
        pod
        for pod in visible(cluster, PODS, labelSelector=PART_OF_FEDJOB).items
        if pod["metadata"]["namespace"] in namespaces
    ]
    # A pod that waits for a user's own image says nothing about the chart's.
    job_pods = [pod for pod in cluster.pods(JOB_LABEL) if used.issuperset(unavailable_images(pod))]
    pods = [*operator_pods, *job_pods]
    if missing := sorted({image for pod in pods for image in unavailable_images(pod)}):
        remedy = (
            "Push them to your registry, and set it as the chart's registry. On kind, run `kind load docker-image`."
        )
        return Finding(check="images", found=f"cannot be pulled: {', '.join(missing)}", remedy=remedy)
    if untried := sorted(used.difference(image for pod in pods for image in _pulled_images(pod))):
        return _skipped("images", f"no pod is using {', '.join(untried)} at the moment; `helm test` tries them")
    return Finding(check="images", found=", ".join(sorted(used)))


def _pulled_images(pod: Document) -> list[str]:
    """Return the images of started containers. The names are from the spec, since the runtime may rewrite them."""
    statuses = pod.get("status", {}).get("containerStatuses") or ()
    started = {item["name"] for item in statuses if item["state"].keys() & {"running", "terminated"}}
    return [container["image"] for container in pod["spec"]["containers"] if container["name"] in started]


def unavailable_images(pod: Document) -> list[str]:
    """Return the images that a pod waits for."""
    status = pod.get("status", {})
    containers = [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]
    return [item["image"] for item in containers if item["state"].get("waiting", {}).get("reason") in IMAGE_REASONS]


def job_settings(operator: Document) -> Document:
    """Return the settings of all jobs in the Deployment of an operator."""
    container = operator["spec"]["template"]["spec"]["containers"][0]
    argument = next((item for item in container.get("args", []) if item.startswith("--jobs=")), "--jobs={}")
    return dict(json.loads(argument.removeprefix("--jobs=").replace("$$", "$")))  # Kubernetes reads $$ as $


def images_of(operator: Document) -> set[str]:
    """Return the images of an operator and, by default, of its jobs."""
    container = operator["spec"]["template"]["spec"]["containers"][0]
    jobs = job_settings(operator)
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
    missing = {
        right: purpose for right, purpose in (RIGHTS | FURTHER_RIGHTS).items() if not is_allowed(cluster, *right)
    }
    if not missing:
        return Finding(check="rights", found=f"you may use all commands in namespace {cluster.current_namespace}")
    problems = "; ".join(f"you may not {' '.join(right)}, which is needed to {why}" for right, why in missing.items())
    if missing.keys().isdisjoint(RIGHTS):
        return Finding(check="rights", found=f"you may run jobs and get their models, but {problems}")
    return Finding(
        check="rights", found=problems, remedy="Ask your cluster's administrator for a Role with these permissions."
    )


def _storage(cluster: Cluster) -> Finding:
    classes = cluster.items("/apis/storage.k8s.io/v1/storageclasses")
    for metadata in (item["metadata"] for item in classes):
        if (metadata.get("annotations") or {}).get(DEFAULT_CLASS) == "true":
            return Finding(check="storage", found=f"the default StorageClass is {metadata['name']}")
    remedy = "Mark one as default, or set spec.aggregator.storage.storageClassName in each job."
    return Finding(check="storage", found="there is no default StorageClass", remedy=remedy)


def _gpus(cluster: Cluster) -> Finding:
    nodes = cluster.items("/api/v1/nodes")
    total = sum(int(node["status"].get("allocatable", {}).get(GPU, 0)) for node in nodes)
    found = f"{total} on {len(nodes)} nodes" if total else "none: jobs that request gpus wait"
    return Finding(check="GPUs", found=found)


def _federations(cluster: Cluster) -> Finding:
    """Check the CRD, the hubs of the namespace, and that its unfinished jobs have their Federations."""
    finding = partial(Finding, check="federations")
    try:
        federations = {
            item.metadata.name: item for item in map(parse_federation, cluster.items(cluster.path(FEDERATIONS)))
        }
    except FedjobError as error:
        if error.reason != "NotInstalled":
            raise
        return finding(found=f"there is no {FEDERATION_RESOURCE}", remedy=f"To use federations, {UPDATE_CRDS}")
    problems = [f"{name}: {item.problem}" for name, item in federations.items() if item.problem]
    problems += [
        f"job {item['metadata']['name']} waits for Federation {name}, which does not exist"
        for item in cluster.items(cluster.path(JOBS))
        for name in named_federations(item)
        if name not in federations and not item.get("status", {}).get("completionTime")
    ]
    if problems:
        remedy = "Apply each Federation in the namespace of its jobs. If no operator sees it, upgrade the chart."
        return finding(found=shortened(problems, 3, "; "), remedy=remedy)
    return finding(found=f"ready: {shortened([*federations], 10)}" if federations else "none in this namespace")


def _versions(cluster: Cluster) -> Finding:
    return version_finding(cluster.items(cluster.path(JOBS)))


def version_finding(jobs: list[Document]) -> Finding:
    """Return the unfinished jobs that report a program or volume of another version; their messages name both."""
    mismatches: dict[str, tuple[Reason, str]] = {}
    for job in jobs:
        status = job.get("status", {})
        if status.get("completionTime"):
            continue
        for condition in status.get("conditions", ()):
            for reason in (Reason.PROTOCOL_MISMATCH, Reason.UNSUPPORTED_FORMAT):
                if condition["reason"] == reason or f"{reason}: " in condition.get("message", ""):
                    mismatches[job["metadata"]["name"]] = (reason, condition["message"])
    if not mismatches:
        this_version = f"fedjob {__version__} (protocol {PROTOCOL_VERSION}, format {FORMAT})"
        return Finding(check="versions", found=f"this is {this_version}; no job in this namespace reports a mismatch")
    named = shortened([f"job {name}: {message}" for name, (_, message) in mismatches.items()], 3, "; ")
    remedies = sorted({reason.remedy for reason, _ in mismatches.values()})
    return Finding(check="versions", found=named, remedy=" ".join(remedies))


def _upgrade(cluster: Cluster) -> Finding:
    """Name the jobs of another release that this one could not simply move, in all namespaces that the user sees."""
    steps = []
    for document in visible(cluster, JOBS).items:
        job = parse_job(document)
        is_held = job.status.reason == Reason.OTHER_RELEASE
        if step := why_held(job) if is_held else step_before_upgrade(job):
            steps.append(f"Job {job.metadata.namespace}/{job.metadata.name}: {step}.")
    if not steps:
        return Finding(check="upgrade", found=f"no job that you can list needs a step to run with fedjob {__version__}")
    found = f"some jobs need a step before fedjob {__version__} can take them over"
    return Finding(check="upgrade", found=found, remedy="\n     ".join(steps))
