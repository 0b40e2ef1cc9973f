"""Gradient descent of several copies of a dense model at once, by the formulas of `fedjob_client._models.model`.

Every operation treats each copy by itself, in shapes that do not depend on the others. The code of the networks and of
the optimizers uses only what NumPy and PyTorch have in common.

With ``training.vectorize``, each copy belongs to one client. Parameters, gradients and the optimizer's moments are
arrays ``(copies, parameters)``; the weights of a layer are a view ``(copies, inputs, outputs)`` of them. The copies
with the most steps come first, so those that are still *active* in a step are a prefix.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import numpy as np

from fedjob_client._models.family import Glm
from fedjob_client._models.linear import LinearRegression
from fedjob_client._models.logistic import LogisticRegression
from fedjob_client._models.model import Model, optimizer_settings
from fedjob_client._models.softmax import SoftmaxModel
from fedjob_client._vectorize.dense.stacked_batches import Chunk
from fedjob_client.trainer import Array, Params, TrainConfig
from fedjob_protocol.training import AdamParameters


class StackedDescent:
    """Trains on the CPU. A subclass may move the arrays, or only the gradients, to a GPU.

    Args:
        model: A linear model or a perceptron.
        params: The start of all copies.
        config: Learning rate, optimizer and proximal term.
        corrections: For each copy.
    """

    library: Any = np
    has_fixed_width = False
    """True if the library's bits depend on the number of copies. It then always computes all gradients of a group."""

    def __init__(
        self, model: Model, params: Params, config: TrainConfig, corrections: Sequence[Mapping[str, Any] | None]
    ) -> None:
        self._model = model
        self._config = config
        self._settings = optimizer_settings(config)
        weights = sorted((name for name in params if name.startswith("w")), key=lambda name: (len(name), name))
        self._layers = [(name, f"b{name[1:]}") for name in weights]
        self._shapes = {name: params[name].shape for layer in self._layers for name in layer}
        start = self._flat(params)
        self._start = self._placed(start)
        self._vectors = self._placed(np.tile(start, (len(corrections), 1)))
        self._gradients = self.library.zeros_like(self._vectors)
        self._corrections = None
        if any(corrections):
            self._corrections = self._placed(np.stack([self._flat(each or {}) for each in corrections]))
        moments = 2 if isinstance(self._settings, AdamParameters) else int(bool(self._settings.momentum))
        self._moments = [self.library.zeros_like(self._vectors) for _ in range(moments)]
        self._steps = 0

    @property
    def params(self) -> Params:
        """The parameters, with the copies as the first axis."""
        vectors = self._fetched(self._vectors)
        return {name: view.reshape(len(view), *self._shapes[name]) for name, view in self._parts(vectors).items()}

    def run(self, chunk: Chunk, check_cancelled: Callable[[], None]) -> tuple[Array, Array]:
        """Take some steps; return the sums of losses and of correct answers by step and copy."""
        gradient = self._gradient_of(chunk)
        for step, active in enumerate(chunk.active):
            gradient(step, len(self._vectors) if self.has_fixed_width else active)
            self._step(active)
            check_cancelled()
        return self._sums(chunk)

    def _placed(self, array: Array) -> Any:
        return array

    def _fetched(self, array: Any) -> Array:
        return np.asarray(array)

    def _gradient_of(self, chunk: Chunk) -> Callable[[int, int], None]:
        """Return a function that sets the gradients of the first copies for a step, and notes their metrics."""
        shares = chunk.weights / np.maximum(chunk.counts, 1).astype(chunk.weights.dtype)[..., None]
        x, y, shares = map(self._placed, (chunk.x, chunk.y, shares))
        self._losses = self.library.zeros_like(shares)
        self._hits = self.library.zeros_like(shares)
        params = self._matrices(self._vectors)
        gradients = self._matrices(self._gradients)
        classes = self._placed(np.arange(params[-1][1].shape[-1]))
        matmul = self.library.matmul

        def gradient(step: int, lanes: int) -> None:
            inputs = [x[step, :lanes]]
            for weights, biases in params:
                outputs = inputs[-1] @ weights[:lanes]
                outputs += biases[:lanes]
                inputs.append(outputs if weights is params[-1][0] else outputs.clip(min=0))
            delta, losses, hits = self._output(inputs.pop(), y[step, :lanes], classes)
            self._losses[step, :lanes] = losses
            self._hits[step, :lanes] = hits
            delta *= shares[step, :lanes, :, None]
            for layer in reversed(range(len(params))):
                matmul(inputs[layer].swapaxes(1, 2), delta, out=gradients[layer][0][:lanes])
                gradients[layer][1][:lanes, 0] = delta.sum(1)
                if layer:
                    delta = delta @ params[layer][0][:lanes].swapaxes(1, 2)
                    delta *= inputs[layer] > 0

        return gradient

    def _sums(self, chunk: Chunk) -> tuple[Array, Array]:
        losses, hits = (self._fetched(each).astype(np.float64) for each in (self._losses, self._hits))
        is_real = np.arange(losses.shape[2]) < chunk.counts[..., None]
        return np.where(is_real, losses * chunk.weights, 0).sum(axis=2), (hits * is_real).sum(axis=2)

    def _output(self, scores: Any, y: Any, classes: Any) -> tuple[Any, Any, Any]:
        """Return for each row the derivative of its loss by its scores, its loss, and whether it is correct."""
        model = self._model
        library = self.library
        if isinstance(model, SoftmaxModel):
            hits = scores.argmax(-1) == y
            is_own = y[..., None] == classes
            scores -= library.amax(scores, -1)[..., None]
            exponentials = library.exp(scores)
            total = exponentials.sum(-1)
            losses = library.log(total) - library.where(is_own, scores, 0).sum(-1)
            exponentials /= total[..., None]
            return library.where(is_own, exponentials - 1, exponentials), losses, hits
        predictors = scores[..., 0]
        if isinstance(model, LinearRegression):
            errors = predictors - y
            return 2 * errors[..., None], errors * errors, 0
        assert isinstance(model, Glm)
        losses, slopes, _ = model.likelihood(predictors, y.astype(scores.dtype))
        hits = (predictors > 0) == y if isinstance(model, LogisticRegression) else 0
        return -slopes[..., None], losses, hits

    def _step(self, active: int) -> None:
        vectors = self._vectors[:active]
        step = self._gradients[:active]
        settings = self._settings
        config = self._config
        moments = [each[:active] for each in self._moments]
        self._steps += 1
        if config.proximal_mu:
            step += (vectors - self._start) * config.proximal_mu
        if self._corrections is not None:
            step += self._corrections[:active]
        if settings.weight_decay:
            step += vectors * settings.weight_decay
        if isinstance(settings, AdamParameters):
            mean, square = moments
            mean *= settings.beta1
            mean += step * (1 - settings.beta1)
            square *= settings.beta2
            square += step * step * (1 - settings.beta2)
            step = mean / (self.library.sqrt(square * (1 / (1 - settings.beta2**self._steps))) + settings.epsilon)
            step *= 1 / (1 - settings.beta1**self._steps)
        elif moments:
            moments[0] *= settings.momentum
            moments[0] += step
            step[...] = moments[0]
        step *= config.learning_rate
        vectors -= step

    def _flat(self, arrays: Mapping[str, Any]) -> Array:
        parts = [np.ravel(arrays[name] if name in arrays else np.zeros(shape)) for name, shape in self._shapes.items()]
        return np.concatenate(parts, dtype=self._model.dtype)

    def _parts(self, vectors: Any) -> dict[str, Any]:
        parts = {}
        begin = 0
        for name, shape in self._shapes.items():
            end = begin + int(np.prod(shape))
            parts[name] = vectors[:, begin:end]
            begin = end
        return parts

    def _matrices(self, vectors: Any) -> list[tuple[Any, Any]]:
        """Return views of each layer's weights ``(copies, inputs, outputs)`` and biases ``(copies, 1, outputs)``."""
        parts = self._parts(vectors)
        lanes = len(vectors)
        return [
            (parts[weights].reshape(lanes, self._shapes[weights][0], parts[biases].shape[1]), parts[biases][:, None])
            for weights, biases in self._layers
        ]
