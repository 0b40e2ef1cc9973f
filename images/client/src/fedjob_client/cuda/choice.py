"""Decide whether a client trains on a GPU, from ``device: GPU | Auto | CPU``, and log why not."""

import importlib.util
import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Literal, TypeAlias

from fedjob_client.cuda.driver import ask_driver, cuda_available, is_simulated
from fedjob_client.data.dataset import Split
from fedjob_client.errors import GpuUnavailableError, SettingsError
from fedjob_client.models.cnn import Cnn
from fedjob_client.models.linear import LinearRegression
from fedjob_client.models.logistic import LogisticRegression
from fedjob_client.models.mlp import Mlp
from fedjob_client.models.model import GradientDescent, Model, Validate, descend
from fedjob_client.models.softmax import SoftmaxRegression
from fedjob_client.trainer import Metrics, Params, TrainConfig
from fedjob_protocol.config import Device

_log = logging.getLogger(__name__)

PACKAGE: Final = "numba_cuda"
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


TrainOnGpu: TypeAlias = Callable[[Params, TrainConfig, Validate | None], tuple[Params, Metrics]]
"""Trains a model on one client's examples. Returns the parameters and the last epoch's metrics."""


def check_gpu() -> None:
    """Raise `GpuUnavailableError` if driver, GPU or package are missing to train regressions."""
    if is_simulated():
        return
    ask_driver()
    if importlib.util.find_spec(PACKAGE) is None:
        raise GpuUnavailableError(
            "there is a GPU, but numba-cuda is not installed: add the extra [cuda] "
            "(pip install 'numba-cuda[cu12]'), or use the image client-cuda"
        )


def check_gpu_for_networks() -> None:
    """Raise `GpuUnavailableError` if something is missing to train networks. Imports PyTorch if it is installed."""
    ask_driver()
    if importlib.util.find_spec(NETWORKS_PACKAGE) is None:
        raise GpuUnavailableError(
            "there is a GPU, but PyTorch, which built-in networks need there, is not installed: install torch, or use "
            "an image of the client that has it"
        )
    import torch  # noqa: PLC0415 - seconds, and some hundred MiB

    if not torch.cuda.is_available():
        raise GpuUnavailableError(
            f"there is a GPU, but PyTorch {torch.__version__} finds none that it can use: install its CUDA build"
        )


def simple_backend(device: Device) -> Literal["cpu", "gpu"]:
    """Return the device of simple trainings; raise `GpuUnavailableError` if a GPU is required and there is none."""
    if device is Device.CPU:
        return "cpu"
    try:
        check_gpu()
    except GpuUnavailableError:
        if device is Device.GPU:
            raise
        return "cpu"
    return "gpu"


def gpu_training(device: Device, model: Model, train: Split, classes: int | None) -> TrainOnGpu | None:
    """Copy the examples to a GPU; return ``None`` to train on the CPU.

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
        return None
    try:
        training = _network(model, train) if isinstance(model, NETWORKS) else _regression(model, train, classes)
    except (GpuUnavailableError, SettingsError) as error:
        if device is Device.GPU:
            raise
        # Expected on a machine without a GPU; otherwise the GPU is paid for and idle.
        _log.log(logging.WARNING if cuda_available() else logging.INFO, "device: Auto: computing on the CPU: %s", error)
        return None
    _log.info("training on %s", "Numba's CUDA simulator, instead of a GPU" if is_simulated() else "a GPU")
    return training


def _network(model: Model, train: Split) -> TrainOnGpu:
    check_gpu_for_networks()
    from fedjob_client.cuda.networks import GpuNetwork  # noqa: PLC0415 - imports PyTorch

    network = GpuNetwork(model, train, device=NETWORKS_DEVICE)
    _try(network.try_out)
    return network.train


def _regression(model: Model, train: Split, classes: int | None) -> TrainOnGpu:
    scores = classes or 1 if isinstance(model, SoftmaxRegression) else 1
    if type(model) not in LINKS:
        raise SettingsError(f"device is GPU, but the model {type(model).__name__} runs on the CPU only")
    check_gpu()
    # Imported here, since Numba takes half a second to import.
    from fedjob_client.cuda.gradient import GpuGradient, try_out  # noqa: PLC0415
    from fedjob_client.cuda.kernels import shape_of  # noqa: PLC0415

    link, shape = LINKS[type(model)], shape_of(train.x.shape[1], scores)
    gradient = GpuGradient(link, train, shape)
    _try(partial(try_out, link, model, shape))
    return lambda params, config, validate: descend(
        model, gradient, GradientDescent(params, model, config), len(train), config, validate
    )


def _try(function: Callable[[], None]) -> None:
    """Call a function that compares a small gradient with the CPU's."""
    try:
        function()
    except GpuUnavailableError:
        raise
    except Exception as error:
        raise GpuUnavailableError(f"the GPU does not work: {error}") from error
