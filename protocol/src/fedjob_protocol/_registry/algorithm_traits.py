"""The traits and the formula of a job's algorithm, known without importing it."""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_protocol._registry.builtin import STRATEGIES, TRAITS, WORKLOAD_OF_ALGORITHM
from fedjob_protocol._schemas.study_parameters import StudyParameters
from fedjob_protocol.algorithms._traits import AVERAGING, Traits

IN_SCHEMA: Final = {name: kind for name, kind in STRATEGIES.items() if name not in WORKLOAD_OF_ALGORITHM}
"""The parameters that the CRD checks. It has one type for each name, which also binds the user's strategies, and those
may use words such as ``model``, ``subset`` and ``depth`` for something else."""


def traits_of(name: str, declared: Traits | None) -> Traits:
    """Return the traits of a built-in algorithm, else those in the manifest, else those of a strategy with a mean."""
    return TRAITS.get(name) or declared or AVERAGING


def study_of(name: str, parameters: Mapping[str, Any]) -> StudyParameters | None:
    """Return the settings of an algorithm that selects rows and columns by a formula; raise `ValidationError`."""
    kind = STRATEGIES.get(name)
    return kind.model_validate(parameters) if kind and issubclass(kind, StudyParameters) else None
