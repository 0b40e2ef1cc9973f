"""Describe a study to a site's people: on the consent screen, on the steward's page, and in the audit log.

Each model of a plan is described in full, with the settings that it inherits.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.schemas.validation import APPARENT, LEAVE_SITE_OUT, Validation

_POPULATIONS: Final = {
    "ATE": "all patients",
    "ATT": "the treated",
    "ATO": "those who could get either treatment",
}


def in_words(study: StudyParameters) -> str:
    """Describe a whole plan, in words that continue "The study …"."""
    defined = [f"defines {definitions(study)}"] if study.derived else []
    return "; ".join([*defined, model_in_words(study.main), *further_models(study)])


def definitions(study: StudyParameters) -> str:
    """List the derived columns."""
    return ", ".join(f"{column.alias} as {column.definition}" for column in study.derived)


def further_models(study: StudyParameters) -> list[str]:
    """Describe each further model, beginning with its name."""
    return [f"model {name!r} {model_in_words(model)}" for name, model in study.plan.items() if name != MAIN]


def model_in_words(study: StudyParameters) -> str:
    """Describe one resolved model."""
    model = f"the {study.model} model " if study.model else ""
    rows = f"the complete rows with {study.subset.text}" if study.subset else "all complete rows"
    return "; ".join([f"fits {model}{study.formula.text} to {rows}", *_basics(study), *_methods(study)])


def _basics(study: StudyParameters) -> Iterator[str]:
    if study.positive:
        yield f"counts {', '.join(map(str, study.positive))} as the event"
    if study.competing:
        yield f"counts {', '.join(map(str, study.competing))} as a competing event"
    if study.by:
        yield f"compares the groups of {study.by}"
    if described := [*study.describe, *(node.text for node in study.borrowed)]:
        yield f"also describes {', '.join(described)}"
    if study.time_grid:
        yield f"rounds times up to multiples of {study.time_grid:g}"
    if study.site_estimates:
        yield "asks for each site's own estimate"
    if study.robust and not study.has_table_one:  # the main model's is among the job's other settings
        yield "has robust errors"


def _methods(study: StudyParameters) -> Iterator[str]:
    if study.propensity:
        yield f"weights the rows by the model {study.propensity.text}, to represent {_POPULATIONS[study.estimand]}"
    if study.effect:
        yield f"estimates the effect of {study.effect}"
    if study.times:
        yield f"states risks at the times {_numbers(study.times)}"
    if study.periods:
        yield f"divides the follow-up at {_numbers(study.periods)}"
    if study.validation:
        yield f"compares the outcomes with the predictions of {validated_model(study.validation)}"


def validated_model(validation: Validation) -> str:
    """Say whose predictions a validation tests."""
    if validation.method == APPARENT:
        return "its own fit"
    if validation.method == LEAVE_SITE_OUT:
        return "a fit without each site in turn"
    coefficients = ", ".join(f"{name!r}: {value:.15g}" for name, value in sorted(validation.coefficients.items()))
    survival = f" and the baseline survival {_numbers(validation.survival)}" if validation.survival else ""
    return f"a model with the coefficients {coefficients}{survival}"


def _numbers(values: Iterable[float]) -> str:
    return ", ".join(f"{value:.15g}" for value in values)
