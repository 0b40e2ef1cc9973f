"""Decide for each tensor of a module whether it is shared, local or constant, and hold a training to that.

A change to a constant would be lost, so `TorchTrainer` compares their fingerprints before and after each training.
"""

import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from fnmatch import fnmatchcase
from typing import Any, Final

import torch

from fedjob_client._shards import shard_of
from fedjob_client.errors import TrainerError
from fedjob_client.torch._tensors import Fingerprint, fingerprint, in_mode, is_dense, is_finite, state_of, tensors_of
from fedjob_protocol._codes.errors import shortened

PLAIN: Final = (dict, list, int, float, str)
"""Results of ``get_extra_state`` that can be compared."""
BESIDE: Final = "beside_model"
"""The submodule with the weights that a library's trainer optimizes beside its model, such as those of a loss."""


class Fate(StrEnum):
    """Role of a tensor in the job."""

    SHARED = "shared"
    LOCAL = "local"
    """Named by ``model.exclude``."""
    CONSTANT = "constant"
    UNREAD = "unread"
    """BatchNorm's count of batches, which has no effect unless its momentum is ``None``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One tensor of a module."""

    key: str
    """The tensor's name in the module."""
    name: str
    """The tensor's name in the job's model."""
    fate: Fate
    is_buffer: bool
    is_saved: bool
    """True if it is in the state dict."""
    is_required: bool
    """False if a model may lack it, as those of version 0.1 do."""

    @property
    def is_trained(self) -> bool:
        """True if the trainer takes and returns it."""
        return self.fate in (Fate.SHARED, Fate.LOCAL)


def assign(model: Any, *, shared: str, also_shared: Sequence[str], exclude: Sequence[str]) -> list[Entry]:
    """Return the fate of every parameter and buffer; the arguments are those of `TorchTrainer` and the manifest.

    Raises:
        TrainerError: They do not fit the module.
    """
    saved = state_of(model)
    tensors = tensors_of(model, saved)
    _check_settings(tensors, shared, also_shared)
    _check_saved(model, saved, shared)
    adapter_names = _adapter_names(model) if shared == "trainable" and is_adapter(model) else {}
    buffers = {id(item) for item in model.buffers()}
    running = {id(item) for item in _running_statistics(model)} if buffers else set()
    unread = {id(item) for item in _unread(model)} if buffers else set()
    # PEFT refuses to load an adapter without the buffers that it would save.
    running |= adapter_names.keys() & buffers
    unread -= adapter_names.keys()
    entries = []
    for key, value in tensors.items():
        is_selected = value.requires_grad if shared == "trainable" else _is_continuous(value)
        is_shared_by_default = key in saved and is_selected
        for name in adapter_names.get(id(value), [key]):
            is_local = _matches(name, exclude)
            is_wanted = is_shared_by_default or is_local or id(value) in running or _matches(key, also_shared)
            can_train = is_wanted and _can_be_averaged(value)
            if id(value) in unread:
                fate = Fate.UNREAD
            elif not can_train:
                fate = Fate.CONSTANT
            elif is_local:
                fate = Fate.LOCAL
            else:
                fate = Fate.SHARED
            entries.append(
                Entry(
                    key=key,
                    name=name,
                    fate=fate,
                    is_buffer=not isinstance(value, torch.nn.Parameter),
                    is_saved=key in saved,
                    is_required=is_shared_by_default and value.is_floating_point() and not key.startswith(BESIDE),
                )
            )
    if shared == "trainable" and not any(value.requires_grad for value in tensors.values()):
        raise TrainerError(f"shared is 'trainable', and all parameters of {type(model).__name__} are frozen")
    if not any(entry.is_trained for entry in entries):
        raise TrainerError(f"the module {type(model).__name__} has no floating-point tensor")
    _check_ties(entries, tensors)
    return entries


def aliases_of(tensors: Mapping[str, Any], entries: Sequence[Entry]) -> dict[str, str]:
    """Return the first name of each shared tensor that has several, by its further names."""
    first_names: dict[int, str] = {}
    aliases = {}
    for entry in entries:
        if entry.fate is Fate.SHARED:
            first = first_names.setdefault(id(tensors[entry.key]), entry.name)
            if first != entry.name:
                aliases[entry.name] = first
    return aliases


def is_adapter(model: Any) -> bool:
    """Return whether PEFT saves a module's trainable parameters. Of a prompt encoder it saves only the output."""
    peft = sys.modules.get("peft")
    return peft is not None and isinstance(model, peft.PeftModel) and not model.active_peft_config.is_prompt_learning


def constants_of(
    model: Any, entries: Sequence[Entry], state: Mapping[str, Any] | None = None
) -> dict[str, Fingerprint]:
    """Return the fingerprints of the tensors that have to stay as they are. ``state`` saves taking the state dict."""
    state = state_of(model) if state is None else state
    keys = [entry.key for entry in entries if entry.fate is Fate.CONSTANT]
    tensors = tensors_of(model, state) if keys else {}
    fingerprints = {key: fingerprint(tensors[key]) for key in keys if key in tensors}
    for key, value in state.items():
        if isinstance(value, PLAIN):  # a layer's extra state, which is no tensor
            fingerprints[key] = Fingerprint(dtype=None, shape=(), checksum=hash(repr(value)))
    return fingerprints


def changed_constants(
    model: Any, entries: Sequence[Entry], before: Mapping[str, Fingerprint], state: Mapping[str, Any] | None = None
) -> list[str]:
    """Return the constants that a training has changed; raise `TrainerError` if it has added or removed a tensor."""
    saved = {entry.key for entry in entries if entry.is_saved}
    state = state_of(model) if state is None else state
    now = {key for key, value in state.items() if torch.is_tensor(value)}
    if now != saved:
        raise TrainerError(
            f"the training added the tensors {sorted(now - saved)[:3]} and removed {sorted(saved - now)[:3]}; create "
            "all tensors in make_model (an adapter with peft.get_peft_model), and keep a wrapper of the module in "
            "another variable than self.model"
        )
    changed = []
    for key, after in constants_of(model, entries, state).items():
        old = before.get(key, after)
        is_cast = old.dtype != after.dtype  # a loop may choose its precision
        is_resized_cache = key not in saved and old.shape != after.shape
        if old != after and not is_cast and not is_resized_cache:
            changed.append(key)
    return changed


def lost_error(changed: Sequence[str]) -> TrainerError:
    """Return the error for changed constants that the model needs."""
    return TrainerError(
        f"the training changed {shortened(changed, 3)}, which is neither shared nor local, so the model would lose "
        "it. To keep it at each client, as an index needs, name it in spec.model.exclude; to average it, set "
        f'also_shared = ["{changed[0]}"] in the trainer. For both, make_model has to create it as a finite tensor '
        "of its final shape"
    )


def _check_settings(tensors: Mapping[str, Any], shared: str, also_shared: Sequence[str]) -> None:
    if shared not in ("all", "trainable"):
        raise TrainerError(f"shared is {shared!r}, expected 'all' or 'trainable'")
    if isinstance(also_shared, str):
        raise TrainerError(f"also_shared is a string; write a list: [{also_shared!r}]")
    for pattern in also_shared:
        if not any(fnmatchcase(key, pattern) for key in tensors):
            raise TrainerError(f"also_shared: {pattern!r} matches none of the tensors {shortened(list(tensors), 10)}")
    for key, value in tensors.items():
        if torch.nn.parameter.is_lazy(value):
            raise TrainerError(f"{key} of a lazy module has no shape yet; call the module once in make_model")


def _check_saved(model: Any, saved: Mapping[str, Any], shared: str) -> None:
    """Refuse a ``state_dict`` that hides a trainable parameter, which would then not be averaged."""
    present = set(map(id, saved.values()))
    for key, value in model.named_parameters():
        if value.requires_grad and id(value) not in present and (shared == "trainable" or key not in saved):
            raise TrainerError(
                f"state_dict(keep_vars=True) of the module lacks the trainable {key}; remove the method or hook that "
                "changes its state_dict, and name what stays at each client in spec.model.exclude"
            )


def _check_ties(entries: Sequence[Entry], tensors: Mapping[str, Any]) -> None:
    """Refuse a tensor whose several names, as with tied weights, have different fates."""
    first: dict[int, Entry] = {}
    for entry in entries:
        other = first.setdefault(id(tensors[entry.key]), entry)
        if other.fate is not entry.fate:
            raise TrainerError(
                f"{other.name} is {other.fate} and {entry.name} is {entry.fate}, but they are one tensor; "
                "name both or neither in spec.model.exclude or also_shared"
            )


def _matches(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def _can_be_averaged(value: Any) -> bool:
    """Return whether a tensor can be in the job's model. An attention mask with ``-inf``, for example, cannot."""
    if not is_dense(value):
        return False
    return bool(value.requires_grad) or is_finite(value)


def _is_continuous(value: Any) -> bool:
    return bool(value.is_floating_point() or value.is_complex())


def _adapter_names(model: Any) -> dict[int, list[str]]:
    """Return the names in ``adapter_model.safetensors``, by the identity of the tensor."""
    tensors = state_of(model)
    shards = {key: shard_of(value) for key, value in tensors.items()}  # PEFT would gather copies of whole ones
    owners = {id(shards[key]): id(value) for key, value in tensors.items()}
    state = sys.modules["peft"].get_peft_model_state_dict(
        model, dict(shards), model.active_adapter, save_embedding_layers=False
    )
    names: dict[int, list[str]] = {}
    for name, value in state.items():
        names.setdefault(owners.get(id(value), 0), []).append(name)
    for key, value in model.named_parameters():
        if value.requires_grad and id(value) not in names and not key.startswith(BESIDE):
            raise TrainerError(f"PEFT saves no {key!r}, which is trainable: add its module to modules_to_save")
    return names


def _running_statistics(model: Any) -> Iterator[Any]:
    """Yield the buffers that PyTorch's own layers change in training mode."""
    with in_mode(model, training=True):  # a module may keep frozen layers in evaluation mode
        training = [module for module in model.modules() if module.training]
    for module in training:
        is_measuring = getattr(module, "track_running_stats", False) or type(module).__name__ == "_SpectralNorm"
        for name, value in module.named_buffers(recurse=False):
            # The older spectral_norm keeps weight_u and weight_v in the layer itself, beside weight_orig.
            is_singular_vector = name.endswith(("_u", "_v")) and hasattr(module, f"{name[:-2]}_orig")
            if is_measuring or is_singular_vector:
                yield value


def _unread(model: Any) -> Iterator[Any]:
    """Yield BatchNorm's counters of batches, except those that a cumulative average reads."""
    for module in model.modules():
        is_cumulative = getattr(module, "momentum", None) is None
        if not is_cumulative and torch.is_tensor(counter := getattr(module, "num_batches_tracked", None)):
            yield counter
