"""Count the examples of a host's clients without constructing a `TorchTrainer` for each of them.

A host reports its clients' numbers of examples before round 1. If the constructor cannot tell the clients apart, one
unused (*blank*) trainer can count for all: it is given each client's context in turn. Whenever that is not certain,
there is no answer here, and the host constructs the client's own trainer.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, fields
from typing import Any, Final

from typing_extensions import override

from fedjob_client._files.folders import switch_client
from fedjob_client._lifecycle.attributes import TENSOR_HOOKS
from fedjob_client._lifecycle.fingerprints import is_array
from fedjob_client._lifecycle.generators import States, current_states, set_states
from fedjob_client._lifecycle.identity import PER_CLIENT_VARIABLES, identity_reads
from fedjob_client._lifecycle.trainer_cache import TrainerCache, give_context, has_own_code
from fedjob_client._training.torch_lookup import (
    is_torch_subclass,
    torch_trainer_class,
)
from fedjob_client._training.training import announced_examples
from fedjob_client.settings import set_identity
from fedjob_client.trainer import ClientContext
from fedjob_protocol.config import ClientConfig

COMMON_FIELDS: Final = frozenset(
    {"group", "seed", "model", "device", "threads", "role", "is_member", "shared_data", "process_checks"}
)
PER_CLIENT_FIELDS: Final = frozenset(item.name for item in fields(ClientContext)) - COMMON_FIELDS
"""The fields of a context that may differ among the clients of a host."""
MAX_BYTES: Final = 16 << 20
"""A larger module is not worth keeping."""
MAX_TRIES: Final = 3
"""The most blank trainers that are constructed. Each is dropped when a client fails with it, or changes it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Blank:
    """A blank trainer, with the state in which its constructor has left it and the global generators."""

    trainer: Any
    fingerprint: bytes
    """A hash by which it is compared with the new trainers of other clients."""
    generators: States
    content: object
    """A value by which it is compared with itself after each count."""


class BlankTrainer:
    """Stands in for the new trainer of any client, as long as counting leaves it and the generators unchanged.

    `TorchTrainer`'s own constructor seeds the generators from the job. If it has also read nothing that names the
    client, and two clients have got the same trainer, then all would.

    Args:
        kind: The class of the job's trainer, if it has one.
        construct: Calls the constructor as for a new client.
        cache: Knows the trainers that were constructed for other clients, and learns of those that were not.
    """

    def __init__(self, kind: type | None, construct: Callable[[int, ClientContext], Any], cache: TrainerCache) -> None:
        self._construct = construct
        self._cache = cache
        self._tries_left = MAX_TRIES if _inherits_constructor(kind) else 0
        self._blank: _Blank | None = None

    def examples(self, config: ClientConfig, context: Callable[[], ClientContext], *, follows: bool) -> int | None:
        """Return the number that the client's own trainer would announce; ``None`` if only that trainer can tell.

        Pass ``follows`` if nothing has run since the last successful call: the global generators then need no reset.
        """
        blank = self._blank
        self._blank = None  # it is put back only after a count that has left it unchanged
        if blank is None and not self._may_construct(config.index):
            return None
        set_identity(os.environ, config)
        switch_client(config)
        try:
            if blank is None:
                self._tries_left -= 1
                blank = self._new(context())
                if blank is None:
                    self._tries_left = 0
                    return None
            trainer = blank.trainer
            give_context(trainer, context())
            if not follows:
                set_states(blank.generators)
            count = announced_examples(trainer)
        except (Exception, SystemExit):  # noqa: BLE001 - the client's own trainer will report it
            return None
        if has_own_code(trainer):
            return None
        if self._content(trainer) != blank.content or current_states() != blank.generators:
            return None
        vars(trainer).pop("data", None)  # the cached examples of this client
        self._cache.note(config.index, blank.fingerprint)
        if count is not None:
            self._blank = blank
        return count

    def _may_construct(self, index: int) -> bool:
        """Return whether a try is left, and another client has had a trainer to compare a blank one with."""
        return self._tries_left > 0 and bool(self._cache.fingerprint_of_another(index))

    def _new(self, context: ClientContext) -> _Blank | None:
        """Construct a trainer; return ``None`` if it may depend on its client, or is too large to keep."""
        index = context.index
        with identity_reads(with_copies=True) as read_variables, _reads_of(context) as read_fields:
            trainer = self._construct(index, context)
        generators = current_states()
        fingerprint = self._cache.fingerprint_of(trainer)
        client_fields = read_fields & PER_CLIENT_FIELDS
        client_variables = read_variables.keys() & PER_CLIENT_VARIABLES
        if fingerprint is None or client_fields or client_variables:
            return None
        model_bytes = sum(parameter.nbytes for parameter in trainer.model.parameters())
        if model_bytes > MAX_BYTES or fingerprint != self._cache.fingerprint_of_another(index):
            return None
        return _Blank(trainer=trainer, fingerprint=fingerprint, generators=generators, content=self._content(trainer))

    def _content(self, trainer: Any) -> object:
        """Return a value that is equal as long as nothing in this very trainer changes."""
        snapshot = self._cache.snapshot_without_data(trainer)
        attributes = snapshot.attributes
        versions = [(name, _version_of(item)) for name, item in attributes.named.items()]
        return attributes.structure, versions, snapshot.digests()


def _inherits_constructor(kind: type | None) -> bool:
    """Return whether a class is a `TorchTrainer` without a constructor of its own."""
    if not is_torch_subclass(kind):
        return False
    base = torch_trainer_class()
    return all(getattr(kind, name) is getattr(base, name) for name in ("__new__", "__init__"))


def _version_of(item: Any) -> object:
    """Return a value that changes when a layer is replaced, or a tensor is replaced, written to or given a hook."""
    if not is_array(item):
        return id(item)
    hooks = [bool(getattr(item, hook, None)) for hook in TENSOR_HOOKS]
    return id(item), item._version, hooks  # noqa: SLF001 - has no public name


@contextmanager
def _reads_of(context: ClientContext) -> Iterator[set[str]]:
    """Collect the names of the context's attributes that the block reads."""
    names: set[str] = set()

    class WatchedContext(ClientContext):
        __slots__ = ()

        @override
        def __getattribute__(self, name: str) -> Any:
            names.add(name)
            return super().__getattribute__(name)

    object.__setattr__(context, "__class__", WatchedContext)  # the object stays, since the trainer keeps it
    try:
        yield names
    finally:
        object.__setattr__(context, "__class__", ClientContext)
