"""Check the settings of a study that concern a time to an event: ``competing``, ``times``, ``periods`` and Fine-Gray.

`StudyParameters` calls `check_survival` for each model, so a combination without a valid result is refused before round
1. The *grid* is the step to which ``timeGrid`` rounds times.
"""

from fedjob_protocol._tables.keys import value_key
from fedjob_workloads._studies.schemas.settings import StudySettings
from fedjob_workloads._tables.formula.terms import Formula, Term
from fedjob_workloads._tables.formula.tree import FormulaError


def check_survival(study: StudySettings, formula: Formula) -> None:
    """Raise `ValueError` if these settings contradict the formula or the others."""
    for name, value in (("competing", study.competing), ("times", study.times), ("periods", study.periods)):
        if value and formula.time is None:
            raise ValueError(f"{name} needs Surv(time, event) before the ~; remove it")
    if study.family.models_subdistribution:
        _check_fine_gray(study, formula)
    if study.competing:
        _check_competing(study)
    _check_times("times", study.times, study.time_grid)
    if study.periods:
        grid = None if formula.is_stratified_by_site else study.time_grid  # a model within sites has exact times
        _check_times("periods", study.periods, grid)
        varying_term(study, formula)


def varying_term(study: StudySettings, formula: Formula) -> Term:
    """Return the term that gets a hazard ratio for each period, or raise `FormulaError`."""
    name = study.effect or study.by
    if name is None:
        raise FormulaError("periods needs the variable whose hazard ratio may change; name it in effect")
    variable = study.variable(name)
    terms = [term for term in formula.terms if any(part.key == variable.key for node in term for part in node.walk())]
    if not terms:
        raise FormulaError(f"periods divides the effect of {name}, which the formula does not name; add it as a term")
    node, *others = (node for term in terms for node in term)
    if others or node.is_call("ns") or node.columns != variable.columns:
        remedy = "give it one term of its own, and compare subgroups in further models"
        raise FormulaError(f"periods cannot divide {name}, which has a spline, interactions or several terms; {remedy}")
    return (node,)


def _check_competing(study: StudySettings) -> None:
    if not study.positive:
        raise ValueError('competing needs positive; name both causes, as in positive="relapse", competing="death"')
    events = set(map(value_key, study.positive))
    if both := [value for value in study.competing if value_key(value) in events]:
        raise ValueError(f"positive and competing both list {both[0]!r}; remove it from one of them")
    if study.propensity:
        raise ValueError("competing risks have no propensity weights; adjust for the confounders in the formula")


def _check_fine_gray(study: StudySettings, formula: Formula) -> None:
    if not study.competing:
        raise ValueError("the model finegray needs competing; list the values of the outcome that rule out the event")
    unsupported = {
        "Surv(start, stop, event)": formula.start,
        "periods": study.periods,
        "siteEstimates": study.site_estimates,
    }
    for name, value in unsupported.items():
        if value:
            raise ValueError(f"the model finegray cannot have {name}; use the model cox for cause-specific hazards")


def _check_times(name: str, times: tuple[float, ...], grid: float | None) -> None:
    if list(times) != sorted(set(times)):
        raise ValueError(f"{name} is not in increasing order, or repeats a time; correct it")
    for time in times:
        if grid and round(time / grid, 8) % 1:
            raise ValueError(f"{name} lists {time:g}, which is no multiple of timeGrid {grid:g}; change one of them")
