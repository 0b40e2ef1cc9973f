"""Interpret the values that a site lists for a column in the catalogue, as the site's own reader would.

The coordinator uses this to draft a job and to forecast refusals.
"""

from collections.abc import Iterable, Mapping

from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._tables.keys import in_order, is_number, short_answers, value_key
from fedjob_protocol._tables.summary import Kind


def spellings(values: Iterable[str] | None) -> dict[str, str]:
    """Return some values by the keys under which a site compares them."""
    spelling_by_key = {value_key(value): value for value in values or ()}
    full_answers = short_answers(spelling_by_key)  # such as yes and no, for a column of y and n
    return {full_answers.get(key, key): spelling for key, spelling in spelling_by_key.items()}


def has_words(column: OfferedColumn) -> bool:
    """Return whether a column is declared as categories, or lists a value that is no number."""
    return column.kind is Kind.CATEGORY or not all(map(is_number, spellings(column.categories)))


def all_values(column: Mapping[str, OfferedColumn]) -> list[str]:
    """Return the values of all sites in the order of their keys, as the first site spells each."""
    names: dict[str, str] = {}
    for offered in reversed(list(column.values())):  # the first site comes last, and so overwrites the others
        names.update(spellings(offered.categories))
    # The list will be read again, and has to give the same keys. But "y" has the key of yes only beside an "n", which
    # another site's "no" may have replaced. In such a case the key itself is listed.
    valid_spellings = spellings(names.values())
    return [valid_spellings.get(key, key) for key in in_order(names)]
