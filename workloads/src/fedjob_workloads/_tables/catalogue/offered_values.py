"""Combine what the sites of a federation say about one column, for drafts and checks.

In the catalogue, each site lists only the values that are common in its own file, in its own spelling. Values are
matched by their key: ``Male`` and ``male`` have the same.
"""

from collections.abc import Mapping
from typing import TypeAlias

from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.offered_values import has_words, spellings
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.summary import UNUSABLE

ColumnBySite: TypeAlias = Mapping[str, OfferedColumn]
"""The description of one column by each site that offers it."""


def all_values(column: ColumnBySite) -> list[str]:
    """Return the values of all sites in the order of their keys, as the first site spells each."""
    names: dict[str, str] = {}
    for offered in reversed(list(column.values())):  # the first site comes last, and so overwrites the others
        names.update(spellings(offered.categories))
    # The list will be read again, and has to give the same keys. But "y" has the key of yes only beside an "n", which
    # another site's "no" may have replaced. In such a case the key itself is listed.
    valid_spellings = spellings(names.values())
    return [valid_spellings.get(key, key) for key in in_order(names)]


def name_of(column: ColumnBySite) -> str:
    """Return a column's name as its first site spells it."""
    return next(iter(column.values())).name


def is_textual(column: ColumnBySite) -> bool:
    """Return whether any site has words in a column, which makes it categorical."""
    return any(has_words(offered) for offered in column.values())


def is_usable(column: ColumnBySite) -> bool:
    """Return whether a model can take a column as it is at all sites, unlike dates or identifiers."""
    return all(offered.kind not in UNUSABLE for offered in column.values())
