"""Match the columns of the data set ``csv`` by name. The names are in the job's status: a checkpoint has none."""

import re
from collections.abc import Sequence
from functools import lru_cache
from hashlib import sha256
from typing import Annotated, Final, TypeAlias

from pydantic import AfterValidator, Field

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol.wire import Answer, Name, ShortText

MAX_NAMES: Final = 2000
MAX_NAME_BYTES: Final = 30_000
"""Total size of the names, limited by the status and an environment variable. Beyond it, hashes are sent."""
MAX_NOTES: Final = 10
_HASH: Final = re.compile(r"#[0-9a-f]{12}")


def _literal(name: str) -> str:
    """Hide a name with a dollar sign, which Kubernetes could expand in the environment of a model server."""
    return hashed(name) if "$" in name else name


def _short(names: tuple[str, ...]) -> tuple[str, ...]:
    if len("".join(names).encode()) > MAX_NAME_BYTES:
        raise ValueError(f"the names have more than {MAX_NAME_BYTES} bytes")
    return names


ColumnName: TypeAlias = Annotated[Name, AfterValidator(_literal)]
Names: TypeAlias = Annotated[tuple[ColumnName, ...], Field(max_length=MAX_NAMES), AfterValidator(_short)]
"""Keys of names in order, or their hashes."""


class CsvColumns(Answer):
    """The columns of a file."""

    count: int = Field(default=0, ge=0, le=1 << 30)
    """Number of features; 0 if the trainer has not read its data yet."""
    names: Names = ()
    """Names of the features or their hashes; empty without a header. For a very wide file, one hash of all names."""
    label: ColumnName | None = None
    """Name of the label's column, or its hash."""
    is_label_named: bool = False
    """False if the label was chosen by its position."""
    classes: int | None = Field(default=None, ge=0, le=1 << 30)
    """Number of classes of a built-in classifier."""
    notes: tuple[ShortText, ...] = Field(default=(), max_length=MAX_NOTES)
    """Guesses about the file."""


@lru_cache(maxsize=4 * MAX_NAMES)
def hashed(name: str) -> str:
    """Return the hash of a name; a hash stays as it is."""
    return name if _HASH.fullmatch(name) else f"#{sha256(name.encode()).hexdigest()[:12]}"


def places_of(wanted: Sequence[str], names: Sequence[str]) -> list[int] | None:
    """Return the position of each wanted name; ``None`` unless there are some, and each occurs once."""
    places: dict[str, int] = {}
    for place, name in enumerate(map(hashed, names)):
        places[name] = -1 if name in places else place
    positions = [places.get(hashed(name), -1) for name in wanted]
    return positions if positions and -1 not in positions and len(set(positions)) == len(positions) else None


def only_in(names: Sequence[str], others: Sequence[str]) -> str:
    """List the names that the others lack; a hash by its position."""
    known = set(map(hashed, others))
    lacking = ((place, name) for place, name in enumerate(names, 1) if hashed(name) not in known)
    return shortened([f"feature {place}" if name == hashed(name) else repr(name[:40]) for place, name in lacking], 5)


def are_matched(first: Sequence[str], second: Sequence[str]) -> bool:
    """Return whether two files have the same names, in any order."""
    is_same = list(map(hashed, first)) == list(map(hashed, second))
    return is_same or (len(first) == len(second) and places_of(first, second) is not None)
