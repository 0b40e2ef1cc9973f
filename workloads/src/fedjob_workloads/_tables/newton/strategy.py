"""The strategy Newton: an exact regression on tables, which takes one step of Newton's method in each round.

The likelihood of the pooled rows is the product of the sites' likelihoods. So each site sends three sums over its rows:
the *loss* (half the deviance), the *score* of the shape ``(p,)``, and the *information* of the shape ``(p, p)``. The
aggregator solves ``information @ step = score``, which is the step that a program with all rows would take (McCullagh
and Nelder, "Generalized Linear Models", 1989, section 2.5). A step that raises the loss is halved in the next round.

Take a logistic model with only an intercept, and 30 events in 40 rows. At 0, each row has the probability 1/2, so the
score is 30 - 20 and the information is 40 / 4. The first step leads to 1, the next to 1.096, and the limit is log 3.

The *preparation* says how the tables' columns became standardised inputs. The p coefficients are those of these inputs,
with the intercept last.

A coefficient has no estimate if its column is *aliased* (collinear: it follows from others), or *separates* (it
predicts some outcomes perfectly).
"""

from collections.abc import Mapping
from typing import Annotated, Any, ClassVar, Final

import numpy as np
from pydantic import Field, Strict
from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.patients import patient_total
from fedjob_protocol._tables.fit import MAX_PARAMETERS, Estimate, Fit, FitState, Inestimable
from fedjob_protocol._tables.preparation import INTERCEPT, Preparation
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.algorithms import (
    AlgorithmError,
    Analysis,
    Channel,
    DisclosureError,
    Site,
    State,
    Sum,
    Totals,
    Traits,
)
from fedjob_protocol.algorithms._site import Rows
from fedjob_protocol.declaration import built_in
from fedjob_protocol.wire import MAX_MESSAGE, Message, Number
from fedjob_workloads._tables.newton.reasons import SEPARATED, aliasing_reasons
from fedjob_workloads._tables.newton.steps import Derivatives, advance, are_unbounded, basis_of

_KEPT: Final = ("directions", "causes", "accepted", "loss", "gain")
"""The entries of the memory that a checkpoint keeps for the next step."""
_REMEDY: Final = "use fewer columns, or state the exception in the site's policy"
_ABOUT: Final = {
    "rows": "the number of training rows",
    "loss": "the loss, summed over these rows",
    "score": "one sum for each coefficient (the score)",
    "information": "one sum for each pair of coefficients (the information)",
    "variance": "another sum for each pair, for robust errors (the variance of the score)",
}


class NewtonParameters(Message):
    """``strategy.parameters`` of Newton."""

    ridge: Annotated[Number, Field(ge=0, le=1e12)] = 0.0
    """Strength of the ridge penalty, which is this value times half the sum of the squared coefficients of the
    standardised inputs (Newton)."""
    omit_inestimable: Annotated[bool, Strict()] = False
    """Give collinear and separating columns no estimate, instead of failing (Newton)."""


def as_vector(params: Mapping[str, np.ndarray]) -> Floats:
    """Return the coefficients of a regression's tensors: the weights ``w``, then any intercept ``b``."""
    return np.concatenate([params[name] for name in ("w", "b") if name in params], dtype=np.float64)


@built_in("Newton", NewtonParameters)
class Newton(NewtonParameters, Analysis):
    """Fit a regression to tables as if their rows were pooled, and stop at convergence."""

    traits: ClassVar[Traits] = Traits(trains=False, needs_all_sites=True, stops_itself=True, fits_regression=True)

    @override
    def ask(self, state: State) -> Mapping[str, Channel]:
        if state.preparation is None or not _is_regression(state.model, state.preparation):
            raise AlgorithmError("strategy Newton needs the data set table, and a regression as its model")
        size = len(as_vector(state.model))
        shapes = {"rows": (), "loss": (), "score": (size,), "information": (size, size)}
        if state.preparation.has_robust_errors:
            shapes["variance"] = (size, size)
        return {name: Sum(shape, about=_ABOUT[name]) for name, shape in shapes.items()}

    @override
    def check_disclosure(self, state: State, site: Site) -> None:
        """Refuse sums that are so many that the rows could be solved for."""
        assert state.preparation is not None
        parameters = len(state.preparation.terms) + site.table.family.traits.has_intercept
        ratio = site.max_parameter_ratio
        patients = site.table.patients
        if parameters > ratio * patient_total(len(site.table), patients):
            size = f"{len(site.table)} rows" if patients is None else "patients"
            excess = f"{parameters} parameters are more than {ratio:g} times this site's {size}"
            raise DisclosureError(f"statistics.maxParameterRatio: {excess}; {_REMEDY}")

    @override
    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        return sums_of(site.table, state)

    @override
    def update(self, state: State, totals: Totals) -> State:
        assert state.preparation is not None
        memory, fit = self.__step(state.arrays, as_vector(state.model), totals.values, state.preparation)
        weights, intercept = np.split(memory.get("estimate", memory["at"]), [state.model["w"].size])
        tensors = {"w": weights, "b": intercept}
        model = {name: tensors[name] for name in state.model}
        arrays = {name: memory[name] for name in _KEPT if name in memory}
        return state.replace(model=model, arrays=arrays, notes={}, fit=fit)

    def __step(
        self, kept: Mapping[str, Any], at: Floats, sums: Mapping[str, Floats], preparation: Preparation
    ) -> tuple[dict[str, Any], Fit]:
        """Return the memory of `advance` and the state of the fit, given the sums at the coefficients ``at``."""
        names = _names(preparation)[: len(at)]
        if not kept and at.any():  # the basis is found at 0, where every row has the same weight
            return {"at": np.zeros_like(at)}, Fit(state=FitState.MOVING, message=_names_of_largest(at, names))
        rows = int(sums["rows"])
        penalty = self.ridge * (np.arange(len(at)) < len(preparation.terms))  # the intercept has none
        loss = float(sums["loss"] + penalty @ at**2 / 2)
        derivatives = Derivatives(loss, sums["score"] - penalty * at, sums["information"] + np.diag(penalty))
        memory = dict(kept or _basis(derivatives.information, rows, preparation))
        if len(memory["causes"]) and not self.omit_inestimable:
            message = _names_of_largest(_are_collinear(memory).astype(float), names)
            return {"at": at}, Fit(state=FitState.COLLINEAR, message=message)

        memory |= advance(memory, at, derivatives, rows, is_least_squares=_is_linear(preparation))
        if "estimate" not in memory:
            return memory, Fit(state=FitState.MOVING, message=_names_of_largest(memory["at"] - at, names))
        unbounded = are_unbounded(memory["directions"], memory["flat"], _to_units(preparation, len(at)))
        if unbounded.any() and not self.omit_inestimable:
            return memory, Fit(state=FitState.SEPARATED, message=_names_of_largest(unbounded * at, names))
        reasons = dict.fromkeys(np.flatnonzero(unbounded).tolist(), SEPARATED)
        reasons |= aliasing_reasons(names, memory["directions"], memory["causes"])
        fit = _converged(memory["estimate"], memory["covariance"], sums, preparation)
        if self.ridge:
            return memory, _penalised(fit, self.ridge * np.diagonal(memory["covariance"]), sums, preparation)
        estimable = tuple(estimate for position, estimate in enumerate(fit.estimates) if position not in reasons)
        return memory, _with_reasons(fit, reasons).model_copy(update={"estimates": estimable})


def sums_of(table: Rows, state: State) -> dict[str, Any]:
    """Return a site's sums. ``variance`` adds the products of the scores of its patients, or else of its rows."""
    assert state.preparation is not None
    x, y = table.examples
    at = as_vector(state.model)
    class_weights = state.preparation.class_weights
    sums = {"rows": len(y), **table.family.derivatives(x, y, at, class_weights)}
    if not state.preparation.has_robust_errors:
        return sums
    scores = table.family.row_scores(x, y, at, class_weights)
    if table.patients is not None:
        _, patient_of_row = np.unique(table.patients, return_inverse=True)
        scores = np.column_stack([np.bincount(patient_of_row, weights=column) for column in scores.T])
    return sums | {"variance": scores.T @ scores}


def _is_linear(preparation: Preparation) -> bool:
    return preparation.design.outcome is Outcome.VALUES and not preparation.has_fixed_dispersion


def _is_regression(model: Mapping[str, Any], preparation: Preparation) -> bool:
    """Return whether a model is one weight for each input and perhaps an intercept, and is not too wide."""
    shapes = {name: tensor.shape for name, tensor in model.items()}
    only_weights = {"w": (len(preparation.terms),)}
    with_intercept = only_weights | {"b": (1,)}
    return shapes in (only_weights, with_intercept) and len(as_vector(model)) <= MAX_PARAMETERS


def _names(preparation: Preparation) -> list[str]:
    return [*(term.name for term in preparation.terms), INTERCEPT]


def _basis(information: Floats, rows: int, preparation: Preparation) -> dict[str, Floats]:
    """Find the aliased coefficients. The intercept is rolled to the front for this, so that it is never one of them.

    In ``directions``, of the shape ``(p, rank)``, their rows are zero. ``causes``, of the shape ``(aliased, p)``, has 1
    for the coefficients from which each follows.
    """
    intercepts = len(information) - len(preparation.terms)  # 0 or 1
    directions, causes = basis_of(np.roll(information, intercepts, axis=(0, 1)), rows)
    return {"directions": np.roll(directions, -intercepts, axis=0), "causes": np.roll(causes, -intercepts, axis=1)}


def _are_collinear(basis: Mapping[str, Floats]) -> Any:
    """Return for each coefficient whether it is aliased, or an aliased one follows from it."""
    return ~basis["directions"].any(axis=1) | basis["causes"].any(axis=0)


def _penalised(fit: Fit, shares: Floats, sums: Mapping[str, Floats], preparation: Preparation) -> Fit:
    """Mark the coefficients that the penalty decides, given its share in the information about each."""
    names = [term.name for term in preparation.terms]
    is_collinear = _are_collinear(_basis(sums["information"], int(sums["rows"]), preparation))[: len(names)]
    is_weak = (shares[: len(names)] > 0.5) & ~is_collinear
    if is_weak.any():
        weak = [names[position][:60] for position in np.flatnonzero(is_weak)]
        warning = f"the ridge penalty, more than the rows, decides the estimate of {shortened(weak, 6)}"
        fit = fit.model_copy(update={"doubt": warning})
    reason = "it is constant or follows from other columns (collinear), so only the penalty would give it a value"
    return _with_reasons(fit, dict.fromkeys(np.flatnonzero(is_collinear).tolist(), reason))


def _with_reasons(fit: Fit, reasons: Mapping[int, str]) -> Fit:
    """List the coefficients that have no estimate, given the reasons by position."""
    inestimable = tuple(
        Inestimable(column=estimate.column, level=estimate.level, reason=reasons[position][:MAX_MESSAGE])
        for position, estimate in enumerate(fit.estimates)
        if position in reasons
    )
    return fit.model_copy(update={"inestimable": inestimable or None})


def _names_of_largest(sizes: Floats, names: list[str], share: float = 0.1) -> str:
    """List the inputs with at least ``share`` of the largest size, largest first; the intercept only if it is alone."""
    sizes = np.abs(sizes)
    descending = np.argsort(-sizes.round(6), kind="stable")
    large = [names[position] for position in descending if sizes[position] >= share * sizes.max()]
    inputs = [name[:60] for name in large if name != INTERCEPT]
    return shortened(inputs or large, 12)


def _to_units(preparation: Preparation, parameters: int) -> Floats:
    """Return the ``(p, p)`` matrix that converts coefficients of standardised inputs to the units of the files."""
    features = [term.feature for term in preparation.terms]
    inputs = len(features)
    to_units = np.eye(parameters)
    to_units[:inputs, :inputs] = np.diag([1 / feature.scale for feature in features])
    to_units[inputs:, :inputs] = [-feature.mean / feature.scale for feature in features]  # the intercept, if any
    return to_units


def _converged(coefficients: Floats, covariance: Floats, sums: Mapping[str, Floats], preparation: Preparation) -> Fit:
    """Return the finished fit, given the inverse of the information."""
    residual_degrees = None
    dispersion = 1.0
    if _is_linear(preparation):
        effective_parameters = float(np.trace(covariance @ sums["information"]))  # fewer with a penalty
        residual_degrees = round(float(sums["rows"]) - effective_parameters)
        if residual_degrees < 1:
            return Fit(state=FitState.COLLINEAR, message="all of them, as there are no more rows than parameters")
        dispersion = 2 * float(sums["loss"]) / residual_degrees
    is_robust = "variance" in sums  # the sandwich estimator: White, Econometrica 50, 1982, theorem 3.2
    covariance = covariance @ sums["variance"] @ covariance if is_robust else covariance * dispersion
    estimates = _estimates(coefficients, covariance, preparation)
    return Fit(state=FitState.CONVERGED, estimates=estimates, degrees_of_freedom=residual_degrees, is_robust=is_robust)


def _estimates(coefficients: Floats, covariance: Floats, preparation: Preparation) -> tuple[Estimate, ...]:
    """Return each coefficient with its standard error, in the units of the files."""
    terms = preparation.terms
    to_units = _to_units(preparation, len(coefficients))
    variances = np.diagonal(to_units @ covariance @ to_units.T)
    errors = preparation.scale * np.sqrt(np.maximum(variances, 0))
    labels: list[tuple[str | None, str | None]] = [(term.feature.key, term.level) for term in terms]
    intercept = None
    if len(coefficients) > len(terms):
        intercept = coefficients[-1]
        labels.append((None, None))
    values = preparation.in_units(coefficients[: len(terms)].tolist(), intercept)
    return tuple(
        Estimate(column=column, level=level, estimate=value, standard_error=error)
        for (column, level), value, error in zip(labels, values, errors, strict=True)
    )
