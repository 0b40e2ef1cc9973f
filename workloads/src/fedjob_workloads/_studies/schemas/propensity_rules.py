"""Refuse the settings of a study with which propensity weights would be wrong or ignored."""

from collections.abc import Iterator

from fedjob_protocol.declaration import StudyMethod
from fedjob_workloads._studies.schemas.families import families_with, supports
from fedjob_workloads._studies.schemas.settings import StudySettings
from fedjob_workloads._tables.formula.terms import Formula, distinct, expand
from fedjob_workloads._tables.formula.tree import DOT, Node


def check_propensity(study: StudySettings) -> None:
    """Raise `ValueError` with the first problem of a resolved model."""
    if study.propensity is None:
        is_unused = "estimand" in study.model_fields_set and study.effect is None  # effect alone estimates the ATE
        if study.estimand != "ATE" or is_unused:
            raise ValueError("estimand needs propensity; add a model of the treatment, such as treat ~ age + sex")
        return
    formula = expand(study.formula)
    problems = [
        *_in_treatment_model(study.propensity),
        *_in_roles(study, formula, expand(study.propensity)),
        *_in_methods(study, formula),
    ]
    if problems:
        raise ValueError(problems[0])


def _in_treatment_model(tree: Node) -> Iterator[str]:
    model = expand(tree)
    if model.time or not model.outcome.column_name:
        yield "propensity needs the treatment's column before the ~; name an expression in derived"
    if any(node.is_constant(DOT) for node in tree.walk()):
        yield "a dot in propensity would include the outcome; list the terms"
    if model.offsets or model.strata or model.cluster or model.has_random_intercept:
        yield "propensity has no offset, strata, cluster or random effect; use .site, or cluster() in the formula"
    if not model.has_intercept or not model.terms or model.removed:
        yield "propensity needs an intercept and a term, and subtracts no variable; write it as treat ~ age + sex"


def _in_roles(study: StudySettings, formula: Formula, model: Formula) -> Iterator[str]:
    treatment = model.outcome
    known_later = treatment.columns | formula.outcome.columns
    if formula.outcome.is_call("I", "-") and len(formula.outcome.columns) > 1:
        known_later = treatment.columns  # a change from baseline may be weighted for its baseline
    if formula.time and len(formula.time.columns) == 1:
        known_later |= formula.time.columns
    covariates = distinct(model.in_terms)
    has_whole_outcome = formula.outcome.columns <= {key for variable in covariates for key in variable.columns}
    if has_whole_outcome:
        known_later |= formula.outcome.columns
    for variable in covariates:
        if variable.columns & known_later:
            yield f"{variable.text} in propensity reads the treatment or the outcome; use only what was known before"
    in_terms = (node for variable in formula.in_terms for node in variable.walk())
    if not study.has_dot and all(node.key != treatment.key for node in in_terms):
        yield f"propensity models {treatment.text}, which is no term of the formula; add it"
    if study.effect and study.variable(study.effect).key != treatment.key:
        yield f"the weights balance the arms of {treatment.text}, but effect is {study.effect}; remove one of them"


def _in_methods(study: StudySettings, formula: Formula) -> Iterator[str]:
    if not supports(study.model, StudyMethod.PROPENSITY):
        families = families_with(StudyMethod.PROPENSITY, "or")
        yield f"the model {study.model} has no propensity weights; use {families}"
    if formula.has_random_intercept:
        yield "(1 | .site) has no propensity weights; use .site or strata(.site)"
    if formula.start:
        yield "propensity needs one row for each patient from the start of treatment; use Surv(time, event)"
    if study.site_estimates:
        yield "propensity weights do not balance the arms within each site; remove siteEstimates or propensity"
