"""Read what ``--set`` means for a Flower app, before the app has a manifest."""

from collections.abc import Sequence
from typing import Any, Final

from fedjob._manifest.overrides import apply_overrides

SERVERS_FIELDS: Final = (
    "model.initFrom",
    "model.exclude",
    "model.parameters",
    "training.parameters",
    "strategy",
    "stop",
    "roundPolicy.clientsPerRound",
    "roundPolicy.overSelect",
    "evaluation.modes",
    "evaluation.periodRounds",
    "clientPods",
    "code.git",
    "privacy.secureAggregation",
    "privacy.differential",
)
"""Fields that conflict with a running `ServerApp`: it decides these things itself, or could not see the replies."""


def overridden(overrides: Sequence[str], field: str) -> Any:
    """Return the value that overrides give to a field of the spec, or ``None``. It is not validated."""
    value: Any = apply_overrides({"spec": {"clientGroups": [{}]}}, overrides)["spec"]
    for name in field.split("."):
        value = value.get(name) if isinstance(value, dict) else None
    return value


def replacing_server(overrides: Sequence[str]) -> list[str]:
    """Return the overridden fields with which a job has to run without its `ServerApp`."""
    fields = [f"spec.{field}" for field in SERVERS_FIELDS if overridden(overrides, field) is not None]
    for index, group in enumerate(_groups(overrides)):
        fields += [f"spec.clientGroups[{index}].{name}" for name in ("external", "maxReplicas") if name in group]
    return fields


def clients_in(overrides: Sequence[str]) -> int | None:
    """Return the number of clients that overrides set."""
    counts = [group.get("replicas") for group in _groups(overrides)]
    total = sum(count for count in counts if isinstance(count, int) and count > 0)
    return total if total > 0 else None


def _groups(overrides: Sequence[str]) -> list[dict[str, Any]]:
    groups = overridden(overrides, "clientGroups")
    return [group for group in groups if isinstance(group, dict)] if isinstance(groups, list) else []
