"""`Listing`: the index that a client keeps of its images or texts, in place of their content.

The readers of both data sets return one. Its table has at most one column, the label, so that the code for tables can
count the classes and apply a site's limits. Its hashes decide which examples are held out.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from fedjob_client.data.dataset import Array
from fedjob_workloads._tables.reading.split_column import RESERVED_NOTE, GivenSplit
from fedjob_workloads._tables.reading.table import Column, Table


@dataclass(frozen=True, slots=True, kw_only=True)
class Listing:
    """The examples of a folder or a file. Each array has an entry for each row of `table`."""

    table: Table
    label: Column | None
    read: Callable[[int], Any]
    """Returns the example of a row. It can be pickled, for the workers of a data loader."""
    keys: Array
    """A hash of each image's path or of each text, which is the same wherever the row is."""
    groups: Array | None
    """A hash of each example's patient. Examples with the same hash stay together."""
    has_patients: bool = False
    """False if `groups` only joins the rows of one picture."""
    is_usable: Array
    """False for a picture that was found unreadable, or an empty text."""
    is_held_out: Array | None = None
    """Set if folders or a column say so."""
    is_reserved: Array | None = None
    """Set if a column states the split: the rows of `is_held_out` that the job neither trains nor evaluates on."""
    class_doubts: tuple[str, ...] = ()
    """Doubts about the classes, which refuse the job unless ``data.parameters.classes`` lists them."""
    files: tuple[str, ...] = ()
    """The pictures that a table names."""

    def with_split(self, split: GivenSplit | None) -> "Listing":
        """Return the listing with the split that a column states, if there is one."""
        if split is None:
            return self
        table = self.table
        if split.is_reserved.any():
            table = replace(table, notes=(*table.notes, RESERVED_NOTE))
        return replace(self, table=table, is_held_out=split.is_held_out, is_reserved=split.is_reserved)
