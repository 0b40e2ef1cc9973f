"""Let a job that a release up to 0.5 has accepted keep the values that it began with.

Its stored spec has all of them. But its manifest, and the resource on a cluster, may leave out a field whose default
has changed since. Such a job has no ``status.acceptedBy``.
"""

from functools import reduce
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods, scripts_of, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import Document, as_object, dump

_DEFAULTS: Final[dict[str, tuple[object, object]]] = {
    "strategy.maxWeightRatio": (10.0, None),
    "model.initFrom.federatedJob.checkpoint": ("Final", "Best"),
}
"""The default of 0.5 and today's, for each field in which they differ."""


def migrate(stored: FederatedJobSpec) -> FederatedJobSpec:
    """Return a stored spec without a limit on weights that had no effect, and that a job of today may not have."""
    if not (scripts_of(stored) or has_on_demand_pods(stored) or traits(stored).keeps_memory):
        return stored
    return stored.model_copy(update={"strategy": stored.strategy.model_copy(update={"max_weight_ratio": None})})


def as_begun(spec: FederatedJobSpec, stored: FederatedJobSpec) -> FederatedJobSpec:
    """Return a spec with the stored values, wherever the two differ only by a changed default."""
    document = dump(spec)
    begun = dump(stored)
    for path, defaults in _DEFAULTS.items():
        *sections, name = path.split(".")
        section, before = (reduce(_section, sections, whole) for whole in (document, begun))
        if before and section.get(name) in defaults and before.get(name) in defaults:
            section[name] = before.get(name)
    return FederatedJobSpec.model_validate(document)


def _section(document: Document, name: str) -> Document:
    return as_object(document.get(name))
