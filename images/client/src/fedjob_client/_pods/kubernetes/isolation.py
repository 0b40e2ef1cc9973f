"""Find out whether a training pod is cut off from the network, before the job's image starts in it.

Some clusters ignore NetworkPolicies, and others apply them a moment after a pod has started. So the pod's probe tries
to reach the site's listener. A listener that is down proves nothing, so the member reaches the same process before and
afterwards. The probe cannot see a second policy that opens other addresses, so the policies are read as well.
"""

import socket
import time
from collections.abc import Iterable, Mapping
from contextlib import closing
from enum import Enum, auto
from typing import Final

from fedjob_client._pods.kubernetes.api import Document
from fedjob_client._pods.kubernetes.documents import ROLE_LABEL
from fedjob_client._pods.kubernetes.listener import LISTENER_PORT, WORD_BYTES
from fedjob_client._pods.kubernetes.probe import PROBE_PORT, ProbeOrder, ProbeResult
from fedjob_client._pods.link import LinkError, LinkKeys, dial

ATTEMPTS: Final = 3
ATTEMPT_SECONDS: Final = 0.25
SLOWNESS: Final = 4
"""On a slow network, an attempt lasts this many times as long as the member's own call of the listener."""
LISTENER_SECONDS: Final = 1.0


class Isolation(Enum):
    """The outcome of a check."""

    PROVEN = auto()
    ABSENT = auto()
    UNKNOWN = auto()
    """The probe or the listener did not answer."""


def listener_word(host: str) -> bytes | None:
    """Return the word that stands for the listener's process; ``None`` if it does not answer."""
    try:
        with socket.create_connection((host, LISTENER_PORT), LISTENER_SECONDS) as connection:
            return connection.recv(WORD_BYTES) or None
    except OSError:
        return None


def release_if_isolated(pod_host: str, keys: LinkKeys, listener_host: str) -> Isolation:
    """Check a pod once, and let it start if it is cut off. Otherwise its probe waits for the next check."""
    try:
        with closing(dial(pod_host, PROBE_PORT, keys)) as link:
            began = time.monotonic()
            word = listener_word(listener_host)
            if word is None:
                return Isolation.UNKNOWN
            seconds = max(ATTEMPT_SECONDS, SLOWNESS * (time.monotonic() - began))
            for _ in range(ATTEMPTS):
                link.send(ProbeOrder(address=(listener_host, LISTENER_PORT), seconds=seconds))
                if not ProbeResult.model_validate_json(link.receive()).is_blocked:
                    return Isolation.ABSENT
            if listener_word(listener_host) != word:
                return Isolation.UNKNOWN
            link.send(ProbeOrder())
    except LinkError:
        return Isolation.UNKNOWN
    return Isolation.PROVEN


def policy_problem(policies: Iterable[Document], labels: Mapping[str, str]) -> str | None:
    """Return why a namespace's NetworkPolicies leave some egress to a pod with these labels, if they do."""
    rules_by_policy = {
        policy["metadata"]["name"]: policy["spec"].get("egress")
        for policy in policies
        if "Egress" in policy["spec"]["policyTypes"] and _selects(policy["spec"].get("podSelector", {}), labels)
    }
    for name, rules in rules_by_policy.items():
        if rules:
            return f"the NetworkPolicy {name} allows egress; exclude the pods with {ROLE_LABEL}=training from it"
    return None if rules_by_policy else "no NetworkPolicy denies egress; restore the chart's with `helm upgrade`"


def _selects(selector: Document, labels: Mapping[str, str]) -> bool:
    has_labels = selector.get("matchLabels", {}).items() <= labels.items()
    return has_labels and all(_holds(expression, labels) for expression in selector.get("matchExpressions", ()))


def _holds(expression: Document, labels: Mapping[str, str]) -> bool:
    value = labels.get(expression["key"])
    is_listed = value in expression.get("values", ())
    outcomes = {"In": is_listed, "NotIn": not is_listed, "Exists": value is not None, "DoesNotExist": value is None}
    return outcomes[expression["operator"]]
