"""Exact regression by Newton's method, from the sums of all sites' scores and information matrices.

The likelihood of the pooled rows is the product of the sites' likelihoods, so each step is the one that a program with
all rows would take (McCullagh and Nelder, "Generalized Linear Models", 1989, section 2.5). Coefficients are those of
the standardised inputs, with the intercept last.
"""

from collections.abc import Mapping
from typing import Annotated, Any, ClassVar, Final, NamedTuple

import numpy as np
from pydantic import Field, Strict
from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.estimability import LONGEST_STEP, STALLED, are_unbounded, basis_of, newton_step
from fedjob_protocol._numerics.tensors import DType, TensorSchema, TensorSpec
from fedjob_protocol._tables.fit import MAX_PARAMETERS, Estimate, Fit, FitState, Inestimable
from fedjob_protocol._tables.patients import (
    patient_total,
)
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
from fedjob_protocol.strategies.strategy import Floats
from fedjob_protocol.wire import MAX_MESSAGE, Message, Number

SINGULAR: Final = 1e-11
"""Smallest eigenvalue of the information, scaled to a diagonal of ones, that counts as more than 0."""
CONVERGED: Final = 1e-16
"""Squared length of a step in standard errors below which the estimates are final."""
FLAT: Final = 1e-6
"""Below this squared length, steps of `LONG_STEP` that do not shrink mean that the maximum is at infinity."""
LONG_STEP: Final = 0.1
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
    step: float


class Step(NamedTuple):
    """Result of a round."""

    coefficients: Floats
    accepted: Accepted | None
    fit: Fit


def sums_schema(parameters: int, preparation: Preparation) -> TensorSchema:
    """Return the tensors that a site sends. ``variance``, that of the score, is only needed with class weights."""
    shapes = {"rows": (), "loss": (), "score": (parameters,), "information": (parameters, parameters)}
    shapes |= {"variance": (parameters, parameters)} if preparation.class_weights else {}
    return TensorSchema.of(TensorSpec(name=name, dtype=DType.F64, shape=shape) for name, shape in shapes.items())


def as_vector(params: Mapping[str, np.ndarray]) -> Floats:
    """Return the coefficients of a regression's tensors."""
    return np.concatenate([params[name] for name in ("w", "b") if name in params], dtype=np.float64)


@built_in("Newton", NewtonParameters)
class Newton(NewtonParameters, Analysis):
    """Fit a regression to tables as if their rows were pooled, and stop at convergence."""

    traits: ClassVar[Traits] = Traits(trains=False, needs_all_sites=True, stops_itself=True, fits_regression=True)

    @override
    def ask(self, state: State) -> Mapping[str, Channel]:
        if state.preparation is not None:
            shapes = {name: tensor.shape for name, tensor in state.model.items()}
            weights = {"w": (len(state.preparation.terms),)}
            if shapes in (weights, weights | {"b": (1,)}) and (size := len(as_vector(state.model))) <= MAX_PARAMETERS:
                return {
                    spec.name: Sum(spec.shape, about=_ABOUT[spec.name])
                    for spec in sums_schema(size, state.preparation).tensors
                }
        raise AlgorithmError("strategy Newton needs the data set table, and a regression as its model")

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
        at = as_vector(state.model)
        arrays = state.arrays
        if self.omit_inestimable and not self.ridge:
            (coefficients, accepted, fit), arrays = _estimable_step(
                at, totals.values, before, state.preparation, arrays
            )
        else:
            coefficients, accepted, fit = self.step(at, totals.values, before, state.preparation)
        parts = dict(zip("wb", np.split(coefficients, [state.model["w"].size]), strict=True))
        notes = {"newton": accepted.model_dump_json()} if accepted else {}
        return state.replace(model={name: parts[name] for name in state.model}, arrays=arrays, notes=notes, fit=fit)

    def step(self, at: Floats, sums: Mapping[str, Floats], before: Accepted | None, preparation: Preparation) -> Step:
        """Return the next coefficients, given the sums of all sites at the current ones."""
        names = _names(preparation)
        penalty = self.ridge * (np.arange(len(at)) < len(names) - 1)
        loss = float(sums["loss"] + penalty @ at**2 / 2)
        if halved := _halved(at, loss, before, names):
            return halved
        score = sums["score"] - penalty * at
        information = sums["information"] + np.diag(penalty)
        if (flat := _flat_directions(information)).any():
            state = FitState.COLLINEAR if before is None else FitState.SEPARATED
            return Step(at, before, Fit(state=state, message=_largest(flat, names, 1e-3)))
        step = np.linalg.solve(information, score).astype(np.float64)
        gain = float(score @ step)
        length = float(np.abs(step).max())
        fit = Fit(state=FitState.MOVING, message=_largest(step, names))
        if gain < CONVERGED and length < LONG_STEP:
            covariance = np.linalg.inv(information).astype(np.float64)
            fit = _converged(at + step, covariance, sums, preparation)
            fit = _penalised(fit, self.ridge * np.diagonal(covariance), sums, preparation) if self.ridge else fit
        elif gain < FLAT and not self.ridge and before is not None and length > max(LONG_STEP, before.step / 2):
            fit = Fit(state=FitState.SEPARATED, message=fit.message)
        return Step(at + step, Accepted(coefficients=tuple(at), loss=loss, step=length), fit)


def _names(preparation: Preparation) -> list[str]:
    return [*(term.name for term in preparation.terms), INTERCEPT]


def _halved(at: Floats, loss: float, before: Accepted | None, names: list[str]) -> Step | None:
    if before is None or not loss > before.loss + 1e-10 * (1 + abs(before.loss)):
        return None
    half = (at - before.coefficients) / 2
    return Step(at - half, before, Fit(state=FitState.MOVING, message=_largest(half, names)))


def _basis(sums: Mapping[str, Floats], preparation: Preparation) -> dict[str, Floats]:
    """Return the fields of a `Basis`. The intercept is taken first, so that it is never the aliased one."""
    shift = len(sums["score"]) - len(preparation.terms)
    directions, causes = basis_of(np.roll(sums["information"], shift, (0, 1)), int(sums["rows"]))
    return {"directions": np.roll(directions, -shift, 0), "causes": np.roll(causes, -shift, 1)}


def _estimable_step(
    at: Floats, sums: Mapping[str, Floats], before: Accepted | None, preparation: Preparation, kept: Mapping[str, Any]
) -> tuple[Step, Mapping[str, Any]]:
    """Take a step in the directions that the rows determine; return it with the arrays to keep for the next one."""
    names = _names(preparation)[: len(at)]
    loss = float(sums["loss"])
    if not kept and at.any():  # only at 0 does every row have the same weight
        return Step(np.zeros_like(at), None, Fit(state=FitState.MOVING, message=_largest(at, names))), kept
    if halved := _halved(at, loss, before, names):
        return halved, kept
    kept = kept or _basis(sums, preparation)
    change, gain, covariance, flat = newton_step(kept["directions"], sums["score"], sums["information"])
    fit = Fit(state=FitState.MOVING, message=_largest(change, names))
    length = float(np.abs(change).max())
    if gain < CONVERGED or kept.get("gain", np.inf) * 0.7 < gain < STALLED:
        unbounded = are_unbounded(kept["directions"], flat, _to_units(preparation, len(at)))
        reasons = dict.fromkeys(np.flatnonzero(unbounded).tolist(), SEPARATED)
        reasons |= aliasing_reasons(names, kept["directions"], kept["causes"])
        fit = _with_reasons(_converged(at + change, covariance, sums, preparation), reasons)
        others = tuple(item for position, item in enumerate(fit.estimates) if position not in reasons)
        fit = fit.model_copy(update={"estimates": others})
    else:
        change *= min(1.0, max(LONGEST_STEP, 2 * np.abs(at).max()) / length)
    return Step(at + change, Accepted(coefficients=tuple(at), loss=loss, step=length), fit), {**kept, "gain": gain}


def _penalised(fit: Fit, shares: Floats, sums: Mapping[str, Floats], preparation: Preparation) -> Fit:
    """Mark the coefficients that the penalty decides, given its share in the information about each."""
    basis = _basis(sums, preparation)
    names = _names(preparation)[:-1]
    is_open = np.asarray(~basis["directions"].any(axis=1) | basis["causes"].any(axis=0))[: len(names)]
    if weak := [name[:60] for at, name in enumerate(names) if shares[at] > 0.5 and not is_open[at]]:
        doubt = f"the ridge penalty, more than the rows, decides the estimate of {shortened(weak, 6)}"
        fit = fit.model_copy(update={"doubt": "; ".join(filter(None, (doubt, fit.doubt)))})
    reason = "it is constant or follows from other columns (collinear), so only the penalty would give it a value"
    return _with_reasons(fit, dict.fromkeys(np.flatnonzero(is_open).tolist(), reason))


def _with_reasons(fit: Fit, reasons: Mapping[int, str]) -> Fit:
    found = tuple(
        Inestimable(column=item.column, level=item.level, reason=reasons[position][:MAX_MESSAGE])
        for position, item in enumerate(fit.estimates)
        if position in reasons
    )
    return fit.model_copy(update={"inestimable": found or None})


def _flat_directions(information: Floats) -> Floats:
    """Return the share of each coefficient in the directions about which the rows say nothing."""
    diagonal = np.diagonal(information)
    is_known = diagonal > 1e-14 * max(diagonal.max(), 1.0)
    scale = is_known / np.sqrt(np.where(is_known, diagonal, 1.0))
    values, vectors = np.linalg.eigh(information * np.outer(scale, scale))
    return np.asarray(np.linalg.norm(vectors[:, values < SINGULAR], axis=1))


def _largest(sizes: Floats, names: list[str], share: float = 0.1) -> str:
    """Name the inputs with the largest values first, and the intercept only if it is alone."""
    sizes = np.abs(sizes)
    large = [names[at] for at in np.argsort(-sizes.round(6), kind="stable") if sizes[at] >= share * sizes.max()]
    return shortened([name[:60] for name in large if name != INTERCEPT] or large, 12)


def _to_units(preparation: Preparation, parameters: int) -> Floats:
    terms = preparation.terms
    to_units = np.diag([*(1 / term.feature.scale for term in terms), *[1.0] * (parameters - len(terms))])
    to_units[len(terms) :, : len(terms)] = [-term.feature.mean / term.feature.scale for term in terms]
    return to_units


def _converged(coefficients: Floats, covariance: Floats, sums: Mapping[str, Floats], preparation: Preparation) -> Fit:
    doubt = None
    freedom = None
    terms = preparation.terms
    if "variance" in sums:  # weights are not counts of rows: White, Econometrica 50, 1982, theorem 3.2
        covariance = covariance @ sums["variance"] @ covariance
    if preparation.design.outcome is Outcome.VALUES and not preparation.has_fixed_dispersion:
        fitted = float(np.trace(covariance @ sums["information"]))  # with a penalty, less than the parameters
        freedom = round(float(sums["rows"]) - fitted)
        if freedom < 1:
            return Fit(state=FitState.COLLINEAR, message="all of them, as there are no more rows than parameters")
        covariance *= 2 * sums["loss"] / freedom
    if preparation.has_fixed_dispersion and 2 * sums["loss"] > OVERDISPERSED * (sums["rows"] - len(coefficients) + 10):
        doubt = _OVERDISPERSION
    has_intercept = len(coefficients) > len(terms)
    to_units = _to_units(preparation, len(coefficients))
    errors = preparation.scale * np.sqrt(np.maximum(np.diagonal(to_units @ covariance @ to_units.T), 0))
    values = preparation.in_units(coefficients[: len(terms)].tolist(), coefficients[-1] if has_intercept else None)
    places = [*((term.feature.key, term.level) for term in terms), *[(None, None)] * has_intercept]
    estimates = tuple(
        Estimate(column=column, level=level, estimate=value, standard_error=error)
        for (column, level), value, error in zip(places, values, errors, strict=True)
    )
    return Fit(state=FitState.CONVERGED, estimates=estimates, degrees_of_freedom=freedom, doubt=doubt)
