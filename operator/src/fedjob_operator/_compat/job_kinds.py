"""The released functions of ``api.resolve`` that tell a job's kind. Our own code asks the job's workload instead."""

from fedjob_operator._api.resolve import built_in_model
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._schemas.study_parameters import StudyParameters


def has_trees(spec: FederatedJobSpec) -> bool:
    """Return whether each round adds trees to the job's model."""
    return built_in_model(spec).algorithm == "Boosting"


def has_formula(spec: FederatedJobSpec) -> bool:
    """Return whether a job is a study, without parsing its formula."""
    return issubclass(STRATEGIES.get(spec.strategy.name, object), StudyParameters)


def study_parameters(spec: FederatedJobSpec) -> StudyParameters | None:
    """Return the formula and its settings, if a valid spec has one."""
    return StudyParameters.model_validate(spec.strategy.parameters) if has_formula(spec) else None
