"""Build the Job of a client's training pods from the site's template, and the Secret with the keys of their links.

The agent's pod owns the Job, and the Job owns the Secret. So Kubernetes deletes all of them with the agent.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Self

from fedjob_agent._pods.kubernetes.api import Document
from fedjob_agent._policy.pod_limits import limit_share
from fedjob_client._pods.link import HOST_VARIABLE, OWN_VARIABLE, PEER_VARIABLE, PROGRAM, LinkKeys
from fedjob_client._policy.pod_settings import PodSettings
from fedjob_client.errors import SettingsError
from fedjob_protocol._kubernetes.pods import restricted
from fedjob_protocol._kubernetes.pods.gpus import NO_GPUS, is_gpu, with_gpus
from fedjob_protocol._kubernetes.pods.needs import Needs
from fedjob_protocol._kubernetes.pods.resources import LARGE_SCRATCH_SIZE, is_above, with_room
from fedjob_protocol._runtime.gpus import gpus_variable

ROLE_LABEL: Final = "fedjob.dev/site-role"
"""The label by which the chart's NetworkPolicies select pods: ``agent``, ``listener`` or ``training``."""
JOB_LABEL: Final = "fedjob.dev/site-job"
"""The label with the unique id of the federation's job."""
SLOT_LABEL: Final = "fedjob.dev/site-slot"
"""The label by which the pods of a Job with several get one of the chart's NetworkPolicies for reaching each other."""
QUEUE_LABEL: Final = "kueue.x-k8s.io/queue-name"
TRAINER: Final = "trainer"
PROBE: Final = "probe"
TTL_SECONDS: Final = 300
GRACE_SECONDS: Final = 2
SCRATCH_PATHS: Final = {**restricted.SCRATCH_PATHS, "state": "/state"}
"""The writable volumes of a pod."""
_OFFLINE_VARIABLES: Final = {"HF_HUB_OFFLINE": "1", "RES_OPTIONS": "attempts:0"}
"""Without these, each download waits for its timeout, and so does PyTorch's search for the name of each peer."""
_NO_MESH_LABELS: Final = {"sidecar.istio.io/inject": "false", "istio.io/dataplane-mode": "none"}
_NO_MESH_ANNOTATIONS: Final = {"linkerd.io/inject": "disabled"}


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentPod:
    """The pod of the site's agent."""

    name: str
    uid: str

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> Self:
        """Return the pod that this process runs in; raise `SettingsError`."""
        try:
            return cls(name=environment["FEDJOB_POD_NAME"], uid=environment["FEDJOB_POD_UID"])
        except KeyError as error:
            remedy = "run the agent with the chart fedjob-site"
            raise SettingsError(f"training pods need the variable {error}; {remedy}") from None


@dataclass(frozen=True, slots=True, kw_only=True)
class PodOrder:
    """All that a job determines of its pods."""

    job_uid: str
    data: str
    """The name of its data set in the site's policy."""
    image: str | None = None
    gpus: int = 0
    needs: Needs | None = None
    nodes: int = 1
    """The number of pods, each with the GPUs and the needs."""


def volumes_for(order: PodOrder, settings: PodSettings) -> list[Document]:
    """Return the volumes of the template that a job gets."""
    volumes = settings.template.get("spec", {}).get("volumes", ())
    return [volume for volume in volumes if order.data in settings.only_for.get(volume["name"], (order.data,))]


def slot_of(document: Document) -> str | None:
    """Return the slot of a Job or a pod."""
    slot: str | None = document["metadata"].get("labels", {}).get(SLOT_LABEL)
    return slot


def training_job(
    name: str, order: PodOrder, settings: PodSettings, agent: AgentPod, *, is_pinned: bool, slot: str | None = None
) -> Document:
    """Return the Job of a client, from a checked template. If it ``is_pinned``, its pods run on the agent's node.

    One Job has all pods, so that a queue admits them together, and the end of one ends the others.
    """
    labels = {ROLE_LABEL: "training", JOB_LABEL: order.job_uid, "app.kubernetes.io/part-of": "fedjob"}
    if slot is not None:
        labels[SLOT_LABEL] = slot
    indexed = {"completionMode": "Indexed", "completions": order.nodes, "parallelism": order.nodes}
    given = settings.template.get("metadata", {})
    pod_metadata = {
        "labels": given.get("labels", {}) | _NO_MESH_LABELS | labels,
        "annotations": given.get("annotations", {}) | _NO_MESH_ANNOTATIONS,
    }
    pod = _pod_spec(name, order, settings)
    if is_pinned:
        pod["affinity"] = _beside_agent(pod.get("affinity", {}))
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "name": name,
            "labels": labels | ({QUEUE_LABEL: settings.queue} if settings.queue else {}),
            "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": agent.name, "uid": agent.uid}],
        },
        "spec": {
            **(indexed if order.nodes > 1 else {}),
            "backoffLimit": 0,  # the member replaces the pods, with new keys
            "ttlSecondsAfterFinished": TTL_SECONDS,
            "suspend": bool(settings.queue),
            "template": {"metadata": pod_metadata, "spec": pod},
        },
    }


def link_secret(job: Document, keys: LinkKeys) -> Document:
    """Return the Secret of a Job that the API server has stored."""
    name = job["metadata"]["name"]
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": name, "uid": job["metadata"]["uid"]}
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name, "ownerReferences": [owner]},
        "immutable": True,
        "stringData": keys.pod_variables(),
    }


def _pod_spec(secret: str, order: PodOrder, settings: PodSettings) -> Document:
    given = settings.template.get("spec", {})
    # Even a pod without GPUs installs its job's packages, and no job can bring a template with more room.
    asked = order.needs and order.needs.ephemeral_storage
    size = asked if asked and is_above(asked, LARGE_SCRATCH_SIZE) else LARGE_SCRATCH_SIZE
    scratch = restricted.scratch_volumes(SCRATCH_PATHS, size)
    supply = settings.gpu_supply
    spec = restricted.restricted_pod(_trainer(secret, order, settings), scratch, given.get("securityContext", {}))
    spec = with_room(spec, order.needs, order.gpus, supply.resources)
    spec = with_gpus(spec, order.gpus, supply)
    (trainer,) = spec["containers"]
    volumes = {volume["name"]: volume for volume in [*spec["volumes"], *volumes_for(order, settings)]}
    trainer["volumeMounts"] = _mounts(volumes, settings)
    spec["volumes"] = list(volumes.values())
    if not settings.waives_isolation:
        spec["initContainers"] = [_probe(trainer, secret, settings)]
    return {**given, **spec, "restartPolicy": "Never", "terminationGracePeriodSeconds": GRACE_SECONDS}


def _mounts(volumes: Mapping[str, Document], settings: PodSettings) -> list[Document]:
    mounts = restricted.scratch_mounts(SCRATCH_PATHS)
    for mount in settings.container.get("volumeMounts", ()):
        if volume := volumes.get(mount["name"]):
            is_shared = "emptyDir" not in volume  # no job may change the data, or leave something for another
            mounts.append(mount | {"readOnly": True} if is_shared else mount)
    return mounts


def _trainer(secret: str, order: PodOrder, settings: PodSettings) -> Document:
    given = settings.container
    variables = {
        "FEDJOB_STATE_DIR": SCRATCH_PATHS["state"],
        **restricted.PROGRAM_VARIABLES,
        **({} if settings.waives_isolation else _OFFLINE_VARIABLES),
        **(gpus_variable(order.gpus) if order.gpus else NO_GPUS),
    }
    trainer = given | _container(TRAINER, order.image or settings.image, PROGRAM, secret, variables)
    ours = {variable["name"] for variable in trainer["env"]}
    trainer["env"] += [variable for variable in given.get("env", ()) if variable["name"] not in ours]
    resources = _without_gpus(given.get("resources", {}))  # the job says how many it takes
    trainer["resources"] = resources if order.nodes == 1 else _share_of(resources, order.nodes)
    return trainer


def _share_of(resources: Document, nodes: int) -> Document:
    """Return the resources of one of several pods, which divide the site's limits for a job among themselves."""
    limits = {name: limit_share(name, limit, nodes) for name, limit in resources.get("limits", {}).items()}
    requests = dict(resources.get("requests", {}))
    for name, limit in limits.items():
        if is_above(requests.get(name), limit):
            requests[name] = limit
    return {"limits": limits, "requests": requests}


def _without_gpus(resources: Document) -> Document:
    return {
        kind: {name: value for name, value in resources[kind].items() if not is_gpu(name)}
        for kind in ("limits", "requests")
        if kind in resources
    }


def _probe(trainer: Document, secret: str, settings: PodSettings) -> Document:
    image = settings.agent_image or settings.image
    return _container(PROBE, image, f"{__package__}.probe", secret, NO_GPUS) | {
        "resources": _without_gpus(trainer["resources"]),  # a quota may demand some, and these add nothing to the pod's
        "volumeMounts": [{"name": "tmp", "mountPath": SCRATCH_PATHS["tmp"]}],
    }


def _container(name: str, image: str, module: str, secret: str, variables: Mapping[str, str]) -> Document:
    keys = [
        {"name": key, "valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}
        for key in (OWN_VARIABLE, PEER_VARIABLE)
    ]
    host = {"name": HOST_VARIABLE, "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}
    return {
        **restricted.restricted_container(name),
        "image": image,
        "command": ["python", "-m", module],
        "env": [*restricted.env_entries(variables), host, *keys],
    }


def _beside_agent(affinity: Document) -> Document:
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    term = {"labelSelector": {"matchLabels": {ROLE_LABEL: "agent"}}, "topologyKey": "kubernetes.io/hostname"}
    to_pods = affinity.get("podAffinity", {})
    return affinity | {"podAffinity": to_pods | {required: [*to_pods.get(required, ()), term]}}
