"""The stored effects of a study's treatment, the curves of its splines, and the covariance of its coefficients.

The parameter ``effect`` names the *treatment*; its first arm is the reference. A *standardised* mean is the model's
average prediction if all rows had one arm. A *modifier* is a variable that interacts with the treatment, and its levels
are *subgroups*. Counts are true here, and the report hides small ones.
"""

from collections.abc import Iterable

from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol.wire import Answer, Line
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.schemas.settings import StudySettings
from fedjob_workloads._tables.formula.terms import distinct, expand
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.schemas.estimates import Effect, Part


class Comparison(Answer):
    """The arms within some rows. Contrasts have an entry for each arm but the reference, if they apply."""

    level: Line | None = None
    """The subgroup; ``None`` for all rows."""
    time: float | None = None
    rows: int
    means: tuple[Effect, ...] = ()
    """The standardised mean or risk of each arm."""
    differences: tuple[Effect, ...] = ()
    log_ratios: tuple[Effect, ...] = ()
    on_model_scale: tuple[Effect, ...] = ()
    """The mean differences of the linear predictor, such as log odds ratios."""


class Modifier(Answer):
    """A variable that interacts with the treatment. A measurement has no subgroups."""

    variable: Part
    subgroups: tuple[Comparison, ...] = ()
    test: HypothesisTest | None = None


class EstimatedCurve(Answer):
    """Estimates along an axis."""

    group: tuple[Part, ...] = ()
    """The values of other variables at which the curve holds."""
    x: tuple[float, ...]
    estimates: tuple[float, ...]
    standard_errors: tuple[float, ...]


class TreatmentEffects(Answer):
    """The results of ``effect``."""

    treatment: Part
    arms: tuple[Line, ...] = ()
    is_measured: bool = False
    """True if the arms are two round values of a measurement."""
    smallest_arm: int | None = None
    """The rows of the smallest arm, unless the treatment is measured."""
    overall: tuple[Comparison, ...] = ()
    """One comparison, or in a Cox model one for each of ``times``."""
    modifiers: tuple[Modifier, ...] = ()
    curves: tuple[EstimatedCurve, ...] = ()
    """In a Cox model: the standardised risk of each arm over time."""
    reason: Line | None = None
    """Why there are no standardised means or risks."""


class Spline(Answer):
    """The change of the linear predictor along a spline, from its value at `reference`."""

    term: Line
    """The spline as the coefficients name it."""
    variable: Line
    reference: float
    curves: tuple[EstimatedCurve, ...] = ()
    degrees_of_freedom: int | None = None
    reason: Line | None = None
    """Why it has no curves."""


class Covariance(Answer):
    """The covariance of the coefficients and then the thresholds, or the reason why it is not stored."""

    lower_triangle: tuple[tuple[float | None, ...], ...] = ()
    """``None`` for a parameter without an estimate."""
    smallest_cell: int | None = None
    """The fewest rows above 0 in a table of two terms, over which the matrix's inverse has sums."""
    reason: Line | None = None


def containing(treatment: Node, variables: Iterable[Node | None]) -> list[Node]:
    """Return the variables that change with the treatment."""
    return [variable for variable in distinct(variables) if any(node.key == treatment.key for node in variable.walk())]


def joint_variables(selection: Selection) -> list[Node]:
    """Return the variables that compute with the treatment and another input, such as ``I(arm * age)``."""
    treatment = selection.treatment
    if treatment is None:
        return []
    changing = containing(treatment, selection.formula.variables)
    return [variable for variable in changing if not follows_from(variable, treatment)]


def follows_from(variable: Node, source: Node) -> bool:
    """Return whether an expression has no other input than ``source``."""
    if variable.key == source.key:
        return True
    return variable.kind != "Column" and all(follows_from(argument, source) for argument in variable.arguments)


def check_effect(parameters: StudySettings) -> None:
    """Raise `ValueError` unless the model can predict each row under another arm."""
    if parameters.effect is None:
        return
    treatment = parameters.variable(parameters.effect)
    formula = expand(parameters.formula, treatment.columns)
    name = f"effect: {parameters.effect}"
    if containing(treatment, [formula.outcome, formula.start, formula.time, *formula.offsets]):
        raise ValueError(f"{name} is part of the outcome or of an offset; name a treatment that is only in terms")
    if containing(treatment, formula.strata):
        if len(formula.strata) > 1 or not follows_from(formula.strata[0], treatment):
            raise ValueError(f"{name} is in strata() with another variable; make it the only stratum, or a term")
    elif not containing(treatment, formula.variables):
        remedy = "name the treatment's column"
        if not parameters.has_table_one and not parameters.propensity:  # it may come from the main model
            remedy = 'add "without": "effect" to this model'
        raise ValueError(f"{name} is in no term of the formula; add it there, or {remedy}")
