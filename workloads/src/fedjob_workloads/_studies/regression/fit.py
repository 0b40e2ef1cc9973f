"""Maximise a likelihood that is a sum over the sites by Newton's method, and estimate the errors."""

import math
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.estimability import (
    LONGEST_STEP,
    MAX_STEPS,
    STALLED,
    are_unbounded,
    basis_of,
    newton_step,
)
from fedjob_protocol._schemas.study_result import Effect
from fedjob_protocol.algorithms import Sum
from fedjob_protocol.strategies._diagnostics import SEPARATED, aliasing_reasons
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task, prefixed, within

CONVERGED: Final = 1e-15
"""Squared length of a step in standard errors below which the estimates are final."""
NOT_CONVERGED: Final = f"the fit has not converged within {MAX_STEPS} steps"


class Derivatives(NamedTuple):
    """A likelihood of all sites at one point."""

    loss: float
    """Half the deviance."""
    score: Floats
    information: Floats


class Likelihood(ABC):
    """Its first parameters are the coefficients of `design`.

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

    def ask(self, at: Floats, interim: Memory) -> Mapping[str, Sum]:  # noqa: ARG002 - for subclasses
        """Return the sums of one round."""
        return {
            "loss": Sum(about="half the deviance"),
            "score": Sum(len(at), about="one sum for each coefficient (the score)"),
            "information": Sum((len(at), len(at)), about="one sum for each pair of coefficients (the information)"),
        }

    @abstractmethod
    def contribute(self, at: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        """Return a site's part of them."""

    def combine(self, at: Floats, interim: Memory, totals: Memory) -> Derivatives | Memory:  # noqa: ARG002
        """Return the derivatives, or what the sites need for another round."""
        return Derivatives(float(totals["loss"]), totals["score"], totals["information"])

    @abstractmethod
    def scores(self, at: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        """Yield the score of each row in blocks. ``interim`` is that of the last round at these parameters."""


@dataclass(frozen=True, kw_only=True)
class Estimates:
    """A fitted model in the units of the files. The coefficients of its design come first."""

    names: Sequence[str]
    values: Floats
    covariance: Floats
    reasons: Mapping[int, str] = field(default_factory=dict)
    """Why a parameter has no estimate, by its position."""
    absorbs: Sequence[float] = ()
    """For each parameter, the number of aliased ones whose effects it includes."""
    deviance: float
    rank: int
    has_converged: bool = True
    degrees_of_freedom: int | None = None
    """Of the residuals, if intervals use Student's t."""
    residual_deviation: float | None = None
    site_deviation: float | None = None
    clusters: int | None = None

    def effect(self, position: int) -> Effect:
        """Return the estimate of one parameter."""
        if reason := self.reasons.get(position) if self.has_converged else NOT_CONVERGED:
            return Effect(reason=reason)
        error = math.sqrt(max(self.covariance[position, position], 0))
        return Effect(estimate=self.values[position], standard_error=error, degrees_of_freedom=self.degrees_of_freedom)


class Estimator(Task):
    """A task that fits a model."""

    @abstractmethod
    def estimates(self, memory: Memory) -> Estimates:
        """Return the model, once the task is done."""


@dataclass(frozen=True)
class NewtonFit(Estimator):
    """Its last memory has the parameters ``at``, the likelihood's ``interim`` there, and their ``covariance``."""

    likelihood: Likelihood
    rows: int
    is_robust: bool = False
    """Take a further round for the sandwich (White, Econometrica 50, 1982), by cluster if the frame has them."""
    absorbed: int = 0
    """The parameters that sites fit for themselves."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        if "covariance" not in memory:
            return self.likelihood.ask(self._at(memory), within(memory, "interim"))
        return {
            "variance": Sum(memory["covariance"].shape, about="the products of the scores of rows or clusters"),
            "clusters": Sum(about="the number of clusters"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        at = self._at(memory)
        interim = within(memory, "interim")
        if "covariance" not in memory:
            return self.likelihood.contribute(at, interim, frame)
        blocks = self.likelihood.scores(at, interim, frame)
        if frame.clusters is None:
            return {"variance": sum(scores.T @ scores for _, scores in blocks), "clusters": 0}
        sums = np.zeros((frame.clusters.max() + 1, len(at)))
        for rows, scores in blocks:
            np.add.at(sums, frame.clusters[rows], scores)
        return {"variance": sums.T @ sums, "clusters": len(sums)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if "covariance" in memory:
            return {**memory, **totals, DONE: 1}
        at = self._at(memory)
        interim = within(memory, "interim")
        kept = {name: value for name, value in memory.items() if not name.startswith("interim.")}
        derivatives = self.likelihood.combine(at, interim, totals)
        if not isinstance(derivatives, Derivatives):
            return kept | prefixed("interim", derivatives)
        kept["steps"] = kept.get("steps", 0) + 1
        if "directions" not in kept:
            kept |= basis_of(derivatives.information, self.rows)._asdict()
        kept |= self._step(kept, at, derivatives)
        if "covariance" in kept:
            return kept | prefixed("interim", interim) | ({} if self.is_robust else {DONE: 1})
        return kept | ({DONE: 1} if kept["steps"] >= MAX_STEPS else {})

    def _step(self, memory: Memory, at: Floats, derivatives: Derivatives) -> Memory:
        loss = derivatives.loss
        is_quadratic = self.likelihood.is_least_squares
        if not is_quadratic and "loss" in memory and loss > memory["loss"] + 1e-10 * (self.rows + abs(memory["loss"])):
            return {"at": (at + memory["accepted"]) / 2}
        change, gain, covariance, flat = newton_step(memory["directions"], derivatives.score, derivatives.information)
        has_stalled = memory.get("gain", math.inf) * 0.7 < gain < STALLED
        if "loss" in memory if is_quadratic else gain < CONVERGED or has_stalled:
            return {"at": at, "estimate": at + change, "loss": loss, "covariance": covariance, "flat": flat}
        if not is_quadratic:
            change *= min(1.0, max(LONGEST_STEP, 2 * np.abs(at).max()) / np.abs(change).max())
        return {"at": at + change, "accepted": at, "loss": loss, "gain": gain}

    def _at(self, memory: Memory) -> Floats:
        return np.asarray(memory["at"]) if "at" in memory else self.likelihood.start()

    @override
    def estimates(self, memory: Memory) -> Estimates:
        names = self.likelihood.names
        to_units = self.likelihood.to_units
        deviance = 2 * float(memory["loss"])
        directions = memory["directions"]
        covariance = memory.get("covariance", np.zeros_like(to_units))
        rank = directions.shape[1]
        freedom = None
        dispersion = None
        unbounded = are_unbounded(directions, memory.get("flat", directions[:, :0]), to_units)
        reasons = dict.fromkeys(np.flatnonzero(unbounded).tolist(), SEPARATED)
        if self.likelihood.is_least_squares:
            freedom = self.rows - rank - self.absorbed
            dispersion = deviance / max(freedom, 1)
            if freedom < 1:
                reasons = dict.fromkeys(range(len(names)), "there are no more rows than parameters")
        if "variance" in memory:
            covariance = covariance @ memory["variance"] @ covariance
        elif dispersion is not None:
            covariance = covariance * dispersion
        return Estimates(
            names=names,
            values=to_units @ memory.get("estimate", memory["at"]),
            covariance=to_units @ covariance @ to_units.T,
            reasons=reasons | aliasing_reasons(names, directions, memory["causes"]),
            absorbs=memory["causes"].sum(axis=0).tolist(),
            deviance=deviance,
            rank=rank,
            has_converged="covariance" in memory,
            degrees_of_freedom=freedom,
            residual_deviation=None if dispersion is None else math.sqrt(dispersion),
            clusters=int(memory.get("clusters", 0)) or None,
        )
