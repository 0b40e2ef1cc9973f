"""Decide whether a client trains on a GPU, from ``device: GPU | Auto | CPU``, and log why not.

The trainer of the built-in models calls `choose_training` when it is created. Regressions need Numba's CUDA support,
and networks need PyTorch; either is first compared with the CPU on a few examples. After any problem, ``GPU`` fails,
and ``Auto`` uses the CPU and keeps the reason. *Simple* trainings are those of a client without a job.
"""

import importlib.util
import logging
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from importlib import metadata
from typing import Any, Final, Literal, TypeAlias

import numpy as np

from fedjob_client._gpu import ask_driver, check_driver_for, cuda_available, is_simulated
from fedjob_client._models.cnn import Cnn
from fedjob_client._models.linear import LinearRegression
from fedjob_client._models.logistic import LogisticRegression
from fedjob_client._models.mlp import Mlp
from fedjob_client._models.model import GradientDescent, Model, Validate, descend
from fedjob_client._models.softmax import SoftmaxRegression
from fedjob_client.data.dataset import Split
from fedjob_client.errors import GpuUnavailableError, SettingsError
from fedjob_client.trainer import Metrics, Params, TrainConfig
from fedjob_protocol.config import Device

_log = logging.getLogger(__name__)

PACKAGE: Final = "numba_cuda"
NEWEST_PYTHON: Final = (3, 14)
"""The last one that numba-cuda has wheels for."""
NETWORKS_PACKAGE: Final = "torch"
NETWORKS_DEVICE: Final = "cuda"
NETWORKS: Final = (Mlp, Cnn)
"""Models that are trained by PyTorch."""
LINKS: Final[dict[type[Any], str]] = {
    LinearRegression: "linear",
    LogisticRegression: "logistic",
    SoftmaxRegression: "softmax",
}
"""Models that have kernels."""
_USE_CPU: Final = "remove gpus, or set device: CPU"


TrainOnGpu: TypeAlias = Callable[[Params, TrainConfig, Validate | None], tuple[Params, Metrics]]
"""Trains a model on one client's examples. Returns the parameters and the last epoch's metrics."""


def check_gpu() -> None:
    """Raise `GpuUnavailableError` if driver, GPU or package are missing to train regressions."""
    if is_simulated():
        return
    ask_driver()
    if importlib.util.find_spec(PACKAGE) is None:
        python = ""
        if sys.version_info[:2] > NEWEST_PYTHON:
            python = "use Python {}.{} or older, ".format(*NEWEST_PYTHON)
        raise GpuUnavailableError(
            f"there is a GPU, but numba-cuda is not installed: {python}add the extra [cuda] "
            "(beside PyTorch for CUDA 13: [cuda13]), or use the image client-cuda or client-torch"
        )
    if not hasattr(np, "row_stack"):  # numba-cuda's compiler needs this function, which newer NumPy lacks
        raise GpuUnavailableError(f"numba-cuda does not work with NumPy {np.__version__}: pip install 'numpy<2.5'")
    with suppress(metadata.PackageNotFoundError):
        check_driver_for("numba-cuda", metadata.version("cuda-bindings"))


def check_gpu_for_networks() -> None:
    """Raise `GpuUnavailableError` if something is missing to train networks. Imports PyTorch if it is installed."""
    ask_driver()
    if importlib.util.find_spec(NETWORKS_PACKAGE) is None:
        raise GpuUnavailableError(
            "there is a GPU, but PyTorch, which built-in networks need there, is not installed: install torch, or use "
            "the image client-torch"
        )
    from fedjob_client.torch._device import check_torch_gpu  # noqa: PLC0415 - seconds, and some hundred MiB

    check_torch_gpu()


def simple_backend(device: Device) -> Literal["cpu", "gpu"]:
    """Return the device of simple trainings; raise `GpuUnavailableError` if a GPU is required and there is none."""
    return "cpu" if device is Device.CPU or simple_problem(device) else "gpu"


def simple_problem(device: Device) -> str | None:
    """Return why simple trainings cannot use a GPU; raise it as `GpuUnavailableError` if one is required."""
    try:
        check_gpu()
        problem = _kernel_problem()
    except GpuUnavailableError as error:
        problem = str(error)
    if problem and device is Device.GPU:
        raise GpuUnavailableError(problem)
    return problem


@cache
def _kernel_problem() -> str | None:
    """Compile and check the smallest kernel, once."""
    try:
        _regression(LinearRegression(), Split(x=np.zeros((1, 1)), y=np.zeros(1)), None)
    except GpuUnavailableError as error:
        return str(error)
    return None


def choose_training(
    device: Device, model: Model, train: Split, classes: int | None
) -> tuple[TrainOnGpu | None, str | None]:
    """Return the training on a GPU, or ``None`` to use the CPU; and the reason if ``Auto`` gives the CPU.

    Args:
        device: The required device.
        model: The built-in model.
        train: The training examples in the model's format.
        classes: Number of classes; ``None`` if labels are values.

    Raises:
        GpuUnavailableError: A GPU is required and cannot be used.
        SettingsError: A GPU is required and the model does not support it.
    """
    if device is Device.CPU:
        return None, None
    try:
        training = _network(model, train) if isinstance(model, NETWORKS) else _regression(model, train, classes)
    except (GpuUnavailableError, SettingsError) as error:
        if device is Device.GPU:
            raise
        # Expected on a machine without a GPU; otherwise the GPU is paid for and idle.
        level = logging.WARNING if cuda_available() else logging.INFO
        cause = _cause(error)
        _log.log(level, "device: Auto: computing on the CPU: %s", cause)
        return None, cause
    _log.info("training on %s", "Numba's CUDA simulator, instead of a GPU" if is_simulated() else "a GPU")
    return training, None


def checked_gpu_training(model: Model, train: Split, classes: int | None) -> TrainOnGpu:
    """Return the training on a GPU that `choose_training` has checked already, with examples of the same shape."""
    if isinstance(model, NETWORKS):
        return _network(model, train, is_checked=True)
    return _regression(model, train, classes, is_checked=True)


def _cause(error: Exception) -> str:
    """Return a message without the words that are about ``device: GPU``."""
    return str(error).removeprefix("device is GPU, but ").removesuffix(f": {_USE_CPU}")


def _link_of(model: Model) -> str:
    if type(model) not in LINKS:
        raise SettingsError(f"device is GPU, but the model {type(model).__name__} runs on the CPU only: {_USE_CPU}")
    return LINKS[type(model)]


def _network(model: Model, train: Split, *, is_checked: bool = False) -> TrainOnGpu:
    if not is_checked:
        check_gpu_for_networks()
    from fedjob_client._cuda.networks import GpuNetwork  # noqa: PLC0415 - imports PyTorch

    with _errors_as_unavailable():
        network = GpuNetwork(model, train, device=NETWORKS_DEVICE)
        if not is_checked:
            network.try_out()
    return network.train


def _regression(model: Model, train: Split, classes: int | None, *, is_checked: bool = False) -> TrainOnGpu:
    scores_per_example = 1
    if isinstance(model, SoftmaxRegression) and classes:
        scores_per_example = classes
    link = _link_of(model)
    if not is_checked:
        check_gpu()
    # Imported here, since Numba takes half a second, and fails if CUDA's packages do not fit together.
    with _errors_as_unavailable():
        from fedjob_client._cuda.gradient import GpuGradient, try_out  # noqa: PLC0415
        from fedjob_client._cuda.kernels import shape_of  # noqa: PLC0415

    shape = shape_of(train.x.shape[1], scores_per_example)
    gradient = GpuGradient(link, train, shape)
    if not is_checked:
        with _errors_as_unavailable():
            try_out(link, model, shape)

    def training(params: Params, config: TrainConfig, validate: Validate | None) -> tuple[Params, Metrics]:
        return descend(model, gradient, GradientDescent(params, model, config), len(train), config, validate)

    return training


@contextmanager
def _errors_as_unavailable() -> Iterator[None]:
    """Convert every error of a first use of the GPU to `GpuUnavailableError`."""
    try:
        yield
    except GpuUnavailableError:
        raise
    except Exception as error:
        raise GpuUnavailableError(f"the GPU does not work: {error}") from error
