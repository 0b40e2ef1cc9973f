"""Values of a spec that depend on several fields: numbers of clients, their indices, weights, learning rates.

The clients of a group with ``external`` are members: other organisations, the sites, run them. A report is a client's
update in a round. Traits are what an algorithm or a model declares about itself, such as whether it trains.

The operator computes the learning rate of each round and sends it with the tasks, so custom trainers have schedules
too. Here r is the round (the first is 1), R the number of rounds, and L the spec's learningRate:

- Constant: L
- Step: L · gamma^floor((r - 1) / everyRounds)
- Exponential: L · gamma^(r - 1)
- Cosine: m + (L - m) / 2 · (1 + cos(π (r - 1) / R)), m = minLearningRate (Loshchilov, Hutter, "SGDR: Stochastic
  Gradient Descent with Warm Restarts", arXiv:1608.03983, equation 5, without restarts)
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Annotated, Any, Final, TypeAlias

from pydantic import Field

from fedjob_operator._api.spec import (
    ClientGroup,
    FederatedJobSpec,
    LearningRateSchedule,
    Strategy,
    Training,
    built_in_model_name,
)
from fedjob_operator._api.status_pods import LayoutEntry
from fedjob_operator._api.types import ClientPods, EvaluationMode, NumRounds, count_of
from fedjob_operator._api.workload import strategy_rules_of
from fedjob_protocol._policy.script_commands import ScriptCommand, processes_per_node, several_nodes
from fedjob_protocol._privacy.group_training import GroupAmount, if_unequal
from fedjob_protocol._privacy.settings import Privacy, secure_aggregation
from fedjob_protocol._registry.algorithm_traits import traits_of
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._registry.references import is_script, module_of
from fedjob_protocol._storage.object_urls import TEST_PATHS
from fedjob_protocol._tables.summary import SURVEYED, TABLE, Outcome
from fedjob_protocol._user_code.settings import FLOWER_PACKAGE
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, StrategySettings, Weighting
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.config import DataOverride, DataSpec
from fedjob_protocol.declaration import ModelTraits
from fedjob_protocol.wire import Message, Number


def group_size(group: ClientGroup) -> int:
    """Return the number of clients that a group has now."""
    if group.external is None:
        return group.replicas or 0
    return max(group.external.min_clients, len(group.external.members))


def group_capacity(group: ClientGroup) -> int:
    """Return the number of client indices reserved for a group: the most clients it will ever have."""
    if group.external is not None:
        return group_size(group)
    return max(group.max_replicas or 0, group_size(group))


def declared_paths(spec: FederatedJobSpec) -> tuple[str, ...]:
    """Return the paths of all data of a job, and of its initial model."""
    paths: list[object] = [spec.model.init_from and spec.model.init_from.file]
    for data in filter(None, (spec.data, spec.evaluation.data, *(group.data for group in spec.client_groups))):
        paths += [data.path, *map((data.parameters or {}).get, TEST_PATHS)]
    return tuple(dict.fromkeys(path for path in paths if path and isinstance(path, str)))


def federation_group(spec: FederatedJobSpec) -> ClientGroup | None:
    """Return the group whose members are the sites of a federation."""
    return next((group for group in spec.client_groups if group.external and group.external.federation), None)


def federation_of(spec: FederatedJobSpec) -> str | None:
    """Return the name of the job's federation."""
    group = federation_group(spec)
    return group.external.federation if group and group.external else None


def project_of(spec: FederatedJobSpec) -> str | None:
    """Return the name of the job's project in its federation."""
    group = federation_group(spec)
    return group.external.project if group and group.external else None


def sites_of(spec: FederatedJobSpec) -> tuple[str, ...]:
    """Return the job's sites in its federation; none until the spec or the job's status lists them."""
    group = federation_group(spec)
    return tuple(group.external.members) if group and group.external else ()


def lacks_sites(spec: FederatedJobSpec) -> bool:
    """Return whether the number of clients is unknown until a hub has listed its sites."""
    externals = [group.external for group in spec.client_groups if group.external]
    return any(external.federation and not external.members for external in externals)


def layout(spec: FederatedJobSpec) -> tuple[LayoutEntry, ...]:
    """Assign consecutive client indices to the groups."""
    return grown_layout((), spec, since=None)


def grown_layout(known: Sequence[LayoutEntry], spec: FederatedJobSpec, *, since: int | None) -> tuple[LayoutEntry, ...]:
    """Return a layout with further indices for the clients that a spec adds from a round on."""
    entries = list(known)
    for group in spec.client_groups:
        counts = [entry.count for entry in known if entry.group == group.name]
        added = group_capacity(group) - sum(counts)
        if not counts or (added > 0 and group.external is None):
            first = sum(entry.count for entry in entries)
            entries.append(LayoutEntry(group=group.name, first=first, count=added, since=since))
    return tuple(entries)


def first_clients(layout: Iterable[LayoutEntry]) -> int:
    """Return the number of client indices with which a job began. Its data stay divided among these."""
    return sum(entry.count for entry in layout if entry.since is None)


def num_clients(spec: FederatedJobSpec) -> int:
    """Return the number of clients in all groups."""
    return sum(group_size(group) for group in spec.client_groups)


def training_of(spec: FederatedJobSpec, group: ClientGroup) -> Training:
    """Return the settings with which the clients of a group train: its own ``training`` overrides ``spec.training``."""
    if group.training is None:
        return spec.training
    return spec.training.model_copy(update=group.training.overrides())


def unequal_amounts(spec: FederatedJobSpec, layout: Sequence[LayoutEntry]) -> tuple[GroupAmount, ...] | None:
    """Return the amount of training of each group that has clients; ``None`` if all train alike."""
    if not any(group.training for group in spec.client_groups):
        return None
    trainings = {group.name: training_of(spec, group) for group in spec.client_groups}
    entries = (entry for entry in layout if entry.count)
    return if_unequal(tuple(GroupAmount.of(trainings[at.group], first=at.first, count=at.count) for at in entries))


def clients_per_round(spec: FederatedJobSpec) -> int:
    """Return the number of reports that close a round; by default all clients."""
    wanted = spec.round_policy.clients_per_round
    return num_clients(spec) if wanted is None else count_of(wanted, num_clients(spec))


def over_select(spec: FederatedJobSpec) -> int:
    """Return the number of participants beyond `clients_per_round`."""
    return count_of(spec.round_policy.over_select, clients_per_round(spec))


def min_reports(spec: FederatedJobSpec) -> int:
    """Return the number of reports that commit a round at its deadline; by default `clients_per_round`."""
    return spec.round_policy.min_reports or clients_per_round(spec)


def min_clients(spec: FederatedJobSpec) -> int:
    """Return the number of clients that must be ready; by default `clients_per_round`."""
    return spec.min_clients or clients_per_round(spec)


def min_sites(spec: FederatedJobSpec) -> int:
    """Return the fewest sites of its federation with which a job can commit rounds."""
    other_clients = num_clients(spec) - len(sites_of(spec))
    return max(min_clients(spec) - other_clients, min_reports(spec) - other_clients, 1)


def has_on_demand_pods(spec: FederatedJobSpec) -> bool:
    """Return whether clients have pods only while they are selected."""
    return spec.client_pods is ClientPods.PER_ROUND


def client_privacy(spec: FederatedJobSpec) -> Privacy | None:
    """Return the settings of privacy if they turn something on."""
    return spec.privacy if spec.privacy and spec.privacy.hides_clients else None


def is_secure(spec: FederatedJobSpec) -> bool:
    """Return whether the job has secure aggregation."""
    return secure_aggregation(spec.privacy) is not None


def algorithm_name(spec: FederatedJobSpec) -> str:
    """Return the name of the job's algorithm: that which its model brings, or else its strategy."""
    return built_in_model(spec).algorithm or spec.strategy.name


def algorithm_title(spec: FederatedJobSpec) -> str:
    """Return the job's algorithm for a message, by the name that the manifest has for it."""
    return f"the model {spec.model.name}" if built_in_model(spec).algorithm else spec.strategy.name


def traits(spec: FederatedJobSpec) -> Traits:
    """Return the traits of the job's algorithm."""
    return traits_of(algorithm_name(spec), spec.strategy.traits)


def strategy_settings(spec: FederatedJobSpec) -> StrategySettings:
    """Return the job's algorithm, as the programs get it."""
    if algorithm := built_in_model(spec).algorithm:
        return StrategySettings(name=algorithm, parameters=dict(spec.model.parameters))
    return StrategySettings(
        name=spec.strategy.name, parameters=dict(spec.strategy.parameters), traits=spec.strategy.traits
    )


def runs_own_code(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    """Return whether the clients of a group run the user's code: a trainer, or the job's algorithm."""
    if group.trainer:
        return True
    has_custom_algorithm = bool(module_of(spec.strategy.name))
    return has_custom_algorithm and traits(spec).has_site_code


def built_in_parameter(strategy: Strategy, name: str, default: Any = None) -> Any:
    """Return a parameter of a built-in strategy. In one of the user's, the name may mean something else."""
    if strategy.name not in STRATEGIES:
        return default
    has_parameter = any(field.alias == name for field in STRATEGIES[strategy.name].model_fields.values())
    return strategy.parameters.get(name, default) if has_parameter else default


def built_in_model(spec: FederatedJobSpec) -> ModelTraits:
    """Return the traits of the job's model; the defaults if only custom trainers use its name."""
    return model_traits(built_in_model_name(spec))


def reads_table(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    """Return whether a group reads the data set ``table``. A custom trainer may mean its own data by that name."""
    return built_in_data(spec, group) == TABLE


def is_surveyed(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    """Return whether a group without a custom trainer reads a table, images or texts."""
    name = built_in_data(spec, group)
    # A member may offer any file under the names images and texts. They mean the built-in data sets only if the model
    # reads those.
    is_built_in = group.external is None or built_in_model(spec).data_set == name
    return name == TABLE or (name in SURVEYED and is_built_in)


def data_set_name(spec: FederatedJobSpec, override: DataSpec | DataOverride | None) -> str | None:
    """Return the data set that the ``data`` of a group or the evaluator names, or else that of the job."""
    if override is not None and override.name:
        return override.name
    return spec.data.name if spec.data else None


def built_in_data(spec: FederatedJobSpec, group: ClientGroup) -> str | None:
    """Return the name of a group's data set, unless it has a custom trainer."""
    return data_set_name(spec, group.data) if group.trainer is None else None


def has_flower_app(spec: FederatedJobSpec) -> bool:
    """Return whether the trainer of any group is a Flower app."""
    return any(group.trainer.startswith(FLOWER_PACKAGE) for group in spec.client_groups if group.trainer)


def has_server_app(spec: FederatedJobSpec) -> bool:
    """Return whether a running ServerApp of Flower sends the settings, and combines the metrics."""
    # Only a job that a ServerApp has started has the parameter `stage`: its number among the jobs of that app.
    return has_flower_app(spec) and "stage" in spec.model.parameters


def script_of(group: ClientGroup) -> ScriptCommand | None:
    """Return the command of a group whose trainer is a script."""
    if group.trainer is None or not is_script(group.trainer):
        return None
    nodes = several_nodes(group.nodes)
    return ScriptCommand(group.trainer, group.args or (), processes_of(group), nodes)


def processes_of(group: ClientGroup) -> int | None:
    """Return the processes that torchrun starts in each pod of a group; ``None`` if plain Python runs its trainer."""
    return processes_per_node(group.torchrun_processes, nodes=group.nodes, gpus=group.gpus)


def nodes_of(group: ClientGroup) -> int:
    """Return the number of pods that each client of a group has."""
    return group.nodes or 1


def scripts_of(spec: FederatedJobSpec) -> dict[int, ScriptCommand]:
    """Return the command of each group whose trainer is a script, by the position of the group."""
    commands = enumerate(map(script_of, spec.client_groups))
    return {position: command for position, command in commands if command}


def evaluates_apart(spec: FederatedJobSpec) -> bool:
    """Return whether the clients keep their pods during an evaluation, but have no part in it."""
    return evaluation_modes(spec) == (EvaluationMode.EVALUATOR,) and not has_on_demand_pods(spec)


def only_clients_can_evaluate(spec: FederatedJobSpec) -> bool:
    """Return whether an evaluator, which is a single pod, would lack personal layers or further nodes."""
    return bool(spec.model.exclude) or nodes_of(spec.client_groups[0]) > 1


def evaluation_modes(spec: FederatedJobSpec) -> tuple[EvaluationMode, ...]:
    """Return who evaluates: the clients instead of an evaluator if only they have the data or the whole model."""
    if built_in_model(spec).outcome is Outcome.NONE:
        return ()
    if only_clients_can_evaluate(spec) and spec.evaluation.modes:
        return (EvaluationMode.CLIENTS,)
    has_shared_file = spec.data is not None and (spec.data.path or spec.data.claim_name) is not None
    evaluator_has_data = spec.evaluation.data is not None or has_shared_file
    if not spec.evaluation.modes or evaluator_has_data:
        return spec.evaluation.modes
    if not traits(spec).trains or is_surveyed(spec, spec.client_groups[0]):
        return (EvaluationMode.CLIENTS,)
    return spec.evaluation.modes


def asks_for_evaluator(spec: FederatedJobSpec) -> bool:
    """Return whether a manifest means the evaluator, rather than only having it by default."""
    evaluation = spec.evaluation
    return len(evaluation.modes) > 1 or (evaluation.data is not None and EvaluationMode.EVALUATOR in evaluation.modes)


def evaluates_initial_model(spec: FederatedJobSpec) -> bool:
    """Return whether the spec asks for an evaluation of round 0."""
    return bool(spec.evaluation.initial_model) or spec.rounds == 0


def kept_rounds(spec: FederatedJobSpec) -> range:
    """Return the rounds whose models ``keepEveryRounds`` keeps."""
    period = spec.aggregator.storage.keep_every_rounds
    return range(period, spec.rounds + 1, period) if period else range(0)


def planned_rounds(spec: FederatedJobSpec) -> int | None:
    """Return the number of rounds that progress is measured against; ``None`` if ``spec.rounds`` is only a limit."""
    return strategy_rules_of(spec).planned_rounds(spec)


def rounds_text(spec: FederatedJobSpec, count: int, total: int | None = None) -> str:
    """Return a job's progress, such as ``3/20``, or ``3`` if it has no planned number of rounds."""
    planned = planned_rounds(spec)
    if planned is None:
        return str(count)
    return f"{count}/{total or planned}"


def yields_model(spec: FederatedJobSpec) -> bool:
    """Return whether the job's checkpoints are models, rather than the state of an analysis."""
    return strategy_rules_of(spec).yields_model


def data_sections(spec: FederatedJobSpec) -> dict[str, DataSpec | DataOverride]:
    """Return ``spec.data`` and the ``data`` of each group by their paths, as far as they are set."""
    sections: dict[str, DataSpec | DataOverride | None] = {"spec.data": spec.data}
    sections |= {f"spec.clientGroups[{index}].data": group.data for index, group in enumerate(spec.client_groups)}
    return {path: data for path, data in sections.items() if data is not None}


def data_name_path(index: int, group: ClientGroup) -> str:
    """Return the path of the section that names the data set of a group: its own ``data``, or the job's."""
    if group.data is not None and group.data.name is not None:
        return f"spec.clientGroups[{index}].data"
    return "spec.data"


def takes_mean(strategy: Strategy) -> bool:
    """Return whether a strategy computes a mean of the updates, as custom ones do, and so trusts its clients."""
    declared = traits_of(strategy.name, strategy.traits)
    compares_updates = declared.reads_each_site and not declared.has_site_code  # as the median and Krum do
    return not compares_updates


def update_weighting(spec: FederatedJobSpec) -> Weighting:
    """Return how the aggregator weights the updates of a round."""
    follows_flower = built_in_parameter(spec.strategy, "flowerArithmetic")
    if follows_flower and built_in_parameter(spec.strategy, "byzantine") is not None:
        return spec.strategy.weighting  # Flower's Krum takes a weighted mean of the updates that it selects
    reads_weights = takes_mean(spec.strategy) or spec.strategy.name not in STRATEGIES
    return spec.strategy.weighting if reads_weights and traits(spec).trains else Weighting.UNIFORM


def weight_limit(strategy: Strategy, announced: Iterable[int | None]) -> int | None:
    """Return the largest number of examples that an update can count with; ``None`` if there is no limit.

    The lower median of the announced numbers is honest as long as most clients are.

    Args:
        strategy: ``maxWeightRatio`` limits the ratio to the median, ``maxExamples`` the number itself.
        announced: Numbers of examples that the clients announced. ``None``, for a client that announces none, counts
            as the largest number, so that the limit never follows from the announcements of a minority.
    """
    if strategy.max_weight_ratio is None:
        return strategy.max_examples
    with_data = (count for count in announced if count != 0)
    counts = sorted(MAX_EXAMPLES if count is None else min(max(count, 1), MAX_EXAMPLES) for count in with_data)
    median = counts[(len(counts) - 1) // 2] if counts else MAX_EXAMPLES
    limit = min(int(strategy.max_weight_ratio * median), strategy.max_examples or MAX_EXAMPLES)
    return limit if limit < MAX_EXAMPLES else None


Factor = Annotated[Number, Field(gt=0, le=1)]


class ConstantSchedule(Message):
    """Keep the learning rate constant."""


class StepSchedule(Message):
    """Multiply the learning rate by gamma after every so many rounds."""

    every_rounds: NumRounds
    """Rounds between two steps."""
    gamma: Factor = 0.1
    """Factor of a step, more than 0 and at most 1. Default 0.1."""


class ExponentialSchedule(Message):
    """Multiply the learning rate by gamma after every round."""

    gamma: Factor
    """Factor of a round, more than 0 and at most 1."""


class CosineSchedule(Message):
    """Reduce the learning rate to minLearningRate along half a cosine over all rounds."""

    min_learning_rate: Number = Field(default=0.0, ge=0, le=1_000_000)
    """Learning rate at the end. Default 0."""


Schedule: TypeAlias = ConstantSchedule | StepSchedule | ExponentialSchedule | CosineSchedule

SCHEDULES: Final[Mapping[str, type[Schedule]]] = MappingProxyType(
    {
        "Constant": ConstantSchedule,
        "Cosine": CosineSchedule,
        "Exponential": ExponentialSchedule,
        "Step": StepSchedule,
    }
)
"""Parameters of every schedule."""


def schedule_of(given: LearningRateSchedule | None) -> Schedule:
    """Return the schedule of a validated spec; by default the learning rate is constant."""
    if given is None:
        return ConstantSchedule()
    return SCHEDULES[given.name].model_validate(dict(given.parameters))


SMALLEST: Final = 1e-30
"""Lower bound of all schedules: a learning rate is more than 0."""
DIGITS: Final = 12
"""Significant digits of a learning rate. The last bit of a cosine differs between machines, and tasks must not."""


def learning_rate(spec: FederatedJobSpec, round_number: int) -> float:
    """Return the learning rate of a round, from 1."""
    base = spec.training.learning_rate
    passed = round_number - 1
    match schedule_of(spec.training.learning_rate_schedule):
        case ConstantSchedule():
            return base
        case StepSchedule(every_rounds=every, gamma=gamma):
            rate = base * gamma ** (passed // every)
        case ExponentialSchedule(gamma=gamma):
            rate = base * gamma**passed
        case CosineSchedule(min_learning_rate=least):
            rate = least + (base - least) / 2 * (1 + math.cos(math.pi * min(passed / max(spec.rounds, 1), 1.0)))
    return float(f"{max(rate, SMALLEST):.{DIGITS}g}")
