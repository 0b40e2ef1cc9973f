"""Count the examples of a host's clients with one `TorchTrainer`, if its constructor cannot tell them apart."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, fields
from typing import Any, Final

from typing_extensions import override

from fedjob_client._lifecycle.attributes import TENSOR_HOOKS, attributes_of
from fedjob_client._lifecycle.fingerprints import Snapshot, is_array
from fedjob_client._lifecycle.generators import States, current_states, set_states
from fedjob_client._lifecycle.identity import VARIABLES, identity_reads
from fedjob_client._lifecycle.trainer_cache import TrainerCache, give_context, has_own_code
from fedjob_client._training.training import announced_examples
from fedjob_client.settings import set_identity
from fedjob_client.trainer import ClientContext
from fedjob_protocol.config import ClientConfig

COMMON_FIELDS: Final = frozenset(
    {"group", "seed", "model", "device", "threads", "role", "is_member", "shared_data", "process_checks"}
)
OWN_FIELDS: Final = frozenset(item.name for item in fields(ClientContext)) - COMMON_FIELDS
"""Those of a context that may differ among the clients of a host."""
MAX_BYTES: Final = 16 << 20
"""A larger module is not worth keeping."""
MAX_TRIES: Final = 3
"""A client that fails, or that changes the trainer, costs one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Blank:
    trainer: Any
    likeness: bytes
    generators: States
    content: object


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
        base = getattr(sys.modules.get("fedjob_client.torch._trainer"), "TorchTrainer", None)
        is_plain = base in getattr(kind, "__mro__", ()) and all(
            getattr(kind, name) is getattr(base, name) for name in ("__new__", "__init__")
        )
        self._construct, self._cache, self._tries = construct, cache, MAX_TRIES if is_plain else 0
        self._blank: _Blank | None = None

    def examples(self, config: ClientConfig, context: Callable[[], ClientContext], *, follows: bool) -> int | None:
        """Return the number that the client's own trainer would announce; ``None`` if it takes that one to tell.

        With ``follows``, the generators are still as the last successful call has found them.
        """
        blank, self._blank = self._blank, None
        if blank is None and not (self._tries and self._cache.of_another(config.index)):
            return None
        set_identity(os.environ, config)
        try:
            if blank is None:
                self._tries -= 1
                if (blank := self._new(context())) is None:
                    self._tries = 0
                    return None
            trainer = blank.trainer
            give_context(trainer, context())
            if not follows:
                set_states(blank.generators)
            count = announced_examples(trainer)
        except (Exception, SystemExit):  # noqa: BLE001 - the client's own trainer will report it
            return None
        if has_own_code(trainer) or (self._content(trainer), current_states()) != (blank.content, blank.generators):
            return None
        vars(trainer).pop("data", None)
        self._cache.note(config.index, blank.likeness)
        self._blank = blank if count is not None else None
        return count

    def _new(self, context: ClientContext) -> _Blank | None:
        index = context.index
        with identity_reads(with_copies=True) as variables, _reads_of(context) as names:
            trainer = self._construct(index, context)
        generators, likeness = current_states(), self._cache.likeness_of(trainer)
        if likeness is None or names & OWN_FIELDS or variables.keys() & VARIABLES[:2]:
            return None
        is_small = sum(item.nbytes for item in trainer.model.parameters()) <= MAX_BYTES
        if not (is_small and likeness == self._cache.of_another(index)):
            return None
        return _Blank(trainer=trainer, likeness=likeness, generators=generators, content=self._content(trainer))

    def _content(self, trainer: Any) -> object:
        """Return a value that is equal as long as nothing in this very trainer changes."""
        attributes = attributes_of(trainer)
        attributes.values.pop("data", None)
        snapshot = Snapshot(attributes, lambda _name, _position, item: self._cache.is_shared(item))
        parts = [
            (name, id(item), item._version, [bool(getattr(item, hook, None)) for hook in TENSOR_HOOKS])  # noqa: SLF001 - has no public name
            if is_array(item)
            else (name, id(item))
            for name, item in attributes.named.items()
        ]
        return attributes.structure, parts, {name: snapshot.digest(name) for name in attributes.values}


@contextmanager
def _reads_of(context: ClientContext) -> Iterator[set[str]]:
    names: set[str] = set()

    class Watched(ClientContext):
        __slots__ = ()

        @override
        def __getattribute__(self, name: str) -> Any:
            names.add(name)
            return super().__getattribute__(name)

    object.__setattr__(context, "__class__", Watched)  # the object stays, since the trainer keeps it
    try:
        yield names
    finally:
        object.__setattr__(context, "__class__", ClientContext)
