"""Connect a job's model with state dicts: describe it for ``model pull``, and read one for ``initFrom``.

The job's model has only a module's shared tensors, as floats. `describe` records what is needed to make a state dict of
it again: the original types, the constant tensors, and PEFT's configuration. `converted` goes the other way. Both take
an `Entry` for each tensor, with its ``key`` in the module and its ``name`` in the job. Its fate is shared, local,
constant or unread (BatchNorm's counter).
"""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Literal

import numpy as np
import torch

from fedjob_client.errors import ArchitectureError
from fedjob_client.torch._tensor_roles import Entry, Fate, is_adapter
from fedjob_client.torch._tensors import halves_of, is_dense, state_of, tensors_of, to_array, to_numpy, type_name
from fedjob_client.trainer import Array, Params
from fedjob_protocol._numerics.state_dict import packed
from fedjob_protocol._numerics.tensor_description import ModelDescription

MAX_ADAPTER_CONFIG: Final = 256 << 10
MAX_HALVES_CHARACTERS: Final = 384 << 10
"""Room in a description for the tensors in 16 bits, some 5,000. A model with more travels in float32."""
WRAPPERS: Final = ("module.", "_orig_mod.", "_module.")
"""Prefixes that DistributedDataParallel, ``torch.compile`` and Opacus put before all names."""


def describe(model: Any, entries: Sequence[Entry], *, is_partial: bool, with_constants: bool) -> ModelDescription:
    """Describe the job's model. A partial one, of only the trainable tensors, has no constants but an adapter's."""
    tensors = tensors_of(model)
    shared = [entry for entry in entries if entry.fate is Fate.SHARED]
    kept = [entry for entry in entries if entry.fate is Fate.CONSTANT and entry.is_saved and with_constants]
    if is_partial:  # only the tensors of an adapter have another name in the job, the one that PEFT saves
        kept = [entry for entry in kept if entry.name != entry.key]
    sent = {entry.name: tensors[entry.key] for entry in kept}
    constants = packed({name: to_numpy(value) for name, value in sent.items() if is_dense(value)})
    loadable = {entry.key for entry in entries if entry.fate in (Fate.SHARED, Fate.UNREAD)}
    constant_names = [name for constant in constants for name in constant.names]
    is_whole = loadable.union(constant_names) == state_of(model).keys()
    is_peft = is_partial and is_adapter(model)
    loading: Literal["Peft", "Whole", "Part"]
    if is_peft:
        loading = "Peft"
    elif is_whole:
        loading = "Whole"
    else:
        loading = "Part"
    halves: Any = halves_of({entry.name: tensors[entry.key] for entry in shared})
    return ModelDescription(
        halves=halves if halves and len(json.dumps(halves)) <= MAX_HALVES_CHARACTERS else None,
        statistics=tuple(entry.name for entry in shared if entry.is_buffer),
        dtypes={entry.name: kind for entry in entries if entry.is_trained and (kind := type_name(tensors[entry.key]))},
        constants=constants,
        lacks_constants=sum(entry.fate is Fate.CONSTANT for entry in entries) > len(constant_names),
        loading=loading,
        adapter_config=_adapter_config(model, names_base=with_constants) if is_peft else None,
    )


def _adapter_config(model: Any, *, names_base: bool) -> dict[str, Any] | None:
    """Return the configuration that PEFT would save, if JSON can hold it.

    Without ``names_base``, the name of the pretrained model is left out, since it may be a private path at a site.
    """
    config = model.active_peft_config.to_dict() | {"inference_mode": True}
    if not names_base:
        config["base_model_name_or_path"] = None
    try:
        text = json.dumps(config, allow_nan=False, default=_set_as_list)
    except (TypeError, ValueError):
        return None
    return dict(json.loads(text)) if len(text) <= MAX_ADAPTER_CONFIG else None


def _set_as_list(value: object) -> list[Any]:
    if not isinstance(value, set):
        raise TypeError(type(value).__name__)
    return sorted(value)


def converted(
    model: Any, entries: Sequence[Entry], saved: Mapping[str, Array], read: Callable[[str], Any] | None = None
) -> Params:
    """Return the job's tensors among those of a saved state dict, and any that the module does not know.

    ``read`` returns a whole tensor by its key, if the module has only a shard of it.

    Raises:
        ArchitectureError: A constant differs. Each client creates its own, so the saved values would be ignored.
    """
    tensors = tensors_of(model)
    read = read or tensors.__getitem__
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
        if array is None:
            if entry.is_trained and not entry.is_required:  # the module's own value fills in
                params[entry.name] = to_array(read(entry.key))
        elif entry.is_trained:
            params[entry.name] = array
        elif entry.fate is Fate.CONSTANT and not _is_same(array, read(entry.key)):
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
