"""Let a job that an earlier release has accepted keep the values that it began with.

Its stored spec has all of them. But its manifest, and the resource on a cluster, may leave out a field whose default
has changed since. A job of a release up to 0.5 has no ``status.acceptedBy``.
"""

from copy import deepcopy
from functools import reduce
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods, scripts_of, traits
from fedjob_operator._api.spec import FederatedJobSpec, built_in_model_name
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Document, as_object, dump
from fedjob_protocol.config import DataOverride, DataSpec
from fedjob_protocol.training import Optimizer

_FORMER_DEFAULTS: Final[Document] = {
    "model.initFrom.federatedJob.checkpoint": "Final",
    "model.parameters.adaptRate": None,
    "model.parameters.frozenEmbeddings": None,
    "strategy.maxWeightRatio": 10.0,
    "training.optimizer": dump(Optimizer(name="SGD")),
    "training.batchSize": 32,
    "training.learningRate": 0.1,
    "training.learningRateSchedule": None,
}


def migrate(stored: FederatedJobSpec) -> FederatedJobSpec:
    """Return a stored spec without a limit on weights that had no effect, and that a job of today may not have."""
    if not (scripts_of(stored) or has_on_demand_pods(stored) or traits(stored).keeps_memory):
        return stored
    return stored.model_copy(update={"strategy": stored.strategy.model_copy(update={"max_weight_ratio": None})})


def as_new(spec: FederatedJobSpec) -> FederatedJobSpec:
    """Return a spec with the defaults of fields that a stored spec may lack too, so that parsing cannot add them."""
    parameters = spec.model.parameters
    is_stated = not parameters.keys().isdisjoint({"frozenEmbeddings", "frozen_embeddings"})
    if built_in_model_name(spec) != "text-classifier" or is_stated or parameters.get("lora") is not None:
        return spec
    model = spec.model.model_copy(update={"parameters": {**parameters, "frozenEmbeddings": True}})
    return spec.model_copy(update={"model": model})


def as_begun(spec: FederatedJobSpec, stored: FederatedJobSpec) -> FederatedJobSpec:
    """Return a spec with the former defaults, wherever it has today's and the stored spec has those."""
    document = dump(spec if stored.strategy.max_weight_ratio else migrate(spec))
    begun = dump(stored)
    edited = dump(spec)
    for path, former in _FORMER_DEFAULTS.items():
        *sections, name = path.split(".")
        before, now = (reduce(_section, sections, whole) for whole in (begun, edited))
        if before and before.get(name) == former != now.get(name) and now.get(name) == _default(edited, path):
            section = reduce(_section, sections, document)
            section[name] = former
            if former is None:
                del section[name]
    return FederatedJobSpec.model_validate(document)


def replaces_parameters(status: FederatedJobStatus) -> bool:
    """Return whether a release up to 0.6 has begun a job. Those merged an override's parameters only for tables."""
    return bool(status.layout or status.volume) and status.accepted_by in (None, "0.6.0")


def with_replaced_parameters(data: DataSpec, override: DataOverride | None) -> DataSpec:
    """Return a client's data as such a release has read them, and as sites have approved them."""
    if override is None or override.parameters is None:
        return data
    return data.model_copy(update={"parameters": override.parameters})


def _default(spec: Document, path: str) -> object:
    """Return the value that a field gets today if a spec leaves it out."""
    *sections, name = path.split(".")
    without = deepcopy(spec)
    reduce(_section, sections, without).pop(name, None)
    without["training"].pop("learningRate", None)  # only a default rate has a default schedule
    return reduce(_section, sections, dump(as_new(FederatedJobSpec.model_validate(without)))).get(name)


def _section(document: Document, name: str) -> Document:
    return as_object(document.get(name))
