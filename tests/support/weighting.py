"""Give the masked jobs of tests the weighting of the plain jobs that they are compared with."""

from typing import Any


def weighted(spec: Any) -> Any:
    """Return a spec that states its weighting if it has secure aggregation."""
    privacy = spec.get("privacy")
    strategy = spec.get("strategy") or {}
    if not isinstance(privacy, dict) or privacy.get("secureAggregation") is None or not isinstance(strategy, dict):
        return spec
    if (privacy.get("differential") or {}).get("unit") == "Client":
        return spec
    return {**spec, "strategy": {"weighting": "Examples", **strategy}}


NOISE = {"noiseMultiplier": 1, "maxEpsilon": 8}
OWN = "own:Algorithm"
NEEDS_STATEMENT = {
    "the default strategy": ({}, True),
    "another mean": ({"strategy": {"name": "Scaffold"}}, True),
    "an algorithm that trains": ({"strategy": {"name": OWN, "traits": {}}}, True),
    "a trainer that calls its model trees": (
        {"model": {"name": "trees"}, "clientGroups": [{"name": "c", "replicas": 3, "trainer": "own:Trainer"}]},
        True,
    ),
    "noise for records": ({"privacy": {"secureAggregation": {}, "differential": {"unit": "Record", **NOISE}}}, True),
    "noise for clients": ({"privacy": {"secureAggregation": {}, "differential": {"unit": "Client", **NOISE}}}, False),
    "equal weights": ({"strategy": {"weighting": "Uniform"}}, False),
    "weights by examples": ({"strategy": {"weighting": "Examples"}}, False),
    "no masks": ({"privacy": None}, False),
    "no mean": ({"strategy": {"name": "Median"}}, False),
    "Newton": ({"strategy": {"name": "Newton"}}, False),
    "a study": ({"strategy": {"name": "Study", "parameters": {"formula": "y ~ x"}}}, False),
    "trees": ({"model": {"name": "trees"}}, False),
    "an analysis": ({"strategy": {"name": OWN, "traits": {"trains": False}}}, False),
}
"""Changes of `masked`, and whether the job is then refused for the lack of a weighting."""


def masked(**changes: Any) -> dict[str, Any]:
    """Return a job with secure aggregation that states no weighting by itself. ``None`` removes a field."""
    spec = {
        "rounds": 1,
        "model": {"name": "softmax"},
        "data": {"name": "digits", "partition": {"scheme": "IID"}},
        "clientGroups": [{"name": "clients", "replicas": 3}],
        "privacy": {"secureAggregation": {}},
    } | changes
    spec = {name: value for name, value in spec.items() if value is not None}
    return {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "job"}, "spec": spec}
