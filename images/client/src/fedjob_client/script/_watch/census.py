"""Find the tensors, optimizers and schedules that a script has created before its loop, wherever it holds them."""

import gc
from dataclasses import dataclass
from typing import Any, Final

import torch

from fedjob_client.script._optimizers import attributes_of

SHARDING: Final = {
    "DeepSpeedEngine": "DeepSpeed",
    "FullyShardedDataParallel": "FullyShardedDataParallel (FSDP 1)",
    "ZeroRedundancyOptimizer": "ZeroRedundancyOptimizer",
    "ShardedDataParallel": "FairScale",
    "OSS": "FairScale",
    "DistributedFusedAdam": "DistributedFusedAdam",
}
"""Classes that divide a model or its optimizer's state in an unsupported way, with the names that users know."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Census:
    """The live objects of the process."""

    tensors: list[Any]
    parameters: list[Any]
    optimizers: list[Any]
    schedules: list[Any]
    """Objects with the methods ``step`` and ``state_dict`` that hold an optimizer, as also timm's do."""
    sharders: list[tuple[str, Any]]
    """The objects of the classes in `SHARDING`, each after its name."""
    fsdp_modules: list[Any]
    """The modules that ``fully_shard`` has changed."""


def take_census() -> Census:
    """Search all objects, which takes a fraction of a second."""
    gc.collect()  # the result must not depend on when garbage was last collected
    objects = gc.get_objects()
    kinds = {id(type(item)): type(item) for item in objects}
    stepping = {key for key, kind in kinds.items() if _has_method(kind, "step") and _has_method(kind, "state_dict")}
    of_tensors = {key for key, kind in kinds.items() if issubclass(kind, torch.Tensor)}
    sharding = {
        key: name for key, kind in kinds.items() for base in kind.__mro__ if (name := SHARDING.get(base.__name__))
    }
    of_fsdp = {key for key, kind in kinds.items() if any(base.__name__ == "FSDPModule" for base in kind.__mro__)}
    fsdp_modules = [item for item in objects if id(type(item)) in of_fsdp]
    reshard(fsdp_modules)
    steppers = [item for item in objects if id(type(item)) in stepping]
    tensors = [item for item in objects if id(type(item)) in of_tensors]
    if fsdp_modules:
        tensors = [item for item in tensors if not _is_freed(item)]
    return Census(
        tensors=tensors,
        parameters=[item for item in tensors if issubclass(type(item), torch.nn.Parameter)],
        optimizers=[item for item in steppers if _is_optimizer(item) and "param_groups" in attributes_of(item)],
        schedules=[item for item in steppers if _is_schedule(item)],
        sharders=[(sharding[id(type(item))], item) for item in objects if id(type(item)) in sharding],
        fsdp_modules=fsdp_modules,
    )


def reshard(fsdp_modules: list[Any]) -> None:
    """Give modules their sharded parameters back. After a forward pass, they may hold whole ones."""
    for module in fsdp_modules:
        module.reshard()


def _is_freed(tensor: Any) -> bool:
    """Return whether FSDP has taken a tensor's memory until the next call. Reading it would crash the process."""
    is_dense = type(tensor) in (torch.Tensor, torch.nn.Parameter) and tensor.layout == torch.strided
    return is_dense and not tensor.untyped_storage().nbytes()


def _has_method(kind: type, name: str) -> bool:
    return any(name in vars(base) for base in kind.__mro__)  # `hasattr` could make a lazy class import its library


def _is_optimizer(item: Any) -> bool:
    return issubclass(type(item), torch.optim.Optimizer)


def _is_schedule(item: Any) -> bool:
    if issubclass(type(item), torch.nn.Module) or hasattr(item, "param_groups"):
        return False
    return _has_method(type(item), "load_state_dict") and any(map(_is_optimizer, attributes_of(item).values()))
