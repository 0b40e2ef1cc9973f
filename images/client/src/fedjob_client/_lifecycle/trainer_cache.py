"""Reuse one stateless `TorchTrainer` across the clients of a host, to avoid rebuilding its module."""

import sys
from collections.abc import Callable
from dataclasses import fields
from typing import Any

import xxhash

from fedjob_client._lifecycle.attributes import HOOKS, TENSOR_HOOKS, attributes_of
from fedjob_client._lifecycle.fingerprints import Snapshot
from fedjob_client.trainer import ClientContext, Stateful, Trainer

_OWN_LOOP = ("train", "train_with", "fit", "load")
_CONTEXT_FIELDS = tuple(item.name for item in fields(ClientContext))


def give_context(trainer: Any, context: ClientContext) -> None:
    """Make a trainer that of another client. Its context changes in place, since the module may refer to it too."""
    own = trainer.context
    for name in _CONTEXT_FIELDS:
        object.__setattr__(own, name, getattr(context, name))


def has_own_code(trainer: Any) -> bool:
    """Return whether a `TorchTrainer` has its own loop, or own code that may have changed the data that it holds."""
    base = sys.modules["fedjob_client.torch._trainer"].TorchTrainer
    inherited = (*_OWN_LOOP, "__init__", "make_loader", "data") if "data" in vars(trainer) else _OWN_LOOP
    return any(getattr(type(trainer), name) is not getattr(base, name) for name in inherited)


class TrainerCache:
    """A trainer that has kept nothing of its trainings.

    A client gets the cached one only if its own, or the `BlankTrainer` in its place, had the same fingerprint.

    Args:
        is_shared: Tells the objects that belong to the process.
    """

    def __init__(self, is_shared: Callable[[Any], bool]) -> None:
        self.is_shared = is_shared
        self._likeness: dict[int, bytes | None] = {}
        """By client."""
        self._trainers: dict[bytes, Any] = {}
        """At most one."""
        self._last: tuple[bytes | None, Any] = None, None

    def trainer(self, make: Callable[[], Trainer], context: ClientContext, *, is_training: bool) -> Trainer:
        """Return the cached trainer for a training if it fits the client, otherwise a new trainer."""
        self._last, likeness = (None, None), self._likeness.get(context.index)
        if is_training and likeness in self._trainers:
            trainer = self._trainers.pop(likeness)
            give_context(trainer, context)
        else:
            trainer = make()
            likeness = self._likeness[context.index] = self.likeness_of(trainer)
        self._last = (likeness, trainer) if likeness else (None, None)
        return trainer  # type: ignore[no-any-return]

    def note(self, index: int, likeness: bytes) -> None:
        """Record the fingerprint that a client's own trainer would have."""
        self._likeness[index] = likeness

    def of_another(self, index: int) -> bytes | None:
        """Return the fingerprint of the first other client, if that is known."""
        return next((likeness for other, likeness in self._likeness.items() if other != index), None)

    def release(self, *, is_unchanged: bool) -> bool:
        """End a call; keep its trainer, and return true, if it was a training that neither found nor left a state."""
        (likeness, trainer), self._last = self._last, (None, None)
        if likeness is not None and is_unchanged:
            vars(trainer).pop("data", None)
            for layer in trainer.model.modules():  # zero_grad takes three times as long
                for item in vars(layer)["_parameters"].values():
                    if item is not None:
                        item.grad = None
            self._trainers = {likeness: trainer}
            return True
        return False

    def likeness_of(self, trainer: Any) -> bytes | None:
        """Return a digest of all that a training depends on besides the context; ``None`` if that is not known."""
        module = sys.modules.get("fedjob_client.torch._trainer")
        if module is None or not isinstance(trainer, module.TorchTrainer) or trainer.shared != "all":
            return None
        if isinstance(trainer, Stateful):  # nothing tells whether its other attributes have changed
            return None
        if has_own_code(trainer):
            return None
        layers, tensors = list(trainer.model.modules()), trainer.model.state_dict(keep_vars=True)
        has_hooks = any(vars(layer).get(name) for layer in layers for name in HOOKS) or any(
            getattr(item, name, None) for item in tensors.values() for name in TENSOR_HOOKS
        )
        if has_hooks or not trainer._fedjob_is_loaded_whole():  # noqa: SLF001 - no part of the interface for subclasses
            return None
        attributes = attributes_of(trainer)
        attributes.values.pop("data", None)
        snapshot = Snapshot(attributes, lambda _name, _position, item: self.is_shared(item))
        if any(each.unreadable for each in snapshot.prints.values()):
            return None
        first = {id(item): name for name, item in reversed(tensors.items())}
        shapes = [(name, first[id(item)], item.shape, item.stride(), item.dtype) for name, item in tensors.items()]
        digests = [(name, snapshot.digest(name)) for name in attributes.values]
        kinds = [(type(each).__qualname__, id(type(each))) for each in (trainer, *layers)]
        return xxhash.xxh3_128_digest(repr((attributes.structure, kinds, shapes, digests)).encode())
