"""The values of one column across the sites. Each lists only those that are common in its own file. Pure."""

from collections.abc import Iterable, Mapping
from typing import TypeAlias

from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.units import listed_keys
from fedjob_protocol._schemas.study_parameters import Selection
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.keys import is_number, name_key, short_answers, value_key
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol.config import ClientConfig

Parts: TypeAlias = Mapping[str, OfferedColumn]
"""By the sites that offer the column."""


def spellings(values: Iterable[str] | None) -> dict[str, str]:
    """Return some values by the keys under which a site compares them."""
    names = {value_key(value): value for value in values or ()}
    answers = short_answers(names)
    return {answers.get(key, key): name for key, name in names.items()}


def united(parts: Parts) -> list[str]:
    """Return the values of all sites in the order of their keys, as the first site spells each."""
    names = {key: name for part in reversed([*parts.values()]) for key, name in spellings(part.categories).items()}
    spelled = spellings(names.values())  # a y without an n would not lead back to its key
    return [spelled.get(key, key) for key in in_order(names)]


def name_of(parts: Parts) -> str:
    """Return a column's name as its first site spells it."""
    return next(iter(parts.values())).name


def has_words(part: OfferedColumn) -> bool:
    """Return whether a site reads a column as categories by itself."""
    return part.kind is Kind.CATEGORY or not all(map(is_number, spellings(part.categories)))


def stated_factors(config: ClientConfig, selection: Selection | None) -> set[str]:
    """Return the keys of the columns whose levels a job needs, even if they are numbers."""
    reference, listed = config.data.parameters.get("reference"), listed_keys(config, "categorical")
    if selection is None:
        return listed
    return {*listed, *selection.categorical, *map(name_key, reference if isinstance(reference, dict) else ())}
