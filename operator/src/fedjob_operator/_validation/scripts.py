"""Refuse the settings that a training script cannot follow.

A script runs as a process of its own for each client, and has its own training loop. So it cannot share a process, and
nothing that changes or replaces the loop of a `TorchTrainer` reaches it. The checks run before a job is accepted.
The rules on ``vectorize`` and ``localBaseline`` refuse scripts themselves.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import (
    algorithm_title,
    asks_for_evaluator,
    evaluation_modes,
    has_on_demand_pods,
    nodes_of,
    scripts_of,
    traits,
)
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._validation.training import loop_settings
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.references import is_script
from fedjob_protocol.aggregator_api import Weighting
from fedjob_protocol.config import Device

ONLY_FOR_SCRIPTS: Final = "is only for a script; set trainer to one, such as train.py, or remove it"
NO_HOSTS: Final = "must be 1, since each client runs the script in a process of its own; remove it"
NO_EVALUATOR_FOR_NODES: Final = (
    "has Evaluator, which is one pod, but would run the first group's script of several nodes; set it to [Clients]"
)
NO_SERVERS: Final = "must be 0, since a script cannot predict; get the model with `fedjob model pull`"
NO_WEIGHT_RATIO: Final = (
    "needs the numbers of examples before a round, which scripts and clientPods PerRound do not tell; "
    "use spec.strategy.maxExamples"
)


def script_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the fields that need a script, or contradict one. The CRD states these rules in CEL, too."""
    for position, group in enumerate(spec.client_groups):
        path = f"spec.clientGroups[{position}]"
        has_script = is_script(group.trainer)
        if group.args is not None and not has_script:
            yield Problem(f"{path}.args", ONLY_FOR_SCRIPTS)
        if group.torchrun_processes is not None and not has_script:
            yield Problem(f"{path}.torchrunProcesses", ONLY_FOR_SCRIPTS)
        if nodes_of(group) > 1 and not has_script:
            yield Problem(f"{path}.nodes", ONLY_FOR_SCRIPTS)
        if has_script and group.clients_per_pod not in (None, 1):
            yield Problem(f"{path}.clientsPerPod", NO_HOSTS)
    if nodes_of(spec.client_groups[0]) > 1 and asks_for_evaluator(spec):
        yield Problem("spec.evaluation.modes", NO_EVALUATOR_FOR_NODES)
    if spec.serve.replicas and is_script(spec.client_groups[0].trainer):  # the servers have that group's trainer
        yield Problem("spec.serve.replicas", NO_SERVERS)
    limits_by_median = spec.strategy.max_weight_ratio and spec.strategy.weighting is Weighting.EXAMPLES
    if limits_by_median and (scripts_of(spec) or has_on_demand_pods(spec)):
        yield Problem("spec.strategy.maxWeightRatio", NO_WEIGHT_RATIO)


def script_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the features that do not work if any group runs a script."""
    scripts = scripts_of(spec)
    for position, command in scripts.items():
        path = f"spec.clientGroups[{position}]"
        if any("\0" in argument for argument in command.args):
            yield Problem(f"{path}.args", "has a null character, which no command line can hold; remove it")
        gpus = spec.client_groups[position].gpus
        if 0 < gpus < (command.torchrun_processes or 1):
            cause = f"{command.torchrun_processes}, but gpus is {gpus}, and each process needs its own GPU"
            yield Problem(f"{path}.torchrunProcesses", f"{cause}; make them equal")
        if differential(spec.privacy, PrivacyUnit.RECORD):
            cause = "a script has its own training loop, so its examples cannot be clipped"
            yield Problem(f"{path}.trainer", f"{cause}; use unit Client, or a TorchTrainer")
        if traits(spec).trains and traits(spec).has_queries:  # an analysis refuses every custom trainer
            cause = f"{algorithm_title(spec)} has queries within a round, which a script cannot answer"
            yield Problem(f"{path}.trainer", f"{cause}; use another strategy, or a TorchTrainer")
    if scripts:
        message = "does not reach the training loop of a script; remove it, and set that in the script or its args"
        yield from (Problem(setting, message) for setting in loop_settings(spec))


def evaluator_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield an evaluator that would run the first group's ranks without their GPUs, where NCCL cannot start."""
    group = spec.client_groups[0]
    ranks = group.torchrun_processes or 0
    has_evaluator = EvaluationMode.EVALUATOR in evaluation_modes(spec)
    if has_evaluator and group.gpus and group.device is not Device.CPU and spec.evaluation.gpus < ranks:
        cause = f"{spec.evaluation.gpus}, but the evaluator runs the script of {group.name} with {ranks} processes"
        yield Problem("spec.evaluation.gpus", f"{cause}; set it to {ranks}, or set spec.evaluation.modes to [Clients]")
