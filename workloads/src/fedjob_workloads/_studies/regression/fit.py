"""Maximise a likelihood by Newton's method, with one step for each round of sums, and estimate the errors.

For p parameters, the sites add up the loss (half the deviance), the score of the shape ``(p,)``, and the information of
the shape ``(p, p)``. A step divides the score by the information. At the end, the inverse of the information is the
covariance.

Take a logistic model with only an intercept, and 30 events in 40 rows. At 0, the score is 10 and the information is 10,
so the first step leads to 1. The steps end at log 3, where the information is 7.5 and the standard error 0.365.

A subclass of `Likelihood` supplies the sums, `NewtonFit` takes the steps, and `Estimates` is the result. A parameter
has no estimate if it is aliased, or *separated*, with its maximum at infinity.

The columns of the design are standardised. A step's *gain* is the decrease of the deviance that it should bring.
"""

import math
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task, prefixed, within
from fedjob_workloads._tables.newton.reasons import SEPARATED, aliasing_reasons
from fedjob_workloads._tables.newton.steps import MAX_STEPS, Derivatives, advance, are_unbounded, basis_of
from fedjob_workloads._tables.schemas.estimates import Effect

NOT_CONVERGED: Final = f"the fit has not converged within {MAX_STEPS} steps"
FEW_CLUSTERS: Final = 30
"""With fewer, tests use t and F. Cameron and Miller, Journal of Human Resources 50, 2015, section 6, say 20 to 50."""


class Likelihood(ABC):
    """A likelihood that follows from sums over the sites. Its first parameters are the coefficients of `design`.

    One evaluation may take several rounds. ``interim`` is empty in the first, and then what `combine` has returned.
    """

    design: Design
    is_least_squares = False
    """True if one step reaches the maximum, and the variance is estimated from the residuals."""

    @property
    def names(self) -> Sequence[str]:
        """The names of all parameters."""
        return [column.name for column in self.design.columns]

    @property
    def to_units(self) -> Floats:
        """The matrix that converts all parameters to the units of the files."""
        return self.design.to_units

    def start(self) -> Floats:
        """Return the first parameters. There, the information must be singular only for aliased columns."""
        return np.zeros(len(self.design))

    def ask(self, parameters: Floats, interim: Memory) -> Mapping[str, StudySum]:  # noqa: ARG002 - for subclasses
        """Return the sums of one round."""
        size = len(parameters)
        return {
            "loss": sent.fit.sum(about="half the deviance"),
            "score": sent.fit.sum(size, about="one sum for each coefficient (the score)"),
            "information": sent.fit.sum((size, size), about="one sum for each pair of coefficients (the information)"),
        }

    @abstractmethod
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        """Return a site's part of each sum that `ask` names."""

    def combine(self, parameters: Floats, interim: Memory, totals: Memory) -> Derivatives | Memory:  # noqa: ARG002
        """Return the derivatives, or what the sites need for another round."""
        return Derivatives(float(totals["loss"]), totals["score"], totals["information"])

    @abstractmethod
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        """Yield blocks of rows with the score of each, ``(rows, p)``, for robust errors.

        ``interim`` is that of the last round at these parameters.
        """


@dataclass(frozen=True, kw_only=True)
class Estimates:
    """A fitted model in the units of the files. The coefficients of its design come first."""

    names: Sequence[str]
    values: Floats
    covariance: Floats
    reasons: Mapping[int, str] = field(default_factory=dict)
    """Why a parameter has no estimate, by its position."""
    aliased_dependents: Sequence[float] = ()
    """For each parameter, the number of aliased ones that follow from it. Its estimate includes their effects."""
    deviance: float
    rank: int
    """The number of parameters that are not aliased."""
    has_converged: bool = True
    degrees_of_freedom: int | None = None
    """Those of the residuals, or of a few clusters, if intervals use Student's t."""
    residual_deviation: float | None = None
    site_deviation: float | None = None
    """The standard deviation of the random intercepts."""
    theta: Effect | None = None
    """The shape of a negative binomial distribution."""
    clusters: int | None = None
    cluster_degrees: int | None = None
    """The clusters less one, if they are few."""
    site_degrees: Mapping[int, int] = field(default_factory=dict)
    """With random intercepts, the degrees of freedom of each column in which only whole sites differ."""

    def between_sites(self, positions: Iterable[int]) -> int | None:
        """Return the degrees of freedom between sites, if these parameters include such a column."""
        return next(filter(None, map(self.site_degrees.get, positions)), None)

    def effect(self, position: int) -> Effect:
        """Return the estimate of one parameter."""
        if not self.has_converged:
            return Effect(reason=NOT_CONVERGED)
        if reason := self.reasons.get(position):
            return Effect(reason=reason)
        error = math.sqrt(max(self.covariance[position, position], 0))
        degrees = self.site_degrees.get(position, self.degrees_of_freedom)
        return Effect(estimate=self.values[position], standard_error=error, degrees_of_freedom=degrees)


def has_converged(memory: Memory) -> bool:
    """Return whether the steps of a `NewtonFit` have reached the maximum, given its memory."""
    return "covariance" in memory


class Estimator(Task):
    """A task that fits a model."""

    @abstractmethod
    def estimates(self, memory: Memory) -> Estimates:
        """Return the model, once the task is done."""


@dataclass(frozen=True)
class NewtonFit(Estimator):
    """The task that takes Newton's steps. Its memory has these entries, in the order in which they appear.

    - ``interim.*``: the likelihood's own entries, while an evaluation takes several rounds, and after the last one.
    - ``steps``: the number of evaluations.
    - ``directions``, ``causes``: the parameters that are not aliased, as `basis_of` finds them at the start.
    - ``at``: the parameters of the next evaluation.
    - ``accepted``, ``loss``, ``gain``: the last parameters that lowered the loss, that loss, and their step's gain.
    - ``estimate``, ``covariance``: the result, once the steps have converged.
    - ``flat``: the directions in which the maximum is at infinity.
    - ``variance``, ``clusters``: for robust errors, which come from the *sandwich* covariance @ variance @ covariance.
    """

    likelihood: Likelihood
    rows: int
    """The number of analysed rows of all sites."""
    is_robust: bool = False
    """Take a further round for the sandwich (White, Econometrica 50, 1982), by cluster if the frame has them."""
    site_parameters: int = 0
    """The number of parameters that sites fit for themselves, which cost degrees of freedom too."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        if not has_converged(memory):
            return self.likelihood.ask(self._parameters(memory), within(memory, "interim"))
        return {
            "variance": sent.robust_errors.sum(
                memory["covariance"].shape, about="the products of the scores of rows or clusters"
            ),
            "clusters": sent.robust_errors.sum(about="the number of clusters"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        parameters = self._parameters(memory)
        interim = within(memory, "interim")
        if not has_converged(memory):
            return self.likelihood.contribute(parameters, interim, frame)
        blocks = self._scores(memory, frame)
        if frame.clusters is None:
            zero = np.zeros((len(parameters), len(parameters)))  # a stratum without events has no block
            return {"variance": sum((scores.T @ scores for _, scores in blocks), start=zero), "clusters": len(frame)}
        cluster_scores = np.zeros((frame.clusters.max() + 1, len(parameters)))
        for rows, scores in blocks:
            np.add.at(cluster_scores, frame.clusters[rows], scores)
        return {"variance": cluster_scores.T @ cluster_scores, "clusters": len(cluster_scores)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if has_converged(memory):  # this was the round of the sandwich
            return {**memory, **totals, DONE: 1}
        parameters = self._parameters(memory)
        interim = within(memory, "interim")
        after = {name: value for name, value in memory.items() if not name.startswith("interim.")}
        evaluation = self.likelihood.combine(parameters, interim, totals)
        if not isinstance(evaluation, Derivatives):  # the likelihood needs another round
            return after | prefixed("interim", evaluation)

        after["steps"] = after.get("steps", 0) + 1
        is_first_evaluation = "directions" not in after
        if is_first_evaluation:
            after |= basis_of(evaluation.information, self.rows)._asdict()
        after |= self._step(after, parameters, evaluation)
        if has_converged(after):
            after |= prefixed("interim", interim)  # the round of the sandwich needs them
            is_done = not self.is_robust
        else:
            is_done = after["steps"] >= MAX_STEPS
        if is_done:
            after[DONE] = 1
        return after

    def _step(self, memory: Memory, parameters: Floats, derivatives: Derivatives) -> Memory:
        return advance(memory, parameters, derivatives, self.rows, is_least_squares=self.likelihood.is_least_squares)

    def _scores(self, memory: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        """Yield blocks of rows with the scores whose products enter the sandwich."""
        return self.likelihood.scores(self._parameters(memory), within(memory, "interim"), frame)

    def _parameters(self, memory: Memory) -> Floats:
        return np.asarray(memory["at"]) if "at" in memory else self.likelihood.start()

    @override
    def estimates(self, memory: Memory) -> Estimates:
        names = self.likelihood.names
        to_units = self.likelihood.to_units
        deviance = 2 * float(memory["loss"])
        directions = memory["directions"]
        covariance = memory.get("covariance", np.zeros_like(to_units))
        rank = directions.shape[1] + self.site_parameters
        residual_degrees = None
        dispersion = None
        no_directions = directions[:, :0]
        unbounded = are_unbounded(directions, memory.get("flat", no_directions), to_units)
        reasons = dict.fromkeys(np.flatnonzero(unbounded).tolist(), SEPARATED)
        if self.likelihood.is_least_squares:
            residual_degrees = self.rows - rank
            dispersion = deviance / max(residual_degrees, 1)
            if residual_degrees < 1:
                reasons = dict.fromkeys(range(len(names)), "there are no more rows than parameters")
        has_sandwich = "variance" in memory
        if has_sandwich:
            covariance = covariance @ memory["variance"] @ covariance
        elif dispersion is not None:
            covariance = covariance * dispersion
        clusters = int(memory.get("clusters", 0))
        cluster_degrees = clusters - 1 if 1 < clusters < min(FEW_CLUSTERS, self.rows) else None
        return Estimates(
            names=names,
            values=to_units @ memory.get("estimate", memory["at"]),
            covariance=to_units @ covariance @ to_units.T,
            reasons=reasons | aliasing_reasons(names, directions, memory["causes"]),
            aliased_dependents=memory["causes"].sum(axis=0).tolist(),
            deviance=deviance,
            rank=rank,
            has_converged=has_converged(memory),
            degrees_of_freedom=cluster_degrees or residual_degrees,
            cluster_degrees=cluster_degrees,
            residual_deviation=None if dispersion is None else math.sqrt(dispersion),
            clusters=clusters or None,
        )
