"""Connect a job's model with state dicts: describe it for ``model pull``, and read one for ``initFrom``.

The job's model has only a module's shared tensors, as floats. `describe` records what is needed to make a state dict of
it again: the original types, the constant tensors, and PEFT's configuration. `converted` goes the other way. Both take
an `Entry` for each tensor, whose *fate* is shared, local, constant or unread.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal

import numpy as np
import torch

from fedjob_client.errors import ArchitectureError
from fedjob_client.torch._tensor_roles import Entry, Fate, is_adapter
from fedjob_client.torch._tensors import is_dense, tensors_of, to_array, to_numpy, type_name
from fedjob_client.trainer import Array, Params
from fedjob_protocol._numerics.state_dict import packed
from fedjob_protocol._numerics.tensor_description import ModelDescription

MAX_ADAPTER_CONFIG: Final = 256 << 10
WRAPPERS: Final = ("module.", "_orig_mod.", "_module.")
"""Prefixes that DistributedDataParallel, ``torch.compile`` and Opacus put before all names."""


def describe(model: Any, entries: Sequence[Entry], *, is_partial: bool, with_constants: bool) -> ModelDescription:
    """Describe the job's model. A partial one has no constants but those of an adapter."""
    tensors = tensors_of(model)
    shared = [entry for entry in entries if entry.fate is Fate.SHARED]
    kept = [entry for entry in entries if entry.fate is Fate.CONSTANT and entry.is_saved and with_constants]
    sent = {entry.name: tensors[entry.key] for entry in kept if not is_partial or entry.name != entry.key}
    constants = packed({name: to_numpy(value) for name, value in sent.items() if is_dense(value)})
    loadable = {entry.key for entry in entries if entry.fate in (Fate.SHARED, Fate.UNREAD)}
    is_whole = loadable.union(*(item.names for item in constants)) == model.state_dict(keep_vars=True).keys()
    is_peft = is_partial and is_adapter(model)
    loading: Literal["Peft", "Whole", "Part"]
    if is_peft:
        loading = "Peft"
    elif is_whole:
        loading = "Whole"
    else:
        loading = "Part"
    return ModelDescription(
        statistics=tuple(entry.name for entry in shared if entry.is_buffer),
        dtypes={entry.name: kind for entry in entries if entry.is_trained and (kind := type_name(tensors[entry.key]))},
        constants=constants,
        lacks_constants=sum(entry.fate is Fate.CONSTANT for entry in entries) > sum(len(c.names) for c in constants),
        loading=loading,
        adapter_config=_adapter_config(model, names_base=with_constants) if is_peft else None,
    )


def _adapter_config(model: Any, *, names_base: bool) -> dict[str, Any] | None:
    """Return what PEFT would save, if JSON can hold it. The name of a member's base may be a path at its site."""
    config = model.active_peft_config.to_dict() | {"inference_mode": True}
    if not names_base:
        config["base_model_name_or_path"] = None
    try:
        text = json.dumps(config, allow_nan=False, default=lambda value: sorted(set.copy(value)))
    except (TypeError, ValueError):
        return None
    return dict(json.loads(text)) if len(text) <= MAX_ADAPTER_CONFIG else None


def converted(model: Any, entries: Sequence[Entry], saved: Mapping[str, Array]) -> Params:
    """Return the job's tensors among those of a saved state dict, and any that the module does not know.

    Raises:
        ArchitectureError: A constant differs. Each client creates its own, so the saved values would be ignored.
    """
    tensors = tensors_of(model)
    known = {name: entry for entry in entries for name in (entry.key, entry.name)}
    for prefix in WRAPPERS:
        if all(name.startswith(prefix) and name not in known for name in saved):
            saved = {name.removeprefix(prefix): array for name, array in saved.items()}
    # By identity, because safetensors stores tied weights once.
    by_identity = {id(tensors[known[name].key]): array for name, array in saved.items() if name in known}
    params = {name: array for name, array in saved.items() if name not in known}
    for entry in entries:
        value = tensors[entry.key]
        array = saved.get(entry.name, by_identity.get(id(value)))
        if entry.is_trained and (array is not None or not entry.is_required):
            params[entry.name] = to_array(value) if array is None else array
        elif entry.fate is Fate.CONSTANT and array is not None and not _is_same(array, value):
            raise ArchitectureError(
                f"the checkpoint of model.initFrom has other values of {entry.key} than the module, where it is "
                "constant; load them in make_model, or name the tensor in the trainer's also_shared"
            )
    return params


def _is_same(array: Array, value: Any) -> bool:
    """Return whether an array has a tensor's values, also if one of them was rounded to half precision."""
    current = torch.from_numpy(to_numpy(value))
    other = torch.from_numpy(np.array(array))
    kinds = (value.dtype, torch.float16, torch.bfloat16) if value.is_floating_point() else (current.dtype,)
    other = other.to(value.dtype).to(current.dtype)
    return any(np.array_equal(current.to(kind).to(current.dtype), other, equal_nan=True) for kind in kinds)
