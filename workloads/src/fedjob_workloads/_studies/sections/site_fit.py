"""Fit a study's formula to the rows of one site, at that site, for the parameter ``siteEstimates``.

The same tasks that fit the pooled model over many rounds run here in a local loop, with the site's own sums as the
totals. Nothing is sent.
"""

from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design, coded_columns
from fedjob_workloads._studies.regression.fit import Estimates
from fedjob_workloads._studies.rounds.standardisation import Standardisation
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task, as_arrays
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.sections.models import model_of
from fedjob_workloads._tables.formula.tree import SITE


def site_design(view: View) -> Design:
    """Return the columns of the formula at one site, where ``.site`` is the intercept and ``age:.site`` is ``age``."""
    without_site = (tuple(variable for variable in term if variable.key != SITE) for term in view.formula.terms)
    terms = [term for term in dict.fromkeys(without_site) if term]
    terms.sort(key=len)  # main effects before interactions
    levels = view.factor_levels(view.formula.in_terms)
    columns = coded_columns(terms, levels, has_intercept=True, worded=view.worded)
    if view.outcome.family.has_intercept:
        intercept = Column()
        columns = (intercept, *columns)
    return Design(columns, view.formula.offsets)


def fit_alone(view: View, design: Design, frame: Frame) -> Estimates:
    """Return the model of a site's rows, with robust errors if the study has them."""
    standardisation = Standardisation(design, len(frame), centres=True)
    standardised = standardisation.standardised(_run_locally(standardisation, frame))
    fit = model_of(view).at_one_site(standardised, frame, is_robust=view.is_robust)
    return fit.estimates(_run_locally(fit, frame))


def _run_locally(task: Task, frame: Frame) -> Memory:
    """Take all steps of a task with this site as the only one. A fit ends after `MAX_STEPS` at the latest."""
    memory: Memory = {}
    while DONE not in memory:
        totals = as_arrays(task.contribute(memory, frame))
        memory = as_arrays(task.update(memory, totals))
    return memory
