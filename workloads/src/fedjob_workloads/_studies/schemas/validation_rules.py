"""Refuse the settings of a study with which its ``validation`` would be wrong, before the job starts."""

from collections.abc import Iterable, Sequence

from fedjob_protocol.declaration import StudyMethod
from fedjob_workloads._studies.schemas.families import families_with, supports
from fedjob_workloads._studies.schemas.settings import StudySettings
from fedjob_workloads._studies.schemas.validation import APPARENT, EXTERNAL, EarlierModel, Validation
from fedjob_workloads._tables.formula.derived import spelled_out
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.terms import Formula
from fedjob_workloads._tables.formula.tree import FormulaError, Node


def check_validation(study: StudySettings, formula: Formula) -> None:
    """Raise `ValueError` unless a validated model gives each patient one prediction."""
    validation = study.validation
    if validation is None:
        return
    if not supports(study.model, StudyMethod.VALIDATION):
        families = families_with(StudyMethod.VALIDATION, "and")
        raise ValueError(f"validation is for {families} models, not {study.model}; remove it")
    if others := [name for name in ("propensity", "competing", "periods") if getattr(study, name)]:
        raise ValueError(f"validation does not allow for {others[0]}; remove one of them")
    if formula.cluster or formula.start:
        raise ValueError("validation needs one row for each patient; remove it, or cluster() and the start in Surv()")
    if formula.strata or formula.has_random_intercept:
        raise ValueError("validation needs one baseline for all patients; remove it, or strata() and (1 | .site)")
    if formula.has_site_term and validation.method != APPARENT:
        raise ValueError("a model with .site cannot predict at another site; remove .site, or validation")
    if validation.survival and formula.time is None:
        raise ValueError("validation.survival needs Surv(time, event) before the ~; remove it")
    if validation.source:
        _check_definitions(validation.source, formula)
    if formula.time is not None:
        _check_times(validation, study.times)


def _check_times(validation: Validation, times: Sequence[float]) -> None:
    """Raise `ValueError` unless a Cox model has a risk at each of some times."""
    if not times:
        raise ValueError("a Cox model is validated by its risks at some time; state that in times")
    if validation.method != EXTERNAL:
        return
    known = validation.source.times if validation.source else times
    if lacking := [time for time in times if time not in known]:
        raise ValueError(f"the model to validate has no risk at {lacking[0]:g}; give both studies the same times")
    if len(validation.survival) != len(known):
        counts = f"it has {len(validation.survival)} for {len(known)}"
        raise ValueError(f"validation.survival needs the baseline survival at each of times, but {counts}; correct it")
    by_time = [survival for _, survival in sorted(validation.survival_by_time(times).items())]
    if by_time != sorted(by_time, reverse=True):
        raise ValueError("validation.survival rises with time; give survivals, not risks, in the order of times")


def _check_definitions(source: EarlierModel, formula: Formula) -> None:
    """Refuse the differences that the names of coefficients do not show: offsets, and derived columns."""
    remedy = "use its formula and its derived columns"
    if _keys(formula.offsets) != _keys(map(parse, source.offsets)):
        raise FormulaError(f"the model to validate has other offsets ({', '.join(source.offsets) or 'none'}); {remedy}")
    earlier = _keys(map(parse, source.variables))
    for variable in formula.in_terms:
        definition = spelled_out(variable).text
        if parse(definition).key not in earlier:
            raise FormulaError(f"the model to validate has no {definition}; {remedy}")


def _keys(nodes: Iterable[Node]) -> set[str]:
    return {parse(spelled_out(node).text).key for node in nodes}
