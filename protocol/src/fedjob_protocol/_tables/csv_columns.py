"""Match the columns of the data set ``csv`` by name, since the files of clients may have them in different orders.

The names are in the job's status: a checkpoint has none. A name may be replaced by its hash, so all comparisons are
between hashes.
"""

import re
from collections import Counter
from collections.abc import Sequence
from functools import lru_cache
from hashlib import sha256
from typing import Annotated, Final, TypeAlias

from pydantic import AfterValidator, Field

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol.wire import Answer, Name, ShortText

CSV: Final = "csv"
"""Name of the data set."""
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
"""The normalised names of columns in order, or their hashes."""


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
    hashes = [hashed(name) for name in names]
    occurrences = Counter(hashes)
    unique_places = {name: place for place, name in enumerate(hashes) if occurrences[name] == 1}
    wanted_hashes = [hashed(name) for name in wanted]
    has_duplicates = len(set(wanted_hashes)) < len(wanted_hashes)
    if not wanted_hashes or has_duplicates or any(name not in unique_places for name in wanted_hashes):
        return None
    return [unique_places[name] for name in wanted_hashes]


def only_in(names: Sequence[str], others: Sequence[str]) -> str:
    """List the names that the others lack. A hash means nothing to a user, so it appears as ``feature 3``."""
    known = set(map(hashed, others))
    lacking = []
    for place, name in enumerate(names, start=1):
        if hashed(name) not in known:
            lacking.append(f"feature {place}" if _HASH.fullmatch(name) else repr(name[:40]))
    return shortened(lacking, 5)


def are_matched(first: Sequence[str], second: Sequence[str]) -> bool:
    """Return whether two files have the same names, in any order."""
    if list(map(hashed, first)) == list(map(hashed, second)):  # in the same order, names may even repeat
        return True
    return len(first) == len(second) and places_of(first, second) is not None
