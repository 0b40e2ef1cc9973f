"""Translate the names of our modules and attributes in the states that earlier releases have stored.

A pickle cannot be rewritten without the user's classes, so its names are translated while it is read. Up to 0.5.0,
some modules had other paths. Up to 0.3.0, the private attributes of our trainers began with one underscore, such as
``_model`` for ``_BuiltinTrainer__model``. Up to 0.5.0, some began with ``_fedjob_``.
"""

from collections.abc import Iterable, Mapping
from dataclasses import fields, replace
from functools import lru_cache
from typing import Any, Final

from fedjob_client._lifecycle.state_files import Kept
from fedjob_client.data.dataset import Split

_READERS: Final = ("json_lines", "picture_listing", "records", "text_forms")
"""The modules of the objects that read the items of `LazyExamples`."""
MOVED: Final[Mapping[str, str]] = {
    "fedjob_client._library_seeds": "fedjob_client._reproducibility.library_seeds",
    "fedjob_client._watched": "fedjob_client._instrumentation.watched_settings",
    "fedjob_client._datasets.media.examples": "fedjob_client._datasets.examples",
    **{f"fedjob_client._datasets.media.{name}": f"fedjob_workloads._tables.media.{name}" for name in _READERS},
    **{f"fedjob_client.data._{name}": f"fedjob_workloads._tables.media.{name}" for name in _READERS},
    "fedjob_client.data._offer": "fedjob_client._datasets.offer",
    "fedjob_client.data._sparse": "fedjob_client._datasets.sparse",
    "fedjob_client.data.disclosure": "fedjob_client._datasets.disclosure",
    "fedjob_client.data.examples": "fedjob_client._datasets.examples",
    "fedjob_client.torch.fates": "fedjob_client.torch._tensor_roles",
}
"""The modules whose objects a trainer can hold, by their earlier paths."""
MOVED_PACKAGES: Final[Mapping[str, str]] = {
    "fedjob_client.cuda": "fedjob_client._cuda.",
    "fedjob_client.flower": "fedjob_client.flower._",
    "fedjob_client.models": "fedjob_client._models.",
    "fedjob_client.torch": "fedjob_client.torch._",
    "fedjob_protocol.tables": "fedjob_protocol._tables.",
}
"""The prefix of the names of the other modules in each of these packages."""


def current_module(stored: str) -> str:
    """Return the path of a module that a pickle names."""
    package, _, name = stored.rpartition(".")
    if stored not in MOVED and package in MOVED_PACKAGES:
        return MOVED_PACKAGES[package] + name.removeprefix("_")
    return MOVED.get(stored, stored)


_PRIVATE: Final[Mapping[str, str]] = {
    "fedjob_client.builtin.BuiltinTrainer": (
        "model device threads validates preparation min_cell choice "
        "train test shapes full_gradient convolution_work compiled_cnn"
    ),
    "fedjob_client.flower._client_app.App": (
        "seed index parameters weight_key run_config stage files client clients node evaluate_fn infinite states"
    ),
    "fedjob_client.torch._trainer.TorchTrainer": (
        "initial buffers first_modes write_marks fates halves "
        "scratch_buffers stepped_on_cpu gpus_seen test_loader_examples"
    ),
}
"""By class: its released private attributes, without any prefix."""


def renamed_since(kept: Kept, trainer: Any) -> Mapping[str, str]:
    """Return the current names for a trainer's stored state; none if the state has them already."""
    current_names = _current_names(trainer.__class__, _prefix_among(kept.shared))
    # `Kept.shared` names the objects that the constructor created when the state was stored.
    has_old_names = any(name in kept.shared and name not in vars(trainer) for name in current_names)
    return current_names if has_old_names else {}


def with_current_names(kept: Kept, current_names: Mapping[str, str]) -> Kept:
    """Return a state whose lists of attributes have the current names."""
    if not current_names:
        return kept
    return replace(
        kept,
        changed=[current_names.get(name, name) for name in kept.changed],
        removed=[current_names.get(name, name) for name in kept.removed],
        shared={current_names.get(name, name): positions for name, positions in kept.shared.items()},
    )


def upgrade_objects(unpickled: Iterable[Any]) -> None:
    """Give our own objects in a state their current attributes. A user's trainer may hold one of our trainers."""
    for item in unpickled:
        if isinstance(item, Split):
            _add_later_fields(item)
        if _current_names(item.__class__, "_"):
            _rename_attributes(item)


def _rename_attributes(trainer: Any) -> None:
    attributes = vars(trainer)
    prefix = _prefix_among(attributes)
    current_names = _current_names(trainer.__class__, prefix)
    # Beside the current names, those with one underscore belong to a user's subclass.
    if prefix != "_" or attributes.keys().isdisjoint(current_names.values()):
        trainer.__dict__ = {current_names.get(name, name): value for name, value in attributes.items()}


def _prefix_among(stored_names: Iterable[str]) -> str:
    return "_fedjob_" if any(name.startswith("_fedjob_") for name in stored_names) else "_"


def _add_later_fields(split: Split) -> None:
    for field in fields(split):
        if not hasattr(split, field.name):
            object.__setattr__(split, field.name, field.default)


@lru_cache(maxsize=256)
def _current_names(kind: type, prefix: str) -> Mapping[str, str]:
    for base in kind.__mro__:
        if names := _PRIVATE.get(f"{base.__module__}.{base.__qualname__}"):
            return {f"{prefix}{name}": f"_{base.__name__}__{name}" for name in names.split()}
    return {}
