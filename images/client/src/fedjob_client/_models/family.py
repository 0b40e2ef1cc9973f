"""The base classes of the built-in regressions, such as linear, logistic, Poisson and Cox.

A family gives the derivatives of its log-likelihood. For Newton's method, each site computes the score ``(p,)`` and the
information ``(p, p)`` over its rows; their sums are those of the pooled data. A family's *traits* tell the report its
title, and whether its coefficients are shown as ratios.
"""

from abc import abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, cast

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._models.model import Model, Shapes, Sums
from fedjob_client.errors import SettingsError
from fedjob_client.trainer import Array, Params
from fedjob_protocol._registry.builtin import MODELS, implementation
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol.config import ModelConfig
from fedjob_protocol.declaration import ModelTraits


class Family(Model):
    """A regression with the coefficients ``w``, and the intercept ``b`` if it has one."""

    traits: ClassVar[ModelTraits]
    dtype: ClassVar[np.dtype[Any]] = np.dtype(np.float64)
    is_classifier = False

    @override
    def shapes(self, example: tuple[int, ...], classes: int | None) -> Shapes:
        return {"w": example, "b": (1,)} if self.traits.has_intercept else {"w": example}

    @abstractmethod
    def derivatives(self, x: Array, y: Array, at: Array, class_weights: Sequence[float] | None = None) -> Params:
        """Return sums over some rows at the coefficients ``at``, of which the intercept is the last.

        ``loss`` is the negative log-likelihood up to a constant, ``score`` its negative gradient, and ``information``
        its Hessian.
        """

    @abstractmethod
    def row_scores(self, x: Array, y: Array, at: Array, class_weights: Sequence[float] | None = None) -> Array:
        """Return each row's part of the score, ``(rows, p)``, for robust errors."""


class Glm(Family):
    """A family with an intercept and independent rows (McCullagh and Nelder, "Generalized Linear Models", 1989).

    It needs only `mean` and `likelihood`. Values are evaluated by their squared error.
    """

    @abstractmethod
    def mean(self, predictors: Array) -> Array:
        """Return the expected outcomes: the inverse of the link."""

    @abstractmethod
    def likelihood(self, predictors: Array, y: Array) -> tuple[Array, Array, Array]:
        """Return each row's loss, score and information with respect to its predictor; finite for any predictor.

        A study reports twice the loss as the deviance, so it should be 0 for a perfect prediction.
        """

    @override
    def derivatives(self, x: Array, y: Array, at: Array, class_weights: Sequence[float] | None = None) -> Params:
        x = np.column_stack([x, np.ones(len(y))])
        losses, scores, curvatures = self.likelihood(x @ at, y)
        weights = np.array(class_weights)[y] if class_weights else np.ones(len(y))
        scores = weights * scores
        information = (x.T * (weights * curvatures)) @ x
        return {"loss": np.array(weights @ losses), "score": scores @ x, "information": information}

    @override
    def row_scores(self, x: Array, y: Array, at: Array, class_weights: Sequence[float] | None = None) -> Array:
        x = np.column_stack([x, np.ones(len(y))])
        _, scores, _ = self.likelihood(x @ at, y)
        if class_weights:
            scores = np.array(class_weights)[y] * scores
        return np.asarray(x * scores[:, None])

    @override
    def gradient(self, params: Params, x: Array, y: Array, out: Params) -> Sums:
        losses, scores, _ = self.likelihood(x @ params["w"] + params["b"], y)
        out["w"][...] = -scores @ x / len(y)
        out["b"][0] = -scores.mean()
        return Sums(float(losses.sum()))

    @override
    def score(self, params: Params, x: Array, y: Array) -> Sums:
        error = self.outputs(params, x) - y
        return Sums(float(error @ error))

    @override
    def outputs(self, params: Params, x: Array) -> Array:
        return self.mean(x @ params["w"] + params["b"])


def family_of(model: ModelConfig) -> Family | None:
    """Create a built-in model if it is a regression; raise `SettingsError` if a parameter is wrong."""
    if not model_traits(model.name).is_regression:
        return None
    return cast("Family", built_in_model(model.name, model.parameters))


def built_in_model(name: str, parameters: Mapping[str, Any]) -> Model:
    """Create any built-in model; raise `SettingsError` if a parameter is wrong."""
    make = implementation(name)
    settings = read_parameters(MODELS[name], parameters, where="model.parameters", error=SettingsError)
    has_settings = bool(MODELS[name].model_fields)
    model: Model = make(settings) if has_settings else make()
    return model
