"""Notice a module that reads its client's identity on import. It is imported once, whatever the number of clients."""

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

from fedjob_client.settings import INDEX_VARIABLE

VARIABLES: Final = (INDEX_VARIABLE, "FEDJOB_CLIENT_NAME", "FEDJOB_CLIENT_GROUP")


class _Listed(str):
    """A name that comes from a loop over all variables, as in a library that copies the environment."""

    __slots__ = ()


@contextmanager
def identity_reads(*, with_copies: bool = False) -> Iterator[dict[str, str]]:
    """Collect the variables of the identity that the block asks for by name, with their values.

    ``with_copies`` adds those that it gets by a loop over all variables.
    """
    reads: dict[str, str] = {}
    original: Any = type(os.environ)

    class Watched(original):  # type: ignore[misc]
        def __iter__(self) -> Iterator[str]:
            return (_Listed(name) if name in VARIABLES else name for name in super().__iter__())

        def __getitem__(self, name: str) -> str:
            value: str = super().__getitem__(name)
            if name in VARIABLES and (with_copies or not isinstance(name, _Listed)):
                reads[name] = value
            return value

    os.environ.__class__ = Watched  # the object stays, since modules hold references to it
    try:
        yield reads
    finally:
        os.environ.__class__ = original


def hosting_problem(trainer: str | None, reads: Iterable[str]) -> str | None:
    """Return why several clients cannot share the import of a trainer. They do have the same group."""
    if not (names := [name for name in reads if name in VARIABLES[:2]]):
        return None
    return (
        f"trainer {trainer} reads {' and '.join(names)} on import, so all clients of a process would get the same "
        "value; read it in the constructor, or use context.index"
    )
