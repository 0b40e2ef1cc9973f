"""Refuse the settings that an algorithm's traits rule out, whatever the algorithm is called.

Traits are the facts that an algorithm declares, such as that it trains a model, or needs all sites in each round. Those
of a user's algorithm are in the manifest, so the operator decides by them without running the user's code. Aggregator
and clients check them against the class.

An algorithm ``has_site_code`` if the sites compute more for it than a plain update. It ``reads_each_site`` if it needs
single answers and not only their sum, ``keeps_memory`` if clients keep arrays between rounds, and ``has_queries`` if it
asks all sites several times within a round.

Each `Rule` in the two tables has a condition on the traits, the fields that it then refuses, and the message.
`broken_rules` applies a table before a job is accepted.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple, TypeAlias

from pydantic.alias_generators import to_camel

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import (
    algorithm_title,
    built_in_model,
    clients_per_round,
    group_capacity,
    has_on_demand_pods,
    has_server_app,
    is_secure,
    min_clients,
    min_reports,
    num_clients,
    reads_table,
    traits,
)
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.model_traits import REGRESSIONS
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol._user_code.settings import FLOWER_PACKAGE
from fedjob_protocol.aggregator_api import Weighting
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.config import Device
from fedjob_protocol.training import OPTIMIZERS, UpdateType

_Fields: TypeAlias = Callable[[FederatedJobSpec], Iterable[str]]


class Rule(NamedTuple):
    """A combination that is refused."""

    applies: Callable[[Traits], bool]
    fields: _Fields
    """Returns the paths of the fields that break it."""
    message: str
    """Follows the name of the algorithm. ``{other}`` stands for what a job could use instead of it."""


def _field(path: str, is_set: Callable[[FederatedJobSpec], object]) -> _Fields:
    """Return a function that gives the path of one field of a spec, if the condition holds."""
    return lambda spec: [f"spec.{path}"] if is_set(spec) else []


def _groups(path: str, is_set: Callable[[FederatedJobSpec, ClientGroup], object]) -> _Fields:
    """Return a function that gives the path of a field in each group for which the condition holds."""
    return lambda spec: [
        f"spec.clientGroups[{index}]{path}" for index, group in enumerate(spec.client_groups) if is_set(spec, group)
    ]


def _partial_participation(spec: FederatedJobSpec) -> list[str]:
    """Return the first field that lets a round do without some clients. Later ones may only have inherited that."""
    counts = {
        "spec.clientGroups": num_clients(spec),
        "spec.roundPolicy.clientsPerRound": clients_per_round(spec),
        "spec.roundPolicy.minReports": min_reports(spec),
        "spec.minClients": min_clients(spec),
    }
    capacity = sum(map(group_capacity, spec.client_groups))
    return [path for path, count in counts.items() if count < capacity][:1]


def _weighting_fields(spec: FederatedJobSpec) -> Iterator[str]:
    if spec.strategy.weighting is Weighting.UNIFORM:
        yield "spec.strategy.weighting"
    if spec.strategy.max_examples:
        yield "spec.strategy.maxExamples"


def _prepares_rows(spec: FederatedJobSpec) -> bool:
    """Return whether the job's model would make the sites hold out rows of their tables, or drop some."""
    has_table = any(group.external or reads_table(spec, group) for group in spec.client_groups)
    model = built_in_model(spec)
    has_own_algorithm = bool(model.algorithm)
    return has_table and model.outcome is not Outcome.NONE and not has_own_algorithm


def _has_adapter(group: ClientGroup, *modules: str) -> bool:
    """Return whether a group's trainer, named as ``module:Class``, is from one of these modules."""
    module, _, _ = (group.trainer or "").partition(":")
    return module in modules


def _lacks_table(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    """Return whether a group certainly has no table. The data of custom trainers and external sites are unknown."""
    return not (group.trainer or group.external or reads_table(spec, group))


PRIVACY_RULES: Final = (
    Rule(
        lambda traits: traits.reads_each_site,
        _field("strategy.name", is_secure),
        "compares single updates or answers, which secure aggregation hides; use a mean, such as FedAvg",
    ),
    Rule(
        lambda traits: traits.reads_each_site and not traits.has_site_code,
        _field("strategy.name", lambda spec: differential(spec.privacy, PrivacyUnit.CLIENT) and not is_secure(spec)),
        "takes no mean, to which the noise for clients is added; use one, such as FedAvg",
    ),
    Rule(
        lambda traits: traits.has_site_code,
        _field("strategy.name", lambda spec: spec.privacy and spec.privacy.differential),
        "needs exact sums from the sites, but differential privacy protects only plain updates; use {other}",
    ),
)
TRAINING_RULES: Final = (
    Rule(
        lambda traits: not traits.trains,
        _groups(".data", _lacks_table),
        "needs the data set table; set spec.data.name to table",
    ),
    Rule(
        lambda traits: not traits.trains,
        _groups("", lambda _, group: group.trainer or group.device is Device.GPU or group.gpus),
        "uses neither a custom trainer nor a GPU; remove them, or use {other}",
    ),
    Rule(
        lambda traits: traits.fits_regression,
        _field("model.name", lambda spec: spec.model.name not in REGRESSIONS),
        f"fits {', '.join(REGRESSIONS)}; use one of them, or FedAvg",
    ),
    Rule(
        lambda traits: not traits.trains and not traits.fits_regression,
        _field("model.name", _prepares_rows),
        "uses no model, and one would hold rows out and drop those without a label; set it to none",
    ),
    Rule(
        lambda traits: traits.trains,
        _field("model.name", lambda spec: built_in_model(spec).outcome is Outcome.NONE),
        "trains a model, unless spec.strategy.traits say otherwise; name one",
    ),
    Rule(
        lambda traits: traits.needs_all_sites,
        _partial_participation,
        "needs all clients in each step, up to maxReplicas, but this allows fewer; raise or remove the number",
    ),
    Rule(
        lambda traits: bool(traits.has_queries),
        _field("clientPods", has_on_demand_pods),
        "puts queries to all clients at the same time, so they cannot take turns; remove it",
    ),
    Rule(
        lambda traits: bool(traits.has_queries) and traits.trains,
        _field("training.localBaseline", lambda spec: spec.training.local_baseline),
        "puts queries to all clients, so no client can run it alone; remove it",
    ),
    Rule(
        lambda traits: not traits.trains,
        _field("model.exclude", lambda spec: spec.model.exclude),
        "trains no layers at the clients; remove it",
    ),
    Rule(lambda traits: not traits.trains, _weighting_fields, "counts all rows alike; remove it"),
    Rule(
        lambda traits: not traits.trains,
        _field("training.updateType", lambda spec: spec.training.update_type),
        "sends exact sums, which are never rounded; remove it",
    ),
    Rule(
        lambda traits: traits.trains and traits.keeps_memory,
        _field("training.updateType", lambda spec: spec.training.update_type),
        "keeps arrays at the clients, which would drift from the rounded ones that they send; remove it, or use FedAvg",
    ),
    # Random rounding is right only on average. Most values of Int2 are zero at most clients, and so is their median.
    Rule(
        lambda traits: traits.reads_each_site and not traits.has_site_code,
        _field("training.updateType", lambda spec: spec.training.update_type is UpdateType.INT2),
        "compares single updates, but those of Int2 are so coarse that only their mean is right; use Int4",
    ),
    Rule(
        lambda traits: traits.trains and traits.keeps_memory,
        _field("strategy.maxWeightRatio", lambda spec: spec.strategy.max_weight_ratio),
        "needs constant weights, but this limit depends on who else trains; use spec.strategy.maxExamples",
    ),
    Rule(
        lambda traits: traits.stops_itself,
        _field("evaluation.periodRounds", lambda spec: spec.evaluation.period_rounds > 1),
        "stops by itself, so its last round could go unevaluated; remove it",
    ),
    Rule(
        lambda traits: traits.stops_itself,
        _field("stop", lambda spec: spec.stop),
        "stops by itself when it has its result; remove it",
    ),
    Rule(
        lambda traits: traits.needs_sgd,
        _field("training.optimizer.name", lambda spec: spec.training.optimizer.name in OPTIMIZERS.keys() - {"SGD"}),
        "corrects or counts the steps of SGD; use that optimizer, or another strategy",
    ),
    Rule(
        lambda traits: traits.needs_sgd,
        _groups(".trainer", lambda _, group: _has_adapter(group, FLOWER_PACKAGE, "fedjob_client.sklearn")),
        "corrects or counts the steps of SGD, which this trainer hides; use a TorchTrainer, or another strategy",
    ),
    Rule(
        lambda traits: traits.has_site_code,
        _groups(".trainer", lambda spec, group: has_server_app(spec) and _has_adapter(group, FLOWER_PACKAGE)),
        "cannot be directed by a ServerApp; run the app as a manifest, from `fedjob init --flower`",
    ),
)
CONTRADICTIONS: Final = (
    {"has_site_code": False, "trains": False},
    {"has_site_code": False, "keeps_memory": True},
    {"has_site_code": False, "needs_sgd": True},
    {"has_site_code": False, "has_queries": True},
    {"trains": False, "needs_sgd": True},
)
"""Values that no algorithm can have together."""


def broken_rules(spec: FederatedJobSpec, rules: Iterable[Rule]) -> Iterator[Problem]:
    """Yield a problem for each field that the traits of the job's algorithm rule out."""
    other = "another model" if built_in_model(spec).algorithm else "FedAvg"
    for rule in rules:
        if rule.applies(traits(spec)):
            message = f"{algorithm_title(spec)} {rule.message.format(other=other)}"
            yield from (Problem(path, message) for path in rule.fields(spec))


def declaration_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems of ``spec.strategy.traits`` itself."""
    path = "spec.strategy.traits"
    if spec.strategy.traits is not None and spec.strategy.name in STRATEGIES:
        yield Problem(path, f"are only for your own algorithm, but {spec.strategy.name} is built in; remove them")
    declared = dict(traits(spec))
    for values in CONTRADICTIONS:
        if all(declared[name] == value for name, value in values.items()):
            both = " and ".join(f"{to_camel(name)}: {str(value).lower()}" for name, value in values.items())
            yield Problem(path, f"{both} contradict each other; correct the traits of the class")
