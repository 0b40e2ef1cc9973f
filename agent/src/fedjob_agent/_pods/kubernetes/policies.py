"""Read from a namespace's NetworkPolicies whether they let a training pod reach more than the pods of its own slot.

The probe tries only some addresses, so it cannot see a second policy that opens others.
"""

from collections.abc import Iterable, Mapping

from fedjob_agent._pods.kubernetes.api import Document
from fedjob_agent._pods.kubernetes.documents import ROLE_LABEL, SLOT_LABEL


def policy_problem(policies: Iterable[Document], labels: Mapping[str, str], slot: str | None = None) -> str | None:
    """Return why the policies leave a pod with these labels any egress except to its Job's ``slot``, if they do."""
    rules_by_policy = {
        policy["metadata"]["name"]: policy["spec"].get("egress") or ()
        for policy in policies
        if "Egress" in policy["spec"]["policyTypes"] and _selects(policy["spec"].get("podSelector", {}), labels)
    }
    for name, rules in rules_by_policy.items():
        if not all(_stays_in(slot, rule) for rule in rules):
            return f"the NetworkPolicy {name} allows egress; exclude the pods with {ROLE_LABEL}=training from it"
    return None if rules_by_policy else "no NetworkPolicy denies egress; restore the chart's with `helm upgrade`"


def _stays_in(slot: str | None, rule: Document) -> bool:
    """Return whether a rule opens only the pods of a slot in this namespace. One without peers opens all addresses."""
    peers = rule.get("to")
    if slot is None or not peers:
        return False
    if any(peer.keys() != {"podSelector"} for peer in peers):
        return False
    return all(peer["podSelector"].get("matchLabels", {}).get(SLOT_LABEL) == slot for peer in peers)


def _selects(selector: Document, labels: Mapping[str, str]) -> bool:
    has_labels = selector.get("matchLabels", {}).items() <= labels.items()
    return has_labels and all(_holds(expression, labels) for expression in selector.get("matchExpressions", ()))


def _holds(expression: Document, labels: Mapping[str, str]) -> bool:
    value = labels.get(expression["key"])
    is_listed = value in expression.get("values", ())
    outcomes = {"In": is_listed, "NotIn": not is_listed, "Exists": value is not None, "DoesNotExist": value is None}
    return outcomes[expression["operator"]]
