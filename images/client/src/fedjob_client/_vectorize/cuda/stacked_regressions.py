"""Compute the gradients of a group of regressions on a GPU: one launch for each step, with one block for each client.

A block reads only its client's rows, in a fixed order. As in `fedjob_client._cuda.gradient`, scores and products are
float32, sums over rows float64, and the optimizers run on the CPU.

This serves ``training.vectorize``. The kernel's ``x`` has the shape ``(steps, lanes, rows, features)``. A lane's
``params`` are its weights ``(features, classes)``, flattened, and then its intercepts. Its ``totals`` have the gradient
in the same order, followed by the sum of the losses and the number of correct answers.
"""

# ruff: noqa: ANN001, ANN202 - Numba infers the types of kernels
# mypy: allow-untyped-defs, allow-untyped-decorators

from collections.abc import Callable
from functools import cache
from typing import Any, Final

import numpy as np
from numba import cuda, float64
from typing_extensions import override

from fedjob_client._cuda.kernels import LINKS, METRICS, SIMULATED_THREADS
from fedjob_client._gpu import is_simulated
from fedjob_client._vectorize.dense.stacked_batches import Chunk
from fedjob_client._vectorize.dense.stacked_descent import StackedDescent
from fedjob_client.errors import DataError
from fedjob_client.trainer import Array

THREADS: Final = 128


@cache
def group_kernel(link: str) -> Any:
    """Return the kernel that writes each client's sums for a step: weights, intercepts, loss and correct answers."""
    derivative = LINKS[link]

    @cuda.jit
    def kernel(x, y, counts, step, params, scores, metrics, totals):
        lane = cuda.blockIdx.x
        thread = cuda.threadIdx.x
        threads = cuda.blockDim.x
        rows = counts[step, lane]
        features = x.shape[3]
        classes = scores.shape[2]
        # First the threads share the rows. `derivative` overwrites a row's scores with the loss's derivatives by them.
        for row in range(thread, rows, threads):
            for c in range(classes):
                score = params[lane, features * classes + c]  # the intercept
                for j in range(features):
                    score += x[step, lane, row, j] * params[lane, j * classes + c]
                scores[lane, row, c] = score
            loss, right = derivative(scores[lane, row], y[step, lane, row])
            metrics[lane, row, 0] = loss
            metrics[lane, row, 1] = right
        cuda.syncthreads()
        # Then they share the totals, and each sums its own over all rows.
        for output in range(thread, totals.shape[1], threads):
            feature = output // classes
            column = output % classes
            total = float64(0)
            for row in range(rows):
                if feature < features:  # a weight
                    total += x[step, lane, row, feature] * scores[lane, row, column]
                elif feature == features:  # an intercept
                    total += scores[lane, row, column]
                else:  # a metric
                    total += metrics[lane, row, output - params.shape[1]]
            totals[lane, output] = total

    return kernel


class StackedRegressions(StackedDescent):
    """Trains linear, logistic or softmax regressions without class weights; `link` names which."""

    link: str

    @override
    def _gradient_of(self, chunk: Chunk) -> Callable[[int, int], None]:
        """Copy a chunk to the GPU. Return a function that sets the gradients of the first lanes for one step."""
        steps, lane_count, rows, features = chunk.x.shape
        model_size = self._vectors.shape[1]  # the base class has a vector of parameters for each lane
        classes = model_size // (features + 1)
        factor = 2.0 if self.link == "linear" else 1.0  # the kernel leaves out the 2 in the derivative of error²
        try:
            with np.errstate(over="raise"):
                examples = (
                    chunk.x.astype(np.float32),
                    chunk.y.astype(np.int32 if self.link == "softmax" else np.float32),
                )
        except FloatingPointError:
            raise DataError("the data have values beyond float32, which a GPU computes in: use device CPU") from None
        x, y, counts = map(cuda.to_device, (*examples, chunk.counts))
        params = cuda.device_array((lane_count, model_size), np.float32)
        scores = cuda.device_array((lane_count, rows, classes), np.float32)
        metrics = cuda.device_array((lane_count, rows, METRICS), np.float32)
        totals = cuda.device_array((lane_count, model_size + METRICS), np.float64)
        kernel = group_kernel(self.link)
        threads = SIMULATED_THREADS if is_simulated() else THREADS
        self._metrics = np.zeros((steps, lane_count, METRICS))

        def gradient(step: int, lanes: int) -> None:
            params.copy_to_device(self._vectors.astype(np.float32))
            kernel[lanes, threads](x, y, counts, step, params, scores, metrics, totals)
            sums = totals.copy_to_host()[:lanes]
            batch_rows = chunk.counts[step, :lanes, None]
            self._gradients[:lanes] = sums[:, :model_size] * (factor / batch_rows)
            self._metrics[step, :lanes] = sums[:, model_size:]

        return gradient

    @override
    def _sums(self, chunk: Chunk) -> tuple[Array, Array]:
        losses = self._metrics[..., 0]
        correct = self._metrics[..., 1]
        return losses, correct
