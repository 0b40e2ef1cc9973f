"""Choose the advice of `fedjob describe` for a pod without a node, from the message of Kubernetes' scheduler.

The message counts the nodes by the first filter that refused each. Nodes that a late filter refused have passed the
earlier ones, so the late cause matters, and the taint of a control plane does not. Selectors and the place of a volume
only rule out nodes where the pod does not belong, so they come after the causes on the remaining nodes.
`_REMEDIES` has its patterns in that order, and the first match wins.
"""

import re
from typing import Final

from fedjob_operator._api.giving_way import GivingWay, TrialRole
from fedjob_protocol._codes.reasons import Reason

_TIED_BY_VOLUME: Final = (
    r"volume node affinity|PersistentVolume's node|no available volume zone|plugin\(s\) \[[^]]*VolumeBinding"
)
_CORDONED: Final = r"were unschedulable"
_TAINTED: Final = r"\d+ node\(s\) had untolerated taint(?:\(s\)| \{[^}]*\})?"
_UNCORDON: Final = "`kubectl uncordon NODE`, for which you may need an administrator"
_REMEDIES: Final = {
    r"scheduling gates|SchedulingGated": "Wait for the queue to admit the pods; with Kueue: `kubectl get workloads`.",
    r"the scheduler (\S+) has given": "Check that the scheduler {0} runs, or remove `template.spec.schedulerName`.",
    r"device class (\S+) does not exist": (
        "Correct the device class {0} in the pod's resource claim, or ask an administrator to install its driver."
    ),
    r"allocate all claims|allocat\w+ devices|(?i:resource ?claim)": (
        "A resource claim of the pod cannot be allocated. Wait for a free device, or correct the claim's requests; "
        "see `kubectl describe resourceclaims`."
    ),
    r"pods? (?:anti-)?affinity rules": "Relax `podAffinity` or `podAntiAffinity` in `template`, or add nodes.",
    r"topology spread constraints": "Relax `topologySpreadConstraints` in `template`, or add nodes.",
    r"find available persistent volumes|enough free storage|non-existent pv": (
        "No node can provide the pod's volume. Request a smaller one or another StorageClass, or ask an administrator "
        "for storage; see `kubectl describe pvc`."
    ),
    r"max volume count": "The nodes cannot attach more volumes. Wait for other pods to end, or add nodes.",
    r"ReadWriteOncePod|no available disk": (
        "Another pod uses a volume that only one pod may use. End that pod, or give each pod its own volume."
    ),
    r"Insufficient|Too many pods": "Lower the requests in `template` or `gpus`, or add nodes.",
    r"free ports": "Remove `hostPort` from `template`, or add nodes.",
    rf"(?=.*(?:{_TIED_BY_VOLUME})).*{_CORDONED}": (
        f"The pod's volume ties it to a node, and a node is cordoned or drained. Open that node again: {_UNCORDON}."
    ),
    _TIED_BY_VOLUME: (
        "The pod's volume ties it to a node that does not take it. Bring that node back if it is down, or allow the "
        "pod there with `nodeSelector`, `affinity` or `tolerations` in `template`."
    ),
    r"scheduler-enforced node affinity": "Ask an administrator which nodes this scheduler may use.",
    r"(?=.*untolerated taint).*affinity/selector": (
        "Correct `nodeSelector`, `affinity` or `tolerations` in `template`; see `kubectl describe nodes`."
    ),
    r"affinity/selector|affinity terms conflict|plugin\(s\) \[[^]]*NodeAffinity": (
        "Correct `nodeSelector` or `affinity` in `template`; see `kubectl get nodes --show-labels`."
    ),
    _CORDONED: f"Open a node for pods again: {_UNCORDON}.",
    r"taint \{node\.kubernetes\.io/([\w-]+)": "A node is {0}. Wait for it, or ask an administrator to repair it.",
    r"no nodes available": "The cluster has no nodes. Wait for its autoscaler, or ask an administrator.",
    # Only if all nodes have one: beside a cause that is unknown here, it is most likely that of the control plane.
    rf"^(?:0/\d+ nodes are available: )?(?:{_TAINTED}, )*{_TAINTED}(?:\.|$)": (
        "If the pod belongs on a node with a taint, add that to `template.spec.tolerations`. Nodes that are down have "
        "taints too; see `kubectl describe nodes`."
    ),
}
_NO_FREE_GPU: Final = (
    "Wait for a free GPU; `fedjob doctor` shows how many the cluster has. If their nodes have a taint, add it to "
    "`template.spec.tolerations`. In a new job, `clientPods: PerRound` lets clients take turns on a few GPUs. To train "
    "on the CPU, set `gpus: 0` and `device: CPU`."
)
_REASON: Final = re.compile(rf"(?:{Reason.UNSCHEDULABLE}|{Reason.GPU_UNAVAILABLE}): ")
_GPU_SHORTAGE: Final = re.compile(r"Insufficient |GPUs? (?:is|are) missing")
_END: Final = re.compile(r"preemption: |; ")
"""The rest is about evicting other pods, or about another pod of the job."""


def trial_remedy(state: GivingWay | None, remedy: str) -> str | None:
    """Return the next step for a pod without room, if other jobs give way to its job, or have done so in vain."""
    if state and state.trial and state.trial.role is TrialRole.RECEIVING:
        return "Wait a minute: other jobs that cannot train are leaving their GPUs to this one."
    if state and state.failed_trials:
        return (
            "Other jobs have left their GPUs to this one, which did not help, so it now comes after them. Check that "
            f"its pods fit the nodes and the quota. {remedy}"
        )
    return None


def scheduling_remedy(cause: Reason, message: str) -> str:
    """Return the next step for the first pod in a message that has no node."""
    after_reason = _REASON.split(message, maxsplit=1)[-1]
    verdict = _END.split(after_reason, maxsplit=1)[0]
    remedy = cause.remedy
    if cause is Reason.UNSCHEDULABLE:
        for pattern, text in _REMEDIES.items():
            if match := re.search(pattern, verdict):
                remedy = text.format(*match.groups())
                break
    elif _GPU_SHORTAGE.search(message):
        remedy = _NO_FREE_GPU
    if re.search(_CORDONED, verdict) and _UNCORDON not in remedy:
        return f"{remedy} If a cordoned node would do, open it again: {_UNCORDON}."
    return remedy
