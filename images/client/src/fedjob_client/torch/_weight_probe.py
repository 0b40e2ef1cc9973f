"""Read one weight between the steps of an optimizer, to find the step in which a training stops being finite.

A user's loop does not show its loss. But a loss of NaN makes nearly every gradient NaN, and so nearly every weight.
"""

from typing import Any

import torch

from fedjob_client._shards import shard_of


class WeightProbe:
    """Reads the first value of the last parameter that has a gradient, which usually belongs to the output."""

    def __init__(self) -> None:
        self._parameter: Any = None

    def read(self, optimizer: Any) -> Any:
        """Return the value, on a GPU as a copy that nothing waits for; ``None`` if there is none to read."""
        if self._parameter is None:
            parameters = [parameter for group in optimizer.param_groups for parameter in group["params"]]
            self._parameter = next(filter(_is_readable, reversed(parameters)), None)
        parameter = shard_of(self._parameter)
        if parameter is None or not parameter.numel():
            return None
        if parameter.is_cuda and torch.cuda.is_current_stream_capturing():  # the copy would not run
            return None
        value = parameter.detach()[(0,) * parameter.ndim]
        return float(value) if value.is_cpu else value.clone()


def _is_readable(parameter: Any) -> bool:
    if type(shard_of(parameter)) not in (torch.Tensor, torch.nn.Parameter) or parameter.grad is None:
        return False
    is_plain = parameter.is_floating_point() and parameter.layout == torch.strided
    return is_plain and parameter.device.type in ("cpu", "cuda", "mps")
