"""The strategy Newton: an exact regression on tables, which takes one step of Newton's method in each round.

The likelihood of the pooled rows is the product of the sites' likelihoods. So each site sends three sums over its rows:
the *loss* (half the deviance), the *score* of the shape ``(p,)``, and the *information* of the shape ``(p, p)``. The
aggregator solves ``information @ step = score``, which is the step that a program with all rows would take (McCullagh
and Nelder, "Generalized Linear Models", 1989, section 2.5). A step that raises the loss is halved in the next round.

Take a logistic model with only an intercept, and 30 events in 40 rows. At 0, each row has the probability 1/2, so the
score is 30 - 20 and the information is 40 / 4. The first step leads to 1, the next to 1.096, and the limit is log 3.

The *preparation* says how the tables' columns became standardised inputs. The p coefficients are those of these inputs,
with the intercept last. Studies with a formula have their own loop, since released digests depend on this one.

The *gain* of a step, ``score @ step``, is its squared length in standard errors. A coefficient has no estimate if its
column is *aliased* (collinear: it follows from others), or *separates* (it predicts some outcomes perfectly).
"""

from collections.abc import Mapping
from typing import Annotated, Any, ClassVar, Final, NamedTuple

import numpy as np
from pydantic import Field, Strict
from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.estimability import (
    are_unbounded,
    basis_of,
    capped,
    has_stalled,
    newton_step,
)
from fedjob_protocol._numerics.patients import patient_total
from fedjob_protocol._numerics.tensors import DType, TensorSchema, TensorSpec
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
from fedjob_protocol.declaration import built_in
from fedjob_protocol.strategies._diagnostics import OVERDISPERSED, SEPARATED, aliasing_reasons
from fedjob_protocol.wire import MAX_MESSAGE, Message, Number

SINGULAR: Final = 1e-11
"""Smallest eigenvalue of the information, scaled to a diagonal of ones, that counts as more than 0."""
CONVERGED: Final = 1e-16
"""Squared length of a step in standard errors below which the estimates are final."""
FLAT: Final = 1e-6
"""Below this squared length, steps of `LONG_STEP` that do not shrink mean that the maximum is at infinity."""
LONG_STEP: Final = 0.1
"""The change of a standardised coefficient from which a fit has not converged, however small the gain."""
_REMEDY: Final = "use fewer columns, or state the exception in the site's policy"
_OVERDISPERSION: Final = (
    "the outcome varies more than the model assumes, so the intervals are too narrow; use --formula with --robust"
)
_ABOUT: Final = {
    "rows": "the number of training rows",
    "loss": "the loss, summed over these rows",
    "score": "one sum for each coefficient (the score)",
    "information": "one sum for each pair of coefficients (the information)",
    "variance": "another sum for each pair, as classes are weighted (the variance of the score)",
}


class NewtonParameters(Message):
    """``strategy.parameters`` of Newton."""

    ridge: Annotated[Number, Field(ge=0, le=1e12)] = 0.0
    """Strength of the ridge penalty, which is this value times half the sum of the squared coefficients of the
    standardised inputs (Newton)."""
    omit_inestimable: Annotated[bool, Strict()] = False
    """Give collinear and separating columns no estimate, instead of failing (Newton)."""


class Accepted(Message):
    """The last coefficients that lowered the loss. A checkpoint keeps them, to halve a step that went too far."""

    coefficients: tuple[float, ...]
    loss: float
    step: float  # the largest change of a coefficient in the step from here


class Step(NamedTuple):
    """The result of a round: the next coefficients, the point to fall back on, and the state of the fit."""

    coefficients: Floats
    accepted: Accepted | None
    fit: Fit


def sums_schema(parameters: int, preparation: Preparation) -> TensorSchema:
    """Return the tensors that a site sends. ``variance``, that of the score, is only needed with class weights."""
    shapes = {"rows": (), "loss": (), "score": (parameters,), "information": (parameters, parameters)}
    if preparation.class_weights:
        shapes["variance"] = (parameters, parameters)
    return TensorSchema.of(TensorSpec(name=name, dtype=DType.F64, shape=shape) for name, shape in shapes.items())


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
        schema = sums_schema(len(as_vector(state.model)), state.preparation)
        return {spec.name: Sum(spec.shape, about=_ABOUT[spec.name]) for spec in schema.tensors}

    @override
    def check_disclosure(self, state: State, site: Site) -> None:
        """Refuse sums that are so many that the rows could be solved for."""
        assert state.preparation is not None
        parameters = len(state.preparation.terms) + site.table.family.traits.has_intercept
        ratio = site.max_parameter_ratio
        patients = getattr(site.table, "patients", None)  # a table that was written for an earlier release lacks it
        if parameters > ratio * patient_total(len(site.table), patients):
            size = f"{len(site.table)} rows" if patients is None else "patients"
            excess = f"{parameters} parameters are more than {ratio:g} times this site's {size}"
            raise DisclosureError(f"statistics.maxParameterRatio: {excess}; {_REMEDY}")

    @override
    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        assert state.preparation is not None
        x, y = site.table.examples
        sums = site.table.family.derivatives(x, y, as_vector(state.model), state.preparation.class_weights)
        return {"rows": len(y), **sums}

    @override
    def update(self, state: State, totals: Totals) -> State:
        assert state.preparation is not None
        before = Accepted.model_validate_json(state.notes["newton"]) if state.notes else None
        current = as_vector(state.model)
        arrays = state.arrays
        if self.omit_inestimable and not self.ridge:
            step, arrays = _estimable_step(current, totals.values, before, state.preparation, arrays)
        else:
            step = self.step(current, totals.values, before, state.preparation)
        weights, intercept = np.split(step.coefficients, [state.model["w"].size])
        tensors = {"w": weights, "b": intercept}
        model = {name: tensors[name] for name in state.model}
        notes = {"newton": step.accepted.model_dump_json()} if step.accepted else {}
        return state.replace(model=model, arrays=arrays, notes=notes, fit=step.fit)

    def step(self, at: Floats, sums: Mapping[str, Floats], before: Accepted | None, preparation: Preparation) -> Step:
        """Return the next coefficients, given the sums of all sites at the current ones, ``at``."""
        names = _names(preparation)
        is_input = np.arange(len(at)) < len(preparation.terms)  # the intercept has no penalty
        penalty = self.ridge * is_input
        loss = float(sums["loss"] + penalty @ at**2 / 2)
        if halved := _halved(at, loss, before, names):
            return halved

        score = sums["score"] - penalty * at
        information = sums["information"] + np.diag(penalty)
        flat = _flat_directions(information)
        if flat.any():
            # Collinear columns lack information from the start. Separating ones lose it as their coefficients grow.
            state = FitState.COLLINEAR if before is None else FitState.SEPARATED
            return Step(at, before, Fit(state=state, message=_names_of_largest(flat, names, share=1e-3)))

        change = np.linalg.solve(information, score).astype(np.float64)
        gain = float(score @ change)
        length = float(np.abs(change).max())
        keeps_moving = before is not None and length > max(LONG_STEP, before.step / 2)
        fit = Fit(state=FitState.MOVING, message=_names_of_largest(change, names))
        if gain < CONVERGED and length < LONG_STEP:
            covariance = np.linalg.inv(information).astype(np.float64)
            fit = _converged(at + change, covariance, sums, preparation)
            if self.ridge:
                fit = _penalised(fit, self.ridge * np.diagonal(covariance), sums, preparation)
        elif gain < FLAT and keeps_moving and not self.ridge:
            fit = Fit(state=FitState.SEPARATED, message=fit.message)
        return Step(at + change, Accepted(coefficients=tuple(at), loss=loss, step=length), fit)


def _is_regression(model: Mapping[str, Any], preparation: Preparation) -> bool:
    """Return whether a model is one weight for each input and perhaps an intercept, and is not too wide."""
    shapes = {name: tensor.shape for name, tensor in model.items()}
    only_weights = {"w": (len(preparation.terms),)}
    with_intercept = only_weights | {"b": (1,)}
    return shapes in (only_weights, with_intercept) and len(as_vector(model)) <= MAX_PARAMETERS


def _names(preparation: Preparation) -> list[str]:
    return [*(term.name for term in preparation.terms), INTERCEPT]


def _halved(current: Floats, loss: float, before: Accepted | None, names: list[str]) -> Step | None:
    """Go half the way back if the last step has raised the loss by more than rounding; otherwise return ``None``."""
    if before is None:
        return None
    rounding = 1e-10 * (1 + abs(before.loss))
    has_risen = loss > before.loss + rounding
    if not has_risen:
        return None
    half = (current - before.coefficients) / 2
    return Step(current - half, before, Fit(state=FitState.MOVING, message=_names_of_largest(half, names)))


def _basis(sums: Mapping[str, Floats], preparation: Preparation) -> dict[str, Floats]:
    """Find the aliased coefficients. The intercept is rolled to the front for this, so that it is never one of them.

    In ``directions``, of the shape ``(p, rank)``, their rows are zero. ``causes``, of the shape ``(aliased, p)``, has 1
    for the coefficients from which each follows.
    """
    intercepts = len(sums["score"]) - len(preparation.terms)  # 0 or 1
    directions, causes = basis_of(np.roll(sums["information"], intercepts, axis=(0, 1)), int(sums["rows"]))
    return {"directions": np.roll(directions, -intercepts, axis=0), "causes": np.roll(causes, -intercepts, axis=1)}


def _estimable_step(
    current: Floats,
    sums: Mapping[str, Floats],
    before: Accepted | None,
    preparation: Preparation,
    arrays: Mapping[str, Any],
) -> tuple[Step, Mapping[str, Any]]:
    """Take a step in the directions that the rows determine; return it with the arrays to keep for the next one."""
    names = _names(preparation)[: len(current)]
    loss = float(sums["loss"])
    has_basis = bool(arrays)
    if not has_basis and current.any():  # the basis is found at 0, where every row has the same weight
        restart = Fit(state=FitState.MOVING, message=_names_of_largest(current, names))
        return Step(coefficients=np.zeros_like(current), accepted=None, fit=restart), arrays
    if halved := _halved(current, loss, before, names):
        return halved, arrays
    if not has_basis:
        arrays = _basis(sums, preparation)

    directions = arrays["directions"]
    change, gain, covariance, flat = newton_step(directions, sums["score"], sums["information"])
    length = float(np.abs(change).max())
    if gain < CONVERGED or has_stalled(gain, previous_gain=float(arrays.get("gain", np.inf))):
        unbounded = are_unbounded(directions, flat, _to_units(preparation, len(current)))
        reasons = dict.fromkeys(np.flatnonzero(unbounded).tolist(), SEPARATED)
        reasons |= aliasing_reasons(names, directions, arrays["causes"])
        fit = _with_reasons(_converged(current + change, covariance, sums, preparation), reasons)
        estimable = tuple(estimate for position, estimate in enumerate(fit.estimates) if position not in reasons)
        fit = fit.model_copy(update={"estimates": estimable})
    else:
        fit = Fit(state=FitState.MOVING, message=_names_of_largest(change, names))
        change = capped(change, current)
    accepted = Accepted(coefficients=tuple(current), loss=loss, step=length)
    return Step(current + change, accepted, fit), {**arrays, "gain": gain}


def _penalised(fit: Fit, shares: Floats, sums: Mapping[str, Floats], preparation: Preparation) -> Fit:
    """Mark the coefficients that the penalty decides, given its share in the information about each."""
    basis = _basis(sums, preparation)
    names = [term.name for term in preparation.terms]
    is_aliased = ~basis["directions"].any(axis=1)
    is_cause = basis["causes"].any(axis=0)
    is_collinear = np.asarray(is_aliased | is_cause)[: len(names)]
    is_weak = (shares[: len(names)] > 0.5) & ~is_collinear
    if is_weak.any():
        weak = [names[position][:60] for position in np.flatnonzero(is_weak)]
        warning = f"the ridge penalty, more than the rows, decides the estimate of {shortened(weak, 6)}"
        if fit.doubt:
            warning += f"; {fit.doubt}"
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


def _flat_directions(information: Floats) -> Floats:
    """Return the share of each coefficient in the directions about which the rows say nothing."""
    diagonal = np.diagonal(information)
    is_known = diagonal > 1e-14 * max(diagonal.max(), 1.0)
    # Scale the diagonal to 1, or to 0 where it is only rounding.
    scale = is_known / np.sqrt(np.where(is_known, diagonal, 1.0))
    eigenvalues, eigenvectors = np.linalg.eigh(information * np.outer(scale, scale))
    return np.asarray(np.linalg.norm(eigenvectors[:, eigenvalues < SINGULAR], axis=1))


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
    """Return the finished fit. For a linear model, this scales ``covariance`` in place by the residual variance."""
    deviance = 2 * sums["loss"]
    if "variance" in sums:  # class weights need the sandwich estimator: White, Econometrica 50, 1982, theorem 3.2
        covariance = covariance @ sums["variance"] @ covariance
    residual_degrees = None
    is_linear = preparation.design.outcome is Outcome.VALUES and not preparation.has_fixed_dispersion
    if is_linear:
        effective_parameters = float(np.trace(covariance @ sums["information"]))  # fewer with a penalty
        residual_degrees = round(float(sums["rows"]) - effective_parameters)
        if residual_degrees < 1:
            return Fit(state=FitState.COLLINEAR, message="all of them, as there are no more rows than parameters")
        covariance *= deviance / residual_degrees
    warning = None
    # The 10 extra degrees of freedom keep a small table from raising the warning by chance.
    if preparation.has_fixed_dispersion and deviance > OVERDISPERSED * (sums["rows"] - len(coefficients) + 10):
        warning = _OVERDISPERSION
    estimates = _estimates(coefficients, covariance, preparation)
    return Fit(state=FitState.CONVERGED, estimates=estimates, degrees_of_freedom=residual_degrees, doubt=warning)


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
