"""Runs in an environment with numba-cuda and the stand-in driver, and prints what happened as JSON."""

import json
import sys
from contextlib import nullcontext

import numpy as np

from fedjob_client.data.dataset import Split

CASES = [
    ("linear", 1, 1),
    ("linear", 100, 1),
    ("logistic", 32, 1),
    ("logistic", 33, 1),
    ("softmax", 64, 10),
    ("softmax", 784, 128),
]
"""Model, features and scores: each model in each layout and size of block."""


def kernels():
    """Compute gradients as a training does, and describe the machine code of each kernel."""
    from fedjob_client._cuda.gradient import GpuGradient  # noqa: PLC0415
    from fedjob_client._cuda.kernels import LINKS, gradient_kernel, reduction_kernel, shape_of  # noqa: PLC0415

    assert {link for link, _, _ in CASES} == set(LINKS)
    launched = [reduction_kernel(16, 64), reduction_kernel(32, 8)]
    for link, features, scores in CASES:
        shape = shape_of(features, scores)
        gradient = GpuGradient(link, Split(x=np.ones((4, features)), y=np.arange(4) % 2), shape)
        params = {"w": np.zeros((features, scores)), "b": np.zeros(scores)}
        for rows in (None, np.arange(2)):
            gradient(params, params, rows)
            launched.append(gradient_kernel(link, shape, gathers=rows is not None))
    launched += [_launched_for_a_group(link) for link in LINKS]
    codes = [bytes(each.library.get_cubin().code) for kernel in launched for each in kernel.overloads.values()]
    # The architecture is a byte of the ELF header's flags: the first, or from version 8 of CUDA's ABI the second.
    return [[code[1:4].decode(), code[49 if code[8] >= 8 else 48]] for code in codes]


def _launched_for_a_group(link):
    from fedjob_client._vectorize.cuda.stacked_regressions import StackedRegressions, group_kernel  # noqa: PLC0415
    from fedjob_client._vectorize.dense.stacked_batches import BatchPlan, chunks  # noqa: PLC0415
    from fedjob_client.builtin import make_model  # noqa: PLC0415
    from fedjob_client.trainer import TrainConfig  # noqa: PLC0415

    model, config = make_model(link), TrainConfig(round=1)
    kind = type("OnGpu", (StackedRegressions,), {"link": link, "on_device": nullcontext})
    plan = BatchPlan(examples=Split(x=np.ones((4, 3)), y=np.arange(4) % 2), class_weights=None, config=config)
    with np.errstate(all="ignore"):  # nothing has written the results
        descent = kind(model, model.init(None, (3,), 2), config, [None])
        descent.run(next(chunks([plan], 1, model.dtype)), config.check_cancelled)
    return group_kernel(link)


def answers():
    """Return what a client without a job says about its device."""
    from fedjob_client._cuda.choice import simple_backend, simple_problem  # noqa: PLC0415
    from fedjob_client._program.lab import SimpleTrainRequest, train_simple  # noqa: PLC0415
    from fedjob_protocol.config import Device  # noqa: PLC0415

    trained = train_simple(SimpleTrainRequest(), index=0, device=Device.AUTO).backend
    return [trained, simple_backend(Device.AUTO), simple_problem(Device.AUTO)]


if __name__ == "__main__":
    print(json.dumps({"kernels": kernels, "answers": answers}[sys.argv[1]]()))
