"""Choose the class that trains many clients of a built-in model at once on a GPU, for ``training.vectorize``.

Perceptrons use PyTorch, and regressions a Numba kernel. Before its first use in a process, the class trains a tiny
model, and the result is compared with the CPU's. So a faulty GPU or library gives an error, and not a wrong model.
"""

from functools import cache, partial
from typing import Final

import numpy as np

from fedjob_client._cuda import choice
from fedjob_client._gpu import own_ordinal
from fedjob_client._models.mlp import Mlp, MlpParameters
from fedjob_client._models.model import Model
from fedjob_client._vectorize.dense.stacked_batches import BatchPlan, chunks
from fedjob_client._vectorize.dense.stacked_descent import StackedDescent
from fedjob_client.data.dataset import Split, random_generator
from fedjob_client.errors import GpuUnavailableError
from fedjob_client.trainer import TrainConfig

TRIED_FEATURES: Final = 3
CLOSE: Final = 1e-2
"""Products on a GPU may have only the 10 bits of TF32."""


def descent_on_gpu(model: Model) -> type[StackedDescent] | None:
    """Return the class for a model whose trainer has chosen the GPU; ``None`` if the model has no groups.

    Raises:
        GpuUnavailableError: Its results are wrong.
    """
    if type(model) is not Mlp and type(model) not in choice.LINKS:
        return None
    return _checked(type(model), own_ordinal(), choice.NETWORKS_DEVICE)


@cache
def _checked(model: type[Model], ordinal: int, device: str) -> type[StackedDescent]:
    kind: type[StackedDescent]
    if model is Mlp:
        from fedjob_client._vectorize.cuda.stacked_networks import StackedNetworks  # noqa: PLC0415 - imports PyTorch

        kind = type("OnGpu", (StackedNetworks,), {"device": f"{device}:{ordinal}" if ordinal else device})
    else:
        from fedjob_client._vectorize.cuda.stacked_regressions import StackedRegressions  # noqa: PLC0415 - imports Numba

        on_device = partial(choice._on_gpu, ordinal)  # noqa: SLF001 - of this package
        kind = type("OnGpu", (StackedRegressions,), {"link": choice.LINKS[model], "on_device": on_device})
    with choice._trying():  # noqa: SLF001
        _try_out(kind, Mlp(MlpParameters(hidden_sizes=(4,))) if model is Mlp else model())
    return kind


def _try_out(kind: type[StackedDescent], model: Model) -> None:
    x = (np.arange(4 * TRIED_FEATURES).reshape(4, -1) % 7 - 3).astype(model.dtype)
    y = np.arange(4, dtype=np.int64 if model.is_classifier else np.float64) % 2
    params = model.init(random_generator(0), (TRIED_FEATURES,), 2)
    config = TrainConfig(round=1, batch_size=4)
    plans = [BatchPlan(examples=Split(x=x[at:], y=y[at:]), class_weights=None, config=config) for at in (0, 1)]
    (chunk,) = chunks(plans, len(plans), model.dtype)
    results = []
    for each in (kind, StackedDescent):
        descent = each(model, params, config, [None] * len(plans))
        results.append([*descent.run(chunk, config.check_cancelled), *descent.params.values()])
    if not all(np.allclose(one, other, CLOSE, CLOSE) for one, other in zip(*results, strict=True)):
        raise GpuUnavailableError("the results of a group differ between this GPU and the CPU; please report this")
