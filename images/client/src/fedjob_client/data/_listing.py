"""All that a client keeps of a folder or file of examples."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

import numpy as np
import xxhash

from fedjob_client.data.dataset import Array
from fedjob_client.data.reading.table import Column, Table


@dataclass(frozen=True, slots=True, kw_only=True)
class Listing:
    """Arrays have an entry for each row of `table`."""

    table: Table
    label: Column | None
    read: Callable[[int], Any]
    """Returns the example of a row. It can be pickled, for the workers of a data loader."""
    keys: Array
    """`key_of` a picture's path or a text, which is the same wherever the row is."""
    groups: Array | None
    """`key_of` the patient."""
    has_patients: bool = False
    """False if `groups` only joins the rows of one picture."""
    is_usable: Array
    """False for a picture that was found unreadable, or an empty text."""
    is_held_out: Array | None = None
    """Set if folders say so."""
    files: tuple[str, ...] = ()
    """The pictures that a table names."""


def key_of(text: str) -> int:
    """Return a hash of 64 bits that is the same on every machine."""
    return xxhash.xxh3_64_intdigest(text.encode(errors="surrogatepass"))


def keys_of(texts: Iterable[str]) -> Array:
    """Return `key_of` each text, as uint64."""
    return np.fromiter(map(key_of, texts), np.uint64)
