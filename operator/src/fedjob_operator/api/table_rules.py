"""Settings that do not work with tables, or with the job's algorithm."""

from collections.abc import Iterator

from fedjob_operator.api._trait_rules import TRAINING_RULES, broken_rules, declaration_problems
from fedjob_operator.api.problems import Problem
from fedjob_operator.api.resolve import (
    built_in_model,
    has_formula,
    reads_table,
    traits,
)
from fedjob_operator.api.spec import FederatedJobSpec
from fedjob_protocol._study.table_parameters import contradictions
from fedjob_protocol.tables.summary import Outcome


def table_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems of a spec without `spec_problems`. A member's policy says whether its data are a table."""
    needs_table = built_in_model(spec).needs_table and traits(spec).trains  # the other algorithms have their own rule
    for index, group in enumerate(spec.client_groups):
        if needs_table and group.trainer is None and group.external is None and not reads_table(spec, group):
            message = f"{spec.model.name} needs the data set table; set spec.data.name to table"
            yield Problem(f"spec.clientGroups[{index}].data", message)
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
