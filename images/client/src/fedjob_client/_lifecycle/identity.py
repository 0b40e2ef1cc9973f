"""Notice code that reads its client's index, name or group from the environment.

A process imports a trainer's module once, whatever the number of its clients. A module that reads
``FEDJOB_CLIENT_INDEX`` on import would give all of them the first one's value. The loader therefore watches the import,
and refuses to run several clients with such a module.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from fedjob_client.settings import IDENTITY_VARIABLES, PER_CLIENT_VARIABLES


class _NameFromLoop(str):
    """A name that comes from a loop over all variables, as in a library that copies the environment."""

    __slots__ = ()


@contextmanager
def identity_reads() -> Iterator[dict[str, str]]:
    """Collect the variables of the identity that the block asks for by name, with their values."""
    reads: dict[str, str] = {}
    original: Any = type(os.environ)

    class WatchedEnvironment(original):  # type: ignore[misc]
        def __iter__(self) -> Iterator[str]:
            return (_NameFromLoop(name) if name in IDENTITY_VARIABLES else name for name in super().__iter__())

        def __getitem__(self, name: str) -> str:
            value: str = super().__getitem__(name)
            is_asked_by_name = not isinstance(name, _NameFromLoop)
            if name in IDENTITY_VARIABLES and is_asked_by_name:
                reads[name] = value
            return value

    os.environ.__class__ = WatchedEnvironment  # the object stays, since modules hold references to it
    try:
        yield reads
    finally:
        os.environ.__class__ = original


def hosting_problem(trainer: str | None, reads: Iterable[str]) -> str | None:
    """Return why several clients cannot share the import of a trainer that has read these variables, if so."""
    names = [name for name in reads if name in PER_CLIENT_VARIABLES]
    if not names:
        return None
    return (
        f"trainer {trainer} reads {' and '.join(names)} on import, so all clients of a process would get the same "
        "value; read it in the constructor, or use context.index"
    )
