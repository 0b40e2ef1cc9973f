"""Gradient descent of several copies of a dense model at once, by the formulas of `fedjob_client._models.model`.

Every operation treats each copy by itself, in shapes that do not depend on the others. The code of the networks and of
the optimizers uses only what NumPy and PyTorch have in common.

With ``training.vectorize``, each copy belongs to one client. Parameters, gradients and the optimizer's moments are
arrays ``(copies, parameters)``; the weights of a layer are a view ``(copies, inputs, outputs)`` of them. The copies
with the most steps come first, so those that are still *active* in a step are a prefix. A chunk has the axes
``(steps, copies, rows)``.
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
        corrections: For each copy, the tensors that are added to its gradients, as by Scaffold; or ``None``.
    """

    library: Any = np
    has_fixed_width = False
    """True if the library's rounding depends on the number of copies. It then computes inactive copies too."""

    def __init__(
        self, model: Model, params: Params, config: TrainConfig, corrections: Sequence[Mapping[str, Any] | None]
    ) -> None:
        self._model = model
        self._config = config
        self._settings = optimizer_settings(config)
        # The weights w2 have the biases b2. Sorting by length first puts w2 before w10.
        weights = sorted((name for name in params if name.startswith("w")), key=lambda name: (len(name), name))
        self._layers = [(name, f"b{name[1:]}") for name in weights]
        self._shapes = {name: params[name].shape for layer in self._layers for name in layer}
        start = self._flat(params)
        self._start = self._to_device(start)
        self._vectors = self._to_device(np.tile(start, (len(corrections), 1)))
        self._gradients = self.library.zeros_like(self._vectors)
        self._corrections = None
        if any(corrections):
            self._corrections = self._to_device(np.stack([self._flat(correction or {}) for correction in corrections]))
        if isinstance(self._settings, AdamParameters):
            moment_count = 2
        elif self._settings.momentum:
            moment_count = 1
        else:
            moment_count = 0
        self._moments = [self.library.zeros_like(self._vectors) for _ in range(moment_count)]
        self._steps = 0

    @property
    def params(self) -> Params:
        """The parameters, with the copies as the first axis."""
        vectors = self._to_numpy(self._vectors)
        return {name: view.reshape(len(view), *self._shapes[name]) for name, view in self._parts(vectors).items()}

    def run(self, chunk: Chunk, check_cancelled: Callable[[], None]) -> tuple[Array, Array]:
        """Take some steps; return the sums of losses and of correct answers by step and copy."""
        gradient = self._gradient_of(chunk)
        for step, active in enumerate(chunk.active):
            gradient(step, len(self._vectors) if self.has_fixed_width else active)
            self._step(active)
            check_cancelled()
        return self._sums(chunk)

    def _to_device(self, array: Array) -> Any:
        return array

    def _to_numpy(self, array: Any) -> Array:
        return np.asarray(array)

    def _gradient_of(self, chunk: Chunk) -> Callable[[int, int], None]:
        """Return a function that sets the gradients of the first copies for a step, and notes their metrics."""
        # Each row's share in the mean loss of its batch; 0 for padding.
        shares = chunk.weights / np.maximum(chunk.counts, 1).astype(chunk.weights.dtype)[..., None]
        x, y, shares = map(self._to_device, (chunk.x, chunk.y, shares))
        self._losses = self.library.zeros_like(shares)
        self._hits = self.library.zeros_like(shares)
        layers = self._matrices(self._vectors)
        layer_gradients = self._matrices(self._gradients)
        last_layer = len(layers) - 1
        _, output_biases = layers[last_layer]
        classes = self._to_device(np.arange(output_biases.shape[-1]))
        matmul = self.library.matmul

        def gradient(step: int, copies: int) -> None:
            # Forward, with a ReLU after each layer but the last.
            inputs = [x[step, :copies]]
            for layer, (weights, biases) in enumerate(layers):
                outputs = inputs[-1] @ weights[:copies]
                outputs += biases[:copies]
                inputs.append(outputs if layer == last_layer else outputs.clip(min=0))
            scores = inputs.pop()
            delta, losses, hits = self._output(scores, y[step, :copies], classes)
            self._losses[step, :copies] = losses
            self._hits[step, :copies] = hits

            # Backward. ``delta`` is the derivative of the mean loss by the outputs of the current layer.
            delta *= shares[step, :copies, :, None]
            for layer in reversed(range(len(layers))):
                weight_gradients, bias_gradients = layer_gradients[layer]
                matmul(inputs[layer].swapaxes(1, 2), delta, out=weight_gradients[:copies])
                bias_gradients[:copies, 0] = delta.sum(1)
                if layer > 0:
                    weights, _ = layers[layer]
                    delta = delta @ weights[:copies].swapaxes(1, 2)
                    delta *= inputs[layer] > 0

        return gradient

    def _sums(self, chunk: Chunk) -> tuple[Array, Array]:
        """Sum the losses and the correct answers of each batch, without its padding."""
        losses = self._to_numpy(self._losses).astype(np.float64)
        hits = self._to_numpy(self._hits).astype(np.float64)
        _steps, _copies, rows = losses.shape
        is_real = np.arange(rows) < chunk.counts[..., None]
        loss_sums = np.where(is_real, losses * chunk.weights, 0).sum(axis=2)
        hit_sums = (hits * is_real).sum(axis=2)
        return loss_sums, hit_sums

    def _output(self, scores: Any, y: Any, classes: Any) -> tuple[Any, Any, Any]:
        """Return for each row the derivative of its loss by its scores, its loss, and whether it is correct."""
        model = self._model
        library = self.library
        if isinstance(model, SoftmaxModel):
            hits = scores.argmax(-1) == y
            is_label = y[..., None] == classes
            scores -= library.amax(scores, -1)[..., None]  # so that exp cannot overflow
            exponentials = library.exp(scores)
            total = exponentials.sum(-1)
            losses = library.log(total) - library.where(is_label, scores, 0).sum(-1)
            exponentials /= total[..., None]
            probabilities = exponentials
            return library.where(is_label, probabilities - 1, probabilities), losses, hits
        predictors = scores[..., 0]
        if isinstance(model, LinearRegression):
            errors = predictors - y
            return 2 * errors[..., None], errors * errors, 0  # only a classifier has correct answers
        assert isinstance(model, Glm)
        # The slopes are those of the log-likelihood, so the loss has their negatives.
        losses, slopes, _ = model.likelihood(predictors, y.astype(scores.dtype))
        hits = (predictors > 0) == y if isinstance(model, LogisticRegression) else 0
        return -slopes[..., None], losses, hits

    def _step(self, active: int) -> None:
        """Take a step of the optimizer for the first copies. It overwrites their gradients."""
        vectors = self._vectors[:active]
        step = self._gradients[:active]
        settings = self._settings
        config = self._config
        moments = [moment[:active] for moment in self._moments]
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
            mean_debias = 1 / (1 - settings.beta1**self._steps)
            square_debias = 1 / (1 - settings.beta2**self._steps)
            step = mean / (self.library.sqrt(square * square_debias) + settings.epsilon)
            step *= mean_debias
        elif settings.momentum:
            (velocity,) = moments
            velocity *= settings.momentum
            velocity += step
            step[...] = velocity
        step *= config.learning_rate
        vectors -= step

    def _flat(self, arrays: Mapping[str, Any]) -> Array:
        """Join tensors into one vector in the order of the layers, with zeros for those that are absent."""
        parts = [np.ravel(arrays[name] if name in arrays else np.zeros(shape)) for name, shape in self._shapes.items()]
        return np.concatenate(parts, dtype=self._model.dtype)

    def _parts(self, vectors: Any) -> dict[str, Any]:
        """Return the columns of each tensor as a view ``(copies, its size)``."""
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
        copies = len(vectors)
        matrices = []
        for weight_name, bias_name in self._layers:
            biases = parts[bias_name]
            input_count = self._shapes[weight_name][0]
            output_count = biases.shape[1]
            weights = parts[weight_name].reshape(copies, input_count, output_count)
            matrices.append((weights, biases[:, None]))
        return matrices
