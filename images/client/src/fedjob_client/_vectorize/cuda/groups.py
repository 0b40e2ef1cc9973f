"""Choose the class that trains many clients of a built-in model at once on a GPU, for ``training.vectorize``.

Perceptrons use PyTorch, and regressions a Numba kernel. Before its first use in a process, the class trains a tiny
model, and the result is compared with the CPU's. So a faulty GPU or library gives an error, and not a wrong model.
"""

from functools import cache
from typing import Final

import numpy as np

from fedjob_client._cuda import choice
from fedjob_client._models.mlp import Mlp, MlpParameters
from fedjob_client._models.model import Model
from fedjob_client._vectorize.dense.stacked_batches import BatchPlan, chunks
from fedjob_client._vectorize.dense.stacked_descent import StackedDescent
from fedjob_client.data.dataset import Split, random_generator
from fedjob_client.errors import GpuUnavailableError
from fedjob_client.trainer import TrainConfig

TRIED_FEATURES: Final = 3
CLOSE: Final = 1e-2
"""The tolerance of the comparison. It is loose, since products on a GPU may have only the 10 bits of TF32."""


def descent_on_gpu(model: Model) -> type[StackedDescent] | None:
    """Return the class for a model whose trainer has chosen the GPU; ``None`` if there is none for this model.

    Raises:
        GpuUnavailableError: Its results are wrong.
    """
    has_regression_kernel = type(model) in choice.LINKS
    if type(model) is not Mlp and not has_regression_kernel:
        return None
    return _checked(type(model), choice.NETWORKS_DEVICE)


@cache
def _checked(model: type[Model], device: str) -> type[StackedDescent]:
    """Create a subclass for a model, and try it out."""
    descent_class: type[StackedDescent]
    if model is Mlp:
        from fedjob_client._vectorize.cuda.stacked_networks import StackedNetworks  # noqa: PLC0415 - imports PyTorch

        descent_class = type("OnGpu", (StackedNetworks,), {"device": device})
    else:
        from fedjob_client._vectorize.cuda.stacked_regressions import StackedRegressions  # noqa: PLC0415 - imports Numba

        descent_class = type("OnGpu", (StackedRegressions,), {"link": choice.LINKS[model]})
    with choice._errors_as_unavailable():  # noqa: SLF001 - it turns any error into `GpuUnavailableError`
        tiny_model = Mlp(MlpParameters(hidden_sizes=(4,))) if model is Mlp else model()
        _try_out(descent_class, tiny_model)
    return descent_class


def _try_out(gpu_class: type[StackedDescent], model: Model) -> None:
    """Take one step for two clients, with 4 and 3 rows, on the GPU and on the CPU; raise if the results differ."""
    rows = 4
    classes = 2
    x = (np.arange(rows * TRIED_FEATURES).reshape(rows, -1) % 7 - 3).astype(model.dtype)  # from -3 to 3
    y = np.arange(rows, dtype=np.int64 if model.is_classifier else np.float64) % classes
    params = model.init(random_generator(0), (TRIED_FEATURES,), classes)
    config = TrainConfig(round=1, batch_size=rows)
    splits = [Split(x=x[first_row:], y=y[first_row:]) for first_row in (0, 1)]
    plans = [BatchPlan(examples=split, class_weights=None, config=config) for split in splits]
    (chunk,) = chunks(plans, len(plans), model.dtype)
    no_corrections = [None] * len(plans)
    results = []
    for descent_class in (gpu_class, StackedDescent):
        descent = descent_class(model, params, config, no_corrections)
        losses, correct = descent.run(chunk, config.check_cancelled)
        results.append([losses, correct, *descent.params.values()])
    if not all(np.allclose(on_gpu, on_cpu, rtol=CLOSE, atol=CLOSE) for on_gpu, on_cpu in zip(*results, strict=True)):
        raise GpuUnavailableError("the results of a group differ between this GPU and the CPU; please report this")
