"""Reuse one stateless `TorchTrainer` across the clients of a host, to avoid rebuilding its module.

As a rule, a host has a new trainer for each call. It asks `TrainerCache.trainer` for that trainer, and calls `release`
afterwards. A trainer's *fingerprint* is a digest of all that a training depends on, besides the client's context and
the round's model. Trainers with equal fingerprints give equal results, so one can stand in for the other.
"""

from collections.abc import Callable
from dataclasses import fields
from typing import Any

import xxhash

from fedjob_client._lifecycle.attributes import HOOKS, attributes_of, has_tensor_hooks, layer_parameters
from fedjob_client._lifecycle.fingerprints import Snapshot
from fedjob_client._training.torch_lookup import is_torch_trainer, torch_trainer_class
from fedjob_client.trainer import ClientContext, Stateful, Trainer

_LOOP_METHODS = ("train", "train_with", "fit", "load")
_DATA_METHODS = ("__init__", "make_loader", "data")
_CONTEXT_FIELDS = tuple(item.name for item in fields(ClientContext))


def give_context(trainer: Any, context: ClientContext) -> None:
    """Make a trainer that of another client. Its context changes in place, since the module may refer to it too."""
    for name in _CONTEXT_FIELDS:
        object.__setattr__(trainer.context, name, getattr(context, name))


def has_own_code(trainer: Any) -> bool:
    """Return whether a `TorchTrainer` has its own loop, or own code that may have changed the data that it holds."""
    base = torch_trainer_class()
    methods = list(_LOOP_METHODS)
    has_read_data = "data" in vars(trainer)  # a cached property
    if has_read_data:
        methods += _DATA_METHODS
    return any(getattr(type(trainer), name) is not getattr(base, name) for name in methods)


class TrainerCache:
    """A trainer that has kept nothing of its trainings.

    A client gets the cached one only if its own trainer is known to have the same fingerprint.

    Args:
        is_shared: Tells the objects that belong to the process.
    """

    def __init__(self, is_shared: Callable[[Any], bool]) -> None:
        self.is_shared = is_shared
        self._fingerprints: dict[int, bytes | None] = {}
        """The fingerprint of each client's own trainer."""
        self._trainers: dict[bytes, Any] = {}
        """At most one idle trainer, by its fingerprint."""
        self._in_use: tuple[bytes, Any] | None = None
        """The fingerprint and the trainer of the current call, if it could be reused."""

    def trainer(self, make: Callable[[], Trainer], context: ClientContext, *, is_training: bool) -> Trainer:
        """Return the cached trainer for a training if it fits the client, otherwise a new trainer."""
        self._in_use = None
        fingerprint = self._fingerprints.get(context.index)
        trainer: Trainer
        if is_training and fingerprint in self._trainers:
            trainer = self._trainers.pop(fingerprint)
            give_context(trainer, context)
        else:
            trainer = make()
            fingerprint = self.fingerprint_of(trainer)
            self._fingerprints[context.index] = fingerprint
        if fingerprint is not None:
            self._in_use = (fingerprint, trainer)
        return trainer

    def knows(self, index: int) -> bool:
        """Return whether it is known which trainer fits a client, or that none does."""
        return index in self._fingerprints

    def note(self, index: int, fingerprint: bytes) -> None:
        """Record the fingerprint that a client's own trainer would have."""
        self._fingerprints[index] = fingerprint

    def fingerprint_of_another(self, index: int) -> bytes | None:
        """Return the fingerprint of the first other client, if that is known."""
        for client, fingerprint in self._fingerprints.items():
            if client != index:
                return fingerprint
        return None

    def release(self, *, is_unchanged: bool) -> bool:
        """End a call; keep its trainer, and return true, if it was a training that neither found nor left a state."""
        in_use = self._in_use
        self._in_use = None
        if in_use is None or not is_unchanged:
            return False
        fingerprint, trainer = in_use
        vars(trainer).pop("data", None)  # the next client reads its own examples
        for parameter in layer_parameters(trainer.model):  # zero_grad takes three times as long
            parameter.grad = None
        self._trainers = {fingerprint: trainer}
        return True

    def fingerprint_of(self, trainer: Any) -> bytes | None:
        """Return a digest of all that a training depends on besides the context; ``None`` if that is not known."""
        if not is_torch_trainer(trainer) or trainer.shared != "all":  # unshared tensors would pass to the next client
            return None
        if isinstance(trainer, Stateful):  # nothing tells whether its other attributes have changed
            return None
        if has_own_code(trainer):
            return None
        layers = list(trainer.model.modules())
        tensors = trainer.model.state_dict(keep_vars=True)
        if any(map(_has_layer_hooks, layers)) or any(map(has_tensor_hooks, tensors.values())):
            return None
        # The round's model has to overwrite every tensor, since their values are not part of the fingerprint.
        if not trainer._fedjob_is_loaded_whole():  # noqa: SLF001 - no part of the interface for subclasses
            return None
        snapshot = self.snapshot_without_data(trainer)
        if any(fingerprint.unreadable for fingerprint in snapshot.prints.values()):
            return None
        classes = [(type(item).__qualname__, id(type(item))) for item in (trainer, *layers)]
        content = (snapshot.attributes.structure, classes, _layouts(tensors), snapshot.digests())
        return xxhash.xxh3_128_digest(repr(content).encode())

    def snapshot_without_data(self, trainer: Any) -> Snapshot:
        """Hash a trainer's attributes, except the examples, which each client reads for itself."""
        attributes = attributes_of(trainer)
        attributes.values.pop("data", None)
        return Snapshot(attributes, lambda _name, _position, item: self.is_shared(item))


def _has_layer_hooks(layer: Any) -> bool:
    return any(vars(layer).get(name) for name in HOOKS)


def _layouts(tensors: dict[str, Any]) -> list[object]:
    """Describe tensors without their values. To show ties, each also has the name under which it first appears."""
    first_names: dict[int, str] = {}
    layouts: list[object] = []
    for name, tensor in tensors.items():
        first_name = first_names.setdefault(id(tensor), name)
        layouts.append((name, first_name, tensor.shape, tensor.stride(), tensor.dtype))
    return layouts
