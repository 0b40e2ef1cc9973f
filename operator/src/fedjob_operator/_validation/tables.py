"""Settings that do not work with tables, or with the job's algorithm."""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import (
    built_in_data,
    built_in_model,
    client_privacy,
    has_formula,
    reads_table,
    traits,
)
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._validation.traits import TRAINING_RULES, broken_rules, declaration_problems
from fedjob_protocol._messages.group_data import united_parameters
from fedjob_protocol._tables.summary import IMAGES, TEXTS, Outcome
from fedjob_protocol.config import DataOverride
from fedjob_workloads._studies.rules import contradictions
from fedjob_workloads._trees.rules import ignored_settings, pairing_problems


def table_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems of a spec without `spec_problems`. A member's policy says whether its data are a table."""
    if problems := list(pairing_problems(spec)):
        yield from problems
        return
    yield from ignored_settings(spec)
    needs_table = built_in_model(spec).needs_table and traits(spec).trains  # the other algorithms have their own rule
    for index, group in enumerate(spec.client_groups):
        if needs_table and group.trainer is None and group.external is None and not reads_table(spec, group):
            message = f"{spec.model.name} needs the data set table; set spec.data.name to table"
            yield Problem(f"spec.clientGroups[{index}].data", message)
    yield from dict.fromkeys(_example_problems(spec))
    yield from list(declaration_problems(spec)) or broken_rules(spec, TRAINING_RULES)
    if has_formula(spec):
        groups = {f"spec.clientGroups[{index}]": group.data for index, group in enumerate(spec.client_groups)}
        for path, data in {"spec": spec.data, **groups}.items():
            found = contradictions(data.parameters or {}) if data else ()
            yield from (Problem(f"{path}.data.parameters.{name}", text) for name, text in found)
    if built_in_model(spec).outcome is Outcome.NONE:
        given = {
            "spec.model.initFrom": spec.model.init_from,
            "spec.evaluation.data": spec.evaluation.data,
            "spec.objective": spec.objective,
            "spec.serve.replicas": spec.serve.replicas,
        }
        yield from (Problem(path, "needs a model, but it is none; remove it") for path, value in given.items() if value)


def _example_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems of pictures and texts with a built-in model. A member's policy has its own parameters."""
    model, own = built_in_model(spec), spec.model.name
    for index, group in enumerate(spec.client_groups):
        name, override = built_in_data(spec, group), group.data or DataOverride()
        if group.external or name not in (IMAGES, TEXTS) or model.data_set not in (None, name):
            continue
        path = "spec.data" if override.name is None else f"spec.clientGroups[{index}].data"
        given = united_parameters(spec.data, override)
        if model.data_set is None:
            other = "image-classifier" if name == IMAGES else "text-classifier or language-model"
            yield Problem(f"{path}.name", f"the model {own} cannot read {name}; use the model {other}")
        elif name == TEXTS and (given.get("label") is None) != model.generates_text:
            found = "learns no label; remove it" if model.generates_text else "needs it; name the column of the classes"
            yield Problem(f"{path}.parameters.label", f"the model {own} {found}")
        elif client_privacy(spec) and not model.generates_text and not given.get("classes"):
            remedy = "with secure aggregation or differential privacy no site tells its labels, so list them here"
            yield Problem(f"{path}.parameters.classes", f"missing; {remedy}")
