"""Fit a study's formula to the rows of one site, at that site."""

from dataclasses import replace
from typing import cast

import numpy as np

from fedjob_protocol._formula.tree import SITE
from fedjob_protocol._schemas.study_parameters import COX, ORDINAL
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design, coded_columns
from fedjob_workloads._studies.regression.fit import Estimates, NewtonFit
from fedjob_workloads._studies.regression.glm import GlmLikelihood, own_intercept
from fedjob_workloads._studies.regression.ordinal import OrdinalLikelihood
from fedjob_workloads._studies.rounds.plan import Plan
from fedjob_workloads._studies.rounds.standardisation import Standardisation
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.sections.models import model_of


def site_design(plan: Plan) -> Design:
    """Return the columns of the formula at one site, where ``.site`` is the intercept and ``age:.site`` is ``age``."""
    stripped = (tuple(each for each in term if each.key != SITE) for term in plan.formula.terms)
    terms = sorted(filter(None, dict.fromkeys(stripped)), key=len)
    levels = {each.key: plan.levels(each) for term in terms for each in term if each.key in plan.factors}
    columns = coded_columns(terms, levels, has_intercept=True, worded=plan.worded)
    return Design(columns if plan.outcome.model in (COX, ORDINAL) else (Column(), *columns), plan.formula.offsets)


def fit_alone(plan: Plan, design: Design, frame: Frame) -> Estimates:
    """Return the model of a site's rows, with robust errors if the study has them."""
    standardisation = Standardisation(design, len(frame), centres=True)
    fit = _fit(plan, standardisation.standardised(_run(standardisation, frame)), frame)
    fit = replace(fit, rows=len(frame), is_robust=plan.parameters.robust or plan.formula.cluster is not None)
    return fit.estimates(_run(fit, frame))


def _fit(plan: Plan, design: Design, frame: Frame) -> NewtonFit:
    outcome, offset = plan.outcome, design.offset(frame)
    if outcome.model == COX:
        return cast("NewtonFit", model_of(plan).within_sites(design))
    if outcome.model == ORDINAL:
        codes, counts = np.unique(frame.codes(outcome.variable, outcome.levels), return_counts=True)
        own = replace(outcome, levels=tuple(outcome.levels[code] for code in codes))
        return NewtonFit(OrdinalLikelihood(design, own, counts.tolist(), float(offset.mean())), len(frame))
    return NewtonFit(GlmLikelihood(design, outcome, own_intercept(frame, outcome, offset) or 0.0), len(frame))


def _run(task: Task, frame: Frame) -> Memory:
    """Take all steps of a task with this site as the only one. A fit ends after `MAX_STEPS` at the latest."""
    memory: Memory = {}
    while DONE not in memory:
        memory = _as_arrays(task.update(memory, _as_arrays(task.contribute(memory, frame))))
    return memory


def _as_arrays(entries: Memory) -> Memory:
    return {name: np.array(value, dtype=np.float64) for name, value in entries.items()}
