"""Check that a job's model, algorithm and data go together.

`table_problems` runs before a job is accepted, and when the command line drafts one. It combines the rules of the job's
workload, such as boosted trees, with those that follow from traits: the facts that models and algorithms declare about
themselves. The data of external groups are not checked: each site's policy says what they are.
"""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import (
    algorithm_title,
    built_in_data,
    built_in_model,
    data_name_path,
    data_sections,
    reads_table,
    traits,
)
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.workload import rules_of, strategy_rules_of
from fedjob_operator._validation.traits import TRAINING_RULES, broken_rules, declaration_problems
from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol._registry.model_traits import DEFAULT_STRATEGY, MODEL_OF_ALGORITHM
from fedjob_protocol._tables.summary import IMAGES, TEXTS, Outcome


def table_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the conflicts between model, algorithm and data in a spec without `spec_problems`."""
    if mismatch := _strategy_mismatch(spec):
        yield Problem("spec.strategy.name", mismatch)
        return  # the other rules would only repeat it
    yield from rules_of(spec).setting_problems(spec)
    yield from _missing_tables(spec)
    yield from dict.fromkeys(_unreadable_data(spec))  # groups that share spec.data have the same problem
    if wrong_traits := list(declaration_problems(spec)):
        yield from wrong_traits
    else:
        yield from broken_rules(spec, TRAINING_RULES)
    for path, data in data_sections(spec).items():
        for name, message in strategy_rules_of(spec).data_parameter_problems(data.parameters or {}):
            yield Problem(f"{path}.parameters.{name}", message)
    if built_in_model(spec).outcome is Outcome.NONE:
        with_model = {
            "spec.model.initFrom": spec.model.init_from,
            "spec.evaluation.data": spec.evaluation.data,
            "spec.objective": spec.objective,
            "spec.serve.replicas": spec.serve.replicas,
        }
        message = "needs a model, but it is none; remove it"
        yield from (Problem(field, message) for field, is_set in with_model.items() if is_set)


def _strategy_mismatch(spec: FederatedJobSpec) -> str | None:
    """Return a message if a model and an algorithm that work only with each other are not used together."""
    strategy = spec.strategy.name
    algorithm = built_in_model(spec).algorithm
    if algorithm and strategy not in (algorithm, DEFAULT_STRATEGY):
        conflict = f"{algorithm_title(spec)} has its own algorithm, {algorithm}, and cannot use {strategy}"
        return f"{conflict}; remove spec.strategy"
    if not algorithm and strategy in MODEL_OF_ALGORITHM:
        model = MODEL_OF_ALGORITHM[strategy]
        remedy = f"set spec.model.name to {model} and name no trainer, or use another strategy"
        return f"{strategy} works only with the built-in model {model}; {remedy}"
    return None


def _missing_tables(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the groups without a table for a model that needs one. Algorithms that do not train have their own rule."""
    if not built_in_model(spec).needs_table or not traits(spec).trains:
        return
    for index, group in enumerate(spec.client_groups):
        if group.trainer is None and group.external is None and not reads_table(spec, group):
            message = f"{spec.model.name} needs the data set table; set spec.data.name to table"
            yield Problem(f"spec.clientGroups[{index}].data", message)


def _unreadable_data(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the groups that have images or texts, if the built-in model reads neither."""
    reads_images_or_texts = built_in_model(spec).data_set is not None
    if reads_images_or_texts:
        return
    for index, group in enumerate(spec.client_groups):
        data_set = built_in_data(spec, group)
        if group.external or data_set not in (IMAGES, TEXTS):
            continue
        readers = [name for name, model in MODEL_TRAITS.items() if model.data_set == data_set]
        readers.sort(key=lambda name: MODEL_TRAITS[name].generates_text)  # suggest classifiers first
        remedy = f"use the model {' or '.join(readers)}" if readers else "use a trainer of your own"
        message = f"the model {spec.model.name} cannot read {data_set}; {remedy}"
        yield Problem(f"{data_name_path(index, group)}.name", message)
