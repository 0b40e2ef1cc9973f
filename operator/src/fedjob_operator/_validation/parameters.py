"""Check the names and parameters of built-in models, data sets, optimizers and learning-rate schedules.

A manifest selects each of these by ``name``, with free-form ``parameters`` that the CRD cannot check. So the operator
validates them against the built-in's pydantic class before it accepts a job, and the command line does when it reads or
drafts a manifest. A custom trainer may give names its own meaning, so its group is not checked.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import TypeAlias

from pydantic import BaseModel, ValidationError

from fedjob_operator._api.problems import UNKNOWN, Problem, field_names, not_built_in, problems_of
from fedjob_operator._api.resolve import SCHEDULES, CosineSchedule, evaluation_modes, schedule_of
from fedjob_operator._api.spec import FederatedJobSpec, LearningRateSchedule, built_in_model_name
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.workload import rules_of
from fedjob_operator._validation.training import torch_problems
from fedjob_protocol._messages.group_data import united_parameters
from fedjob_protocol._registry.builtin import DATA_SETS, MODELS
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_protocol.config import DataOverride

Known: TypeAlias = Mapping[str, type[BaseModel]]
"""The pydantic class of the parameters of each built-in model, data set or the like, by its name."""


def parameter_problems(path: str, given: Mapping[str, object], kind: type[BaseModel]) -> Iterator[Problem]:
    """Yield the problems of the ``given`` parameters at ``path``, which should match the pydantic class ``kind``."""
    try:
        kind.model_validate(dict(given))
    except ValidationError as error:
        for problem in problems_of(error, kind):
            field = f"{path}.{problem.path}" if problem.path else path
            message = problem.message
            if message == UNKNOWN:  # the class has no such field
                message += f"; known are {', '.join(field_names(kind)) or 'none'}"
            yield Problem(field, message)


def _name_or_parameter_problems(
    path: str, name: str, parameters: Mapping[str, object], known: Known
) -> Iterator[Problem]:
    if name in known:
        yield from parameter_problems(f"{path}.parameters", parameters, known[name])
    else:
        yield not_built_in(f"{path}.name", name, known)


def training_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems of optimizer and schedule. With a custom trainer in all groups, any optimizer is valid."""
    training = spec.training
    has_built_in_trainer = built_in_model_name(spec) is not None
    if has_built_in_trainer:
        yield from _name_or_parameter_problems(
            "spec.training.optimizer", training.optimizer.name, training.optimizer.parameters, rules_of(spec).optimizers
        )
    if training.learning_rate_schedule is not None:
        yield from _schedule_problems(training.learning_rate_schedule, training.learning_rate)


def _schedule_problems(schedule: LearningRateSchedule, learning_rate: float) -> Iterator[Problem]:
    path = "spec.training.learningRateSchedule"
    if problems := list(_name_or_parameter_problems(path, schedule.name, schedule.parameters, SCHEDULES)):
        yield from problems
        return
    parameters = schedule_of(schedule)
    if isinstance(parameters, CosineSchedule) and parameters.min_learning_rate > learning_rate:
        message = f"{parameters.min_learning_rate:g} is more than learningRate ({learning_rate:g})"
        yield Problem(f"{path}.parameters.minLearningRate", message)


def builtin_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield unknown names and wrong parameters of models and data sets, in the order of a manifest.

    Groups with a custom trainer may use any names. External groups may use any data sets, since each of their clients
    is started with its own. The spec must be free of contradictions.
    """
    rules = rules_of(spec)  # those of the job's workload, such as boosted trees
    if problems := list(rules.model_parameter_problems(spec)):
        yield from problems
    elif built_in_model_name(spec) is not None:
        yield from _name_or_parameter_problems("spec.model", spec.model.name, spec.model.parameters, MODELS)
    yield from dict.fromkeys(_data_problems(spec))  # several overrides may inherit one fault
    yield from rules.data_set_problems(spec)
    yield from torch_problems(spec)


def _data_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems of ``spec.data``, and of the sections of groups and evaluator that override it."""
    overrides: dict[str, DataOverride] = {}
    for index, group in enumerate(spec.client_groups):
        if group.trainer is None and group.external is None:
            overrides[f"spec.clientGroups[{index}].data"] = group.data or DataOverride()
    in_use = list(overrides.values())
    if spec.client_groups[0].trainer is None:  # the evaluator uses the trainer of the first group
        evaluator_data = spec.evaluation.data or DataOverride()
        overrides["spec.evaluation.data"] = evaluator_data
        if EvaluationMode.EVALUATOR in evaluation_modes(spec):
            in_use.append(evaluator_data)
    yield from _shared_data_problems(spec, in_use)
    for path, override in overrides.items():
        if override.name is not None:
            yield from _name_or_parameter_problems(path, override.name, override.parameters or {}, DATA_SETS)
        elif override.parameters is not None and spec.data is not None and spec.data.name in DATA_SETS:
            inherited = spec.data.parameters.keys() - override.parameters.keys()
            for problem in parameter_problems("", united_parameters(spec.data, override), DATA_SETS[spec.data.name]):
                name = re.split(r"[.[]", problem.path.removeprefix("."))[0]
                section = "spec.data" if name in inherited else path
                yield Problem(f"{section}.parameters{problem.path}", problem.message)


def _shared_data_problems(spec: FederatedJobSpec, overrides: Sequence[DataOverride]) -> Iterator[Problem]:
    """Yield the problems of ``spec.data``, as far as the overrides leave it in effect for any pod."""
    data = spec.data
    inheriting = [override for override in overrides if override.name is None]
    if data is None or not inheriting:
        return
    lacks_files = data.name in (IMAGES, TEXTS) and not data.path and not data.claim_name
    is_only_at_sites = data.name not in DATA_SETS or lacks_files
    is_evaluator_only_reader = all(group.external is not None for group in spec.client_groups)
    if is_only_at_sites and is_evaluator_only_reader:
        cause = f'the evaluator has no data "{data.name}", only the clients have'
        remedy = "set spec.evaluation.modes to [Clients], or spec.evaluation.data; [] turns evaluation off"
        yield Problem("spec.data.name", f"{cause}; {remedy}")
        return
    are_parameters_used = any(override.parameters is None for override in inheriting)
    parameters = data.parameters if are_parameters_used else {}
    yield from _name_or_parameter_problems("spec.data", data.name, parameters, DATA_SETS)
