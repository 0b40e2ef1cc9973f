"""Train the built-in networks on a GPU with PyTorch, with the same steps and batches as on the CPU.

Examples stay on the device over epochs and rounds, and results are read only at the end of each epoch. Parameters have
the layout of `fedjob_client._models`, which other clients of the job use. Convolutions use PyTorch's defaults (TF32).

PyTorch is not a dependency of this package. Only `fedjob_client._cuda.choice` imports this module, if it is installed.
"""

from typing import Any, Final

import numpy as np
import torch
from torch.nn import functional

from fedjob_client._gpu import named
from fedjob_client._models.model import Model, Sums, Validate, descend, optimizer_settings
from fedjob_client.data.dataset import Split
from fedjob_client.errors import GpuOutOfMemoryError, GpuUnavailableError
from fedjob_client.torch import each_step, reproducible
from fedjob_client.torch._device import without_tf32
from fedjob_client.trainer import Array, Metrics, Params, TrainConfig
from fedjob_protocol.training import AdamParameters

TRIED_EXAMPLES: Final = 4
CLOSE: Final = 0.02
"""Tolerance relative to the largest value of an array."""


class TorchDescent:
    """The optimizer's side of the training loop `descend`, on PyTorch's tensors: parameters, gradient and step."""

    def __init__(self, tensors: dict[str, Any], config: TrainConfig) -> None:
        self.params = tensors
        self.gradient: dict[str, Any] = {}
        self.step = _optimizer(list(tensors.values()), config).step


class GpuNetwork:
    """Trains `fedjob_client._models.mlp.Mlp` or `fedjob_client._models.cnn.Cnn` on one client's examples.

    Args:
        model: The same model on the CPU.
        train: The training examples in the model's format.
        device: PyTorch's name of the device, such as ``cuda``.
    """

    def __init__(self, model: Model, train: Split, *, device: str) -> None:
        self._model = model
        self._device = torch.device(device)
        self._most = len(train)
        """Examples whose gradient is computed at once; halved when memory runs out."""
        x = torch.from_numpy(train.x[:])
        y = torch.from_numpy(train.y)
        try:
            with named("copying the examples to the GPU"):
                x, y = x.to(self._device), y.to(self._device)  # both or neither
        except GpuOutOfMemoryError:
            torch.cuda.empty_cache()  # then each batch is copied when it is used
        self._x = x
        self._y = y

    def train(self, params: Params, config: TrainConfig, validate: Validate | None = None) -> tuple[Params, Metrics]:
        """Return the trained parameters and the last epoch's metrics."""
        with named("copying the model to the GPU"):
            tensors = {name: self._parameter(array) for name, array in params.items()}
        with named("training on the GPU"), reproducible(), each_step(config, tensors.values(), tensors):
            descent = TorchDescent(tensors, config)
            validate_on_cpu = None if validate is None else lambda tensors: validate(_arrays(tensors))
            num_examples = len(self._y)
            _, metrics = descend(
                self._model, self._gradient, descent, num_examples, config, validate_on_cpu, self._rows
            )
            return _arrays(tensors), metrics

    def try_out(self) -> None:
        """Compare the gradient of a few examples with the CPU's."""
        count = min(TRIED_EXAMPLES, len(self._y))
        x = self._x[:count].cpu().numpy()
        y = self._y[:count].cpu().numpy()
        params = self._model.init(np.random.default_rng(0), x.shape[1:], int(self._y.max()) + 1)
        expected = {name: np.empty_like(array) for name, array in params.items()}
        loss = self._model.gradient(params, x, y, expected).loss
        with reproducible(), without_tf32():  # the rounding of TF32 would flip decisions of pooling and relu
            tensors = {name: self._parameter(array) for name, array in params.items()}
            gpu_loss = float(self._gradient(tensors, {}, self._rows(np.arange(count))).loss)
        agree = all(_close(tensors[name].grad.cpu().numpy(), array) for name, array in expected.items())
        if not agree or abs(gpu_loss - loss) > CLOSE * max(1.0, loss):
            raise GpuUnavailableError("PyTorch's results differ between this GPU and the CPU; please report this")

    def _rows(self, rows: Array) -> Any:
        return torch.from_numpy(rows).to(self._y.device)

    def _gradient(self, tensors: dict[str, Any], out: dict[str, Any], rows: Any) -> Sums:
        """Set the ``grad`` of each parameter to that of the mean loss over some examples, and put it into ``out``.

        Returns:
            Sum of the losses and number of correct answers, both on the device.
        """
        if rows is None:
            rows = torch.arange(len(self._y), device=self._y.device)
        while True:
            try:
                with named("training on the GPU"):
                    return self._sums(tensors, out, rows)
            except GpuOutOfMemoryError:
                tried = min(self._most, len(rows))
                if tried == 1:
                    raise
            self._most = tried // 2
            torch.cuda.empty_cache()  # not in the handler, whose exception refers to the tensors

    def _sums(self, tensors: dict[str, Any], out: dict[str, Any], rows: Any) -> Sums:
        out.clear()
        for tensor in tensors.values():
            tensor.grad = None
        loss = 0.0
        correct = 0
        for part in rows.split(self._most):
            x = self._x[part].to(self._device, non_blocking=True)
            y = self._y[part].to(self._device, non_blocking=True)
            scores = _forward(tensors, x)
            summed = functional.cross_entropy(scores, y, reduction="sum")
            (summed / len(rows)).backward()
            loss += summed.detach().double()
            correct += (scores.detach().argmax(1) == y).sum()
        out.update({name: tensor.grad for name, tensor in tensors.items()})
        return Sums(loss, correct)

    def _parameter(self, array: Array) -> Any:
        return torch.tensor(array, device=self._device, requires_grad=True)


def _arrays(tensors: dict[str, Any]) -> Params:
    return {name: tensor.detach().cpu().numpy() for name, tensor in tensors.items()}


def _forward(tensors: dict[str, Any], x: Any) -> Any:
    """Return the network's scores, ``(n, classes)``."""
    layers = len(tensors) // 2  # layer n has the weights wn and the biases bn
    first_dense = 1
    is_convolutional = tensors["w1"].dim() == 4
    if is_convolutional:
        x = x.permute(0, 3, 1, 2)  # PyTorch's order of axes; in memory the channels stay last
        for layer in (1, 2):
            kernel = tensors[f"w{layer}"].permute(3, 2, 0, 1)
            x = functional.conv2d(x, kernel, padding=kernel.shape[2] // 2)
            x = functional.relu(functional.max_pool2d(x, 2) + tensors[f"b{layer}"][:, None, None])
        x = x.permute(0, 2, 3, 1).flatten(1)
        first_dense = 3
    for layer in range(first_dense, layers):
        x = functional.relu(x @ tensors[f"w{layer}"] + tensors[f"b{layer}"])
    return x @ tensors[f"w{layers}"] + tensors[f"b{layers}"]


def _optimizer(tensors: list[Any], config: TrainConfig) -> Any:
    """Create PyTorch's optimizer, which has the same formulas as `fedjob_client._models.model`."""
    settings = optimizer_settings(config)
    plain = {"lr": config.learning_rate, "weight_decay": settings.weight_decay}
    if isinstance(settings, AdamParameters):
        return torch.optim.Adam(tensors, betas=(settings.beta1, settings.beta2), eps=settings.epsilon, **plain)
    return torch.optim.SGD(tensors, momentum=settings.momentum, **plain)


def _close(actual: Array, expected: Array) -> bool:
    return bool(np.abs(actual - expected).max() <= CLOSE * np.abs(expected).max())
