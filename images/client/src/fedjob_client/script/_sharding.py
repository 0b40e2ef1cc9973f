"""Tell the sharding that a job supports, that of ``fully_shard``, from all other kinds, and refuse those by name."""

from collections.abc import Iterator
from typing import Any

import torch

from fedjob_client._shards import is_dtensor
from fedjob_client.errors import _MisuseError
from fedjob_client.script._optimizers import parameters_of
from fedjob_client.script._watch.census import Census


def check_sharding(module: Any, census: Census) -> None:
    """Raise `TrainerError` if a module's weights or its optimizer's state are divided in an unsupported way."""
    if found := [*_within(module, census), *_around(module, census)]:
        raise _MisuseError(
            f"{found[-1]} divides the model or its optimizer among processes, so script.rounds cannot load the global "
            "model; use only fully_shard, or DistributedDataParallel with a plain optimizer"
        )


def _within(module: Any, census: Census) -> Iterator[str]:
    managed = {id(item) for layer in census.fsdp_modules for item in layer.parameters()}
    for item in module.parameters():
        if type(item).__name__ in ("FlatParameter", "ShardedTensor"):
            yield type(item).__name__
        elif hasattr(item, "ds_id"):  # also before its engine exists
            yield "DeepSpeed"
        elif is_dtensor(item) and not (id(item) in managed and _is_data_parallel(item)):
            yield "tensor or expert parallelism"
        elif is_dtensor(item) and item.device_mesh.size() != torch.distributed.get_world_size():
            yield "pipeline parallelism, or a mesh without some of the ranks,"


def _around(module: Any, census: Census) -> Iterator[str]:
    """Yield the objects outside a module that hold its weights or its optimizer's state in shards."""
    own = set(map(id, module.parameters()))
    for name, item in census.sharders:
        parameters = item.parameters() if isinstance(item, torch.nn.Module) else parameters_of(item)
        if not own.isdisjoint(map(id, parameters)):
            yield name


def _is_data_parallel(parameter: Any) -> bool:
    """Return whether only the mesh's last dimension divides a parameter, as under FSDP and HSDP."""
    *outer, inner = (type(placement).__name__ for placement in parameter.placements)
    return set(outer) <= {"Replicate"} and inner in ("Shard", "Replicate")
