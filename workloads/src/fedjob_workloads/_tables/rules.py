"""Check that a private job on tables states all that the sites would otherwise report.

With secure aggregation or differential privacy, no site tells its columns, categories or classes. The manifest has to
list them, in ``spec.privacy.columns`` and ``data.parameters``. The check runs before a job is accepted. It covers only
what the manifest shows: the policy of an external site may make any data a table, and may fix its parameters.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from typing_extensions import override

from fedjob_operator._api.problems import Problem, comparable_name, show
from fedjob_operator._api.resolve import built_in_model, evaluation_modes, reads_table, traits
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.workload import WorkloadRules, rules_of
from fedjob_protocol._messages.group_data import effective_data, united_parameters
from fedjob_protocol._privacy.settings import Privacy, PrivacyUnit, differential
from fedjob_protocol._tables.summary import TABLE, Outcome
from fedjob_protocol.config import DataOverride

_COLUMNS: Final = "spec.privacy.columns"
_NOT_TOLD: Final = "missing; with secure aggregation or differential privacy no site tells"


class TableRules(WorkloadRules):
    """The part ``rules`` of tables."""

    @override
    def privacy_problems(self, spec: FederatedJobSpec, privacy: Privacy, /) -> Iterator[Problem]:
        yield from _column_problems(privacy)
        yield from _missing_or_needless_columns(spec, privacy)
        yield from dict.fromkeys(_group_problems(spec, privacy))  # groups that share spec.data have the same problems


RULES: Final = TableRules()


def _column_problems(privacy: Privacy) -> Iterator[Problem]:
    columns = privacy.columns or ()
    if duplicate := _first_duplicate(column.name for column in columns):
        yield Problem(_COLUMNS, f"{show(duplicate)} is listed twice; letter case and blanks make no difference")
    for index, column in enumerate(columns):
        path = f"{_COLUMNS}[{index}]"
        scaling = {"mean": column.mean, "scale": column.scale}
        if column.categories is None:  # a column of numbers
            missing = [field for field, value in scaling.items() if value is None]
            if privacy.differential and missing:
                cause = f"{show(column.name)} has no {' and '.join(missing)}, and differential privacy computes none"
                yield Problem(path, f"{cause}; state rough values from public knowledge, not from the data")
            continue
        if duplicate := _first_duplicate(column.categories):
            yield Problem(f"{path}.categories", f"{show(duplicate)} is listed twice")
        for field, value in scaling.items():
            if value is not None:
                message = f"is only for numbers, but {show(column.name)} has categories; remove it"
                yield Problem(f"{path}.{field}", message)


def _missing_or_needless_columns(spec: FederatedJobSpec, privacy: Privacy) -> Iterator[Problem]:
    needs_tables = not traits(spec).trains  # an algorithm without local training works only on tables
    has_tables = needs_tables or any(reads_table(spec, group) for group in spec.client_groups)
    may_have_tables = has_tables or any(group.trainer or group.external for group in spec.client_groups)
    if has_tables and not privacy.columns:
        example = '[{name: age}, {name: sex, categories: ["f", "m"]}]'
        yield Problem(_COLUMNS, f"{_NOT_TOLD} its columns, so list them: {example}")
    if privacy.columns and not may_have_tables:
        yield Problem(_COLUMNS, f"are only for the data set {TABLE}; remove them")


def _group_problems(spec: FederatedJobSpec, privacy: Privacy) -> Iterator[Problem]:
    for index, group in enumerate(spec.client_groups):
        if effective_data(spec.data, group.data).name != TABLE:
            continue
        if group.trainer and not privacy.columns:  # a custom trainer may mean its own data by that name
            continue
        override = group.data or DataOverride()
        parameters = united_parameters(spec.data, override)
        problems = [*_unstated_outcome(spec, group, parameters), *_leaking_parameters(spec, privacy, parameters)]
        for name, message in problems:
            has_own_data_set = spec.data is None or override.name is not None
            is_in_group = has_own_data_set or name in (override.parameters or {})
            section = f"spec.clientGroups[{index}].data" if is_in_group else "spec.data"
            yield Problem(f"{section}.parameters.{name}", message)
        has_known_outcome = group.trainer is None and built_in_model(spec).outcome is not Outcome.NONE
        if privacy.columns and has_known_outcome:
            yield from _listed_outcome_problems(spec, privacy, parameters)


def _unstated_outcome(
    spec: FederatedJobSpec, group: ClientGroup, parameters: Mapping[str, Any]
) -> Iterator[tuple[str, str]]:
    """Yield the name and the message of each parameter that has to state the outcome or its classes, but does not."""
    outcome = built_in_model(spec).outcome
    if outcome is Outcome.NONE:
        return
    required = ["time", "event"] if outcome is Outcome.SURVIVAL else ["label"]
    for name in required:
        column = parameters.get(name)
        if column is None:
            if group.external is None:  # an external site may name the column in its policy
                yield name, f"{_NOT_TOLD} its columns, so name this one"
        elif not isinstance(column, str | bool):  # YAML reads the name y as true
            rule = "with secure aggregation or differential privacy the column needs its name, as a string"
            yield name, f"{show(column)} is a number, but {rule}"
    is_classifier = group.trainer is None and outcome is Outcome.CLASSES
    states_classes = parameters.get("classes") or parameters.get("positive")
    if is_classifier and group.external is None and not states_classes:
        remedy = rules_of(spec).missing_classes_remedy(parameters)
        if remedy is not None:
            yield "classes", f"{_NOT_TOLD} its labels, so {remedy}"


def _leaking_parameters(
    spec: FederatedJobSpec, privacy: Privacy, parameters: Mapping[str, Any]
) -> Iterator[tuple[str, str]]:
    """Yield the name and the message of each parameter that would defeat differential privacy."""
    if privacy.differential and parameters.get("classWeights") == "Balanced":
        yield "classWeights", "Balanced needs exact counts, which differential privacy rules out; state the weights"
    if not differential(privacy, PrivacyUnit.RECORD):
        return
    if parameters.get("missing") == "Drop":
        yield "missing", "Drop makes the public number of rows depend on their cells; use Fill"
    holds_nothing_out = parameters.get("heldOut") == 0 and not parameters.get("testPath")
    if holds_nothing_out and EvaluationMode.CLIENTS in evaluation_modes(spec):
        remedy = "hold rows out, or set spec.evaluation.modes to []"
        yield "heldOut", f"0, so the clients would send exact metrics of their protected rows; {remedy}"


def _listed_outcome_problems(
    spec: FederatedJobSpec, privacy: Privacy, parameters: Mapping[str, Any]
) -> Iterator[Problem]:
    """Check the outcome's entry among the columns. Only a numeric label has one, for its mean and scale."""
    listed = {comparable_name(column.name): column for column in privacy.columns or ()}
    for name in ("label", "time", "event"):
        value = parameters.get(name)
        if not isinstance(value, str):
            continue
        column = listed.get(comparable_name(value))
        has_numeric_label = built_in_model(spec).outcome is Outcome.VALUES
        if not has_numeric_label:
            if column:
                yield Problem(_COLUMNS, f"{show(value)} is the {name}, not an input; remove it from the list")
        elif column and column.categories:
            yield Problem(
                _COLUMNS, f"{show(value)} is the label of a {spec.model.name} model, so it cannot have categories"
            )
        elif column is None and privacy.differential:
            cause = f"the label {show(value)} is missing, and differential privacy computes no mean and scale for it"
            yield Problem(_COLUMNS, f"{cause}; list it with both")


def _first_duplicate(names: Iterable[str]) -> str | None:
    seen = set[str]()
    for name in names:
        if comparable_name(name) in seen:
            return name
        seen.add(comparable_name(name))
    return None
