"""List the regressions that a study fits, so that each passes the rules for a formula."""

from dataclasses import replace

from fedjob_workloads._studies.schemas.parameters import FurtherModel, StudyParameters
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula.terms import distinct


def fits_of(selection: Selection) -> list[Selection]:
    """Return a model, and with propensity weights the logistic model of its treatment, on the same rows."""
    formula = selection.treatment_model
    study = selection.parameters
    if formula is None or study.propensity is None:
        return [selection]
    cluster = selection.formula.cluster
    own_keys = {node.key for node in distinct([*formula.variables, cluster])}
    # A row that lacks one of these is left out, as for a subtracted term.
    of_outcome = tuple(node for node in selection.required if node.key not in own_keys)
    settings = FurtherModel.model_construct(formula=study.propensity, model="logistic", subset=study.subset)
    return [selection, Selection(settings, replace(formula, cluster=cluster, removed=of_outcome))]


def fits_of_plan(study: StudyParameters) -> list[tuple[str, Selection]]:
    """Return each regression of a plan, with the name of its model."""
    return [(name, fit) for name, model in study.selections().items() for fit in fits_of(model)]
