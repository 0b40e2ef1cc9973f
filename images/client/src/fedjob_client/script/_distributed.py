"""A script's module whose ranks cannot each read the job's model: it is sharded, or they are on several nodes.

Only rank 0 gets arrays from the client. So all ranks take part in each method, and the results of the others are empty.
"""

from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np
import torch
from typing_extensions import override

from fedjob_client._instrumentation.watched_settings import WatchedConfig
from fedjob_client._remote.shared_memory import Room
from fedjob_client._scripts.messages import Launch, ModelFacts
from fedjob_client._shards import gathered, is_dtensor, shard_of
from fedjob_client.errors import ScriptFaultError, _MisuseError
from fedjob_client.script._model import Sharing, empty_delta
from fedjob_client.script._module import ModuleModel, Start
from fedjob_client.script._transfer import Transfer
from fedjob_client.script._watch.census import Census, take_census
from fedjob_client.script._watch.samples import samples_of
from fedjob_client.script._wrappers import unwrapped
from fedjob_client.torch._tensors import _borrowed, as_array, state_of, stored_view, to_array
from fedjob_client.trainer import Array, Params
from fedjob_protocol._numerics.tensors import half_type


def module_model(module: Any, keep: Sequence[Any], sharing: Sharing, launch: Launch) -> ModuleModel:
    """Return the `ScriptModel` for the arguments of ``script.rounds``."""
    module = unwrapped(module)
    census = take_census()
    is_distributed = launch.nodes > 1 or any(map(is_dtensor, module.parameters()))
    kind = DistributedModel if is_distributed else ModuleModel
    return kind(module, keep, sharing, launch, census)


class DistributedModel(ModuleModel):
    """A `ScriptModel` that rank 0 divides among the ranks, and puts together again."""

    def __init__(self, module: Any, keep: Sequence[Any], sharing: Sharing, launch: Launch, census: Census) -> None:
        _check_process_group(launch)
        super().__init__(module, keep, sharing, launch, census)
        self._transfer = Transfer(self._tensors())

    @override
    def facts(self) -> ModelFacts:
        is_sharded = any(map(is_dtensor, self._tensors().values()))
        return replace(super().facts(), is_distributed=True, is_sharded=is_sharded)

    @override
    def copies(self, room: Room, names: Container[str] | None = None) -> Params:
        tensors = {name: value for name, value in self._tensors().items() if names is None or name in names}
        arrays = {} if self._launch.rank else {name: _empty_array(value, room) for name, value in tensors.items()}
        for name, block, values in self._transfer.gather(tensors):
            block.write(arrays[name], as_array(values))
        return arrays

    @override
    def converted(self, saved: Params) -> Params:
        tensors = state_of(self._module) | dict(self._module.named_buffers())
        if self._launch.rank:  # rank 0 names each tensor that it has to compare with a saved one
            while key := self._transfer.of_first(""):
                gathered(tensors[key])
            return {}
        params = self._converted(saved, lambda key: gathered(tensors[self._transfer.of_first(key)]))
        self._transfer.of_first("")
        return params

    @override
    def load(self, params: Params) -> None:
        self._transfer.scatter(params, self._tensors)

    @override
    def _load(self, tensors: Mapping[str, Any], params: Params) -> None:
        if not self._launch.rank:
            self._check_fit(tensors, params)
        self.load(params)
        self._load_extra_state(tensors)

    @override
    def _start(self, tensors: Mapping[str, Any], params: Params, config: WatchedConfig) -> Start:
        if config.correction and any(map(is_dtensor, tensors.values())):
            raise ScriptFaultError("the strategy corrects the gradients, which a sharded model cannot do; use FedProx")
        self._load(tensors, params)
        samples = samples_of(tensors)
        return Start(sample=samples.__getitem__, delta=partial(self._delta, params))

    @override
    def _agreed(self, *, has_examples: bool) -> bool:
        return self._transfer.after_pass(has_examples)

    @override
    def _checksum(self) -> int:
        self._transfer.check_replicas({name: value for name, value in self._tensors().items() if value.requires_grad})
        return 0

    def _delta(self, params: Params, tensors: Mapping[str, Any], room: Room) -> Params:
        arrays = empty_delta(params, params, room) if params else {}
        for name, block, values in self._transfer.gather(tensors):
            block.write(arrays[name], _update(values, params[name], block.read))
        return arrays


def _check_process_group(launch: Launch) -> None:
    distributed = torch.distributed
    place = (distributed.get_rank(), distributed.get_world_size()) if distributed.is_initialized() else None
    if place != (launch.rank, launch.ranks or 1):
        raise _MisuseError(
            "the script's processes are not in one process group; call torch.distributed.init_process_group before "
            "script.rounds, without a rank or a world size"
        )


def _empty_array(value: Any, room: Room) -> Array:
    """Return the array for a whole tensor, as a checkpoint stores it."""
    return room.empty(tuple(stored_view(value).shape), to_array(shard_of(value).new_empty(0)).dtype)


def _update(trained: Any, whole: Array, read: Callable[[Array], Array]) -> Array:
    """Return what `TensorSnapshot` would for a block: its weights if they came in 16 bits, or else their change."""
    if half_type(whole):
        weights: Array = trained.contiguous().view(torch.int16).numpy().view(whole.dtype)
        return weights
    given = read(whole)
    loaded = as_array(_borrowed(given).to(trained.dtype)) if trained.is_floating_point() else given
    return np.asarray(as_array(trained) - loaded)
