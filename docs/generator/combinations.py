"""The page of the features that combine. Each cell is the answer of the rules to a small manifest."""

from collections.abc import Mapping
from itertools import combinations_with_replacement
from typing import Any, Final

from fedjob._manifest.fields import merged
from fedjob._manifest.reading import with_layout
from fedjob_client.errors import RefusedError
from fedjob_client.site import Site
from fedjob_client.site._algorithms import check_algorithm
from fedjob_client.site.policy import PLAIN_UPDATES, Required, SecureRule
from fedjob_operator.api.rules import spec_problems, unsupported_on_cluster
from fedjob_operator.api.v1alpha1 import API_VERSION, KIND, FederatedJob
from fedjob_operator.build.config import client_config
from fedjob_operator.core.observed import PodRole
from fedjob_protocol._models import MODEL_OF_ALGORITHM
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.algorithms._declared import traits_of
from fedjob_protocol.algorithms._references import traits_line
from fedjob_protocol.builtin import STRATEGIES, TRAITS
from generator.markdown import code, page, table

_NOISE: Final = {"noiseMultiplier": 1, "maxEpsilon": 8}
_SECURE: Final[dict[str, Any]] = {"privacy": {"secureAggregation": {}}}
_MEMBERS: Final = {"group": {"replicas": None, "external": {"minClients": 8}}}
_TABLES: Final = {"data": {"name": "table", "parameters": {"label": "ill", "positive": [1]}}}
_DEMAND: Final = "a site's `require.secureAggregation`"
FEATURES: Final[Mapping[str, Mapping[str, Any]]] = {
    "secure aggregation": _SECURE,
    _DEMAND: _SECURE | _MEMBERS,
    "privacy for records": {"privacy": {"differential": {"unit": "Record", **_NOISE}}},
    "privacy for clients": {
        "privacy": {"differential": {"unit": "Client", **_NOISE}},
        "strategy": {"weighting": "Uniform"},
    },
    "some clients per round": {"roundPolicy": {"clientsPerRound": 6}},
    "hosts (`clientsPerPod`)": {"group": {"clientsPerPod": 2}},
    "members (`external`)": _MEMBERS,
    "`clientPods: PerRound`": {"clientPods": "PerRound"},
    "tables": _TABLES,
    "other data": {"data": {"name": "digits"}},
    "evaluation by clients": {"evaluation": {"modes": ["Clients"]}},
    "`evaluation.periodRounds`": {"evaluation": {"periodRounds": 2}},
    "the optimizer Adam": {"training": {"optimizer": {"name": "Adam"}}},
    "your own trainer": {"group": {"trainer": "own:Trainer"}},
    "a Flower app": {"group": {"trainer": "fedjob_client.flower:App"}},
    "`SklearnTrainer`": {"group": {"trainer": "fedjob_client.sklearn:SklearnTrainer"}},
    "`device: GPU`": {"group": {"device": "GPU"}},
    "`stop`": {
        "stop": {"target": 0.1},
        "objective": {"metric": "loss", "mode": "Min"},
        "evaluation": {"modes": ["Evaluator"], "data": {"path": "/public"}},
    },
    "`model.exclude`": {"model": {"exclude": ["b"]}},
    "`weighting: Uniform`": {"strategy": {"weighting": "Uniform"}},
}
"""Changes of a spec; ``group`` stands for its only client group."""


def combinations() -> str:
    """Return the page."""
    kinds: dict[Traits, list[str]] = {}
    for name, traits in TRAITS.items():
        kinds.setdefault(traits, []).append(name)
    built_in = {", ".join(names): _simplest(names) for names in kinds.values()}
    single = [Traits(), *(Traits(**{name: not field.default}) for name, field in Traits.model_fields.items())]
    own = {code(traits_line(each).removeprefix("traits: ")): {"name": "own:Class", "traits": each} for each in single}
    return page(
        "Which features combine",
        'Each entry is the answer of the rules to a small manifest. "yes" means that it is accepted; a refusal comes '
        "before round 1. A manifest does not show the base class or the optimizer of your own trainer, so its clients "
        "check those.",
        "## Built-in strategies",
        _matrix(built_in),
        "## Your own algorithm",
        "A feature is refused if one of the algorithm's [traits](algorithms.md#traits) rules it out. Each column "
        "differs from the default in one trait. A `MeanStrategy` counts as FedAvg, and a `RobustStrategy` as Median.",
        _matrix(own),
        "## Pairs of features",
        "With FedAvg, these pairs are refused.",
        table(("feature", "with", "refusal"), _refused_pairs()),
    )


def _simplest(names: list[str]) -> dict[str, Any]:
    name = min(names, key=lambda name: len(STRATEGIES[name].model_fields))
    fields = STRATEGIES[name].model_fields.values()
    return {"name": name, "parameters": {field.alias: field.examples[0] for field in fields if field.examples}}


def _matrix(strategies: Mapping[str, dict[str, Any]]) -> str:
    for strategy in strategies.values():
        if problem := _refusal(strategy):
            raise ValueError(f"the plain manifest for {strategy} is refused, so its column would be wrong: {problem}")
    rows = [[name, *("**no**" if _refusal(each, name) else "yes" for each in strategies.values())] for name in FEATURES]
    return table(("feature", *strategies), rows)


def _refused_pairs() -> list[tuple[str, str, str]]:
    pairs = combinations_with_replacement([name for name in FEATURES if name != _DEMAND], 2)
    return [(*pair, code(problem)) for pair in pairs if (problem := _refusal({"name": "FedAvg"}, *pair))]


def _refusal(strategy: dict[str, Any], *features: str) -> str | None:
    job = _job(strategy, features)
    if problems := spec_problems(job.spec) or unsupported_on_cluster(job.spec):
        return str(problems[0])
    if _DEMAND in features:
        demand = Required(secure_aggregation=SecureRule.model_construct(parties={}))
        site = Site.model_construct(algorithms=(PLAIN_UPDATES, strategy["name"]), require=demand)
        try:
            check_algorithm(site, client_config(with_layout(job), role=PodRole.CLIENT, index=0))
        except RefusedError as error:
            return str(error)
    return None


def _job(strategy: dict[str, Any], features: tuple[str, ...]) -> FederatedJob:
    spec: dict[str, Any] = {"rounds": 3, "model": {"name": "logistic"}, "evaluation": {"modes": []}}
    spec |= {"group": {"name": "sites", "replicas": 8}, "strategy": strategy}
    traits = traits_of(strategy["name"], strategy.get("traits"))
    spec |= FEATURES["other data" if traits.trains else "tables"]
    if not traits.trains and not traits.fits_regression:
        spec["model"] = {"name": MODEL_OF_ALGORITHM.get(strategy["name"], "none")}
    for name in features:
        spec = merged(spec, FEATURES[name], None) | {"data": FEATURES[name].get("data", spec["data"])}
    if "formula" in strategy.get("parameters", {}):  # it names the outcome
        spec["data"] = {"name": spec["data"]["name"]}
    if "privacy" in spec and spec["data"]["name"] == "table":
        spec["privacy"]["columns"] = [{"name": "age", "mean": 50, "scale": 10}]
    spec["clientGroups"] = [spec.pop("group")]
    return FederatedJob.from_document(
        {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "a"}, "spec": spec}
    )
