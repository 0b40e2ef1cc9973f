"""Combine what the sites of a federation say about one column, for drafts and checks.

In the catalogue, each site lists only the values that are common in its own file, in its own spelling. Values are
matched by their *key*, which ignores such differences: ``Male`` and ``male`` have the same.
"""

from collections.abc import Iterable, Mapping
from typing import TypeAlias

from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.keys import is_number, short_answers, value_key
from fedjob_protocol._tables.summary import UNUSABLE, Kind

ColumnBySite: TypeAlias = Mapping[str, OfferedColumn]
"""The description of one column by each site that offers it."""


def spellings(values: Iterable[str] | None) -> dict[str, str]:
    """Return some values by the keys under which a site compares them."""
    names = {value_key(value): value for value in values or ()}
    answers = short_answers(names)
    return {answers.get(key, key): name for key, name in names.items()}


def has_words(offered: OfferedColumn) -> bool:
    """Return whether a site reads a column as categories by itself."""
    return offered.kind is Kind.CATEGORY or not all(map(is_number, spellings(offered.categories)))


def all_values(column: ColumnBySite) -> list[str]:
    """Return the values of all sites in the order of their keys, as the first site spells each."""
    names: dict[str, str] = {}
    for offered in reversed(list(column.values())):
        names.update(spellings(offered.categories))
    # A spelling must lead back to its key. "y" means yes only beside an "n", so otherwise the key itself is listed.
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
