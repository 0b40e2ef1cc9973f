"""Combine what the sites of a federation say about one column, for drafts and checks.

In the catalogue, each site lists only the values that are common in its own file, in its own spelling. Values are
matched by their key: ``Male`` and ``male`` have the same.
"""

from collections.abc import Mapping
from typing import TypeAlias

from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.offered_values import has_words
from fedjob_protocol._tables.summary import UNUSABLE

ColumnBySite: TypeAlias = Mapping[str, OfferedColumn]
"""The description of one column by each site that offers it."""


def name_of(column: ColumnBySite) -> str:
    """Return a column's name as its first site spells it."""
    return next(iter(column.values())).name


def is_textual(column: ColumnBySite) -> bool:
    """Return whether any site has words in a column, which makes it categorical."""
    return any(has_words(offered) for offered in column.values())


def is_usable(column: ColumnBySite) -> bool:
    """Return whether a model can take a column as it is at all sites, unlike dates or identifiers."""
    return all(offered.kind not in UNUSABLE for offered in column.values())
