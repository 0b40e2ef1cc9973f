"""Compare the columns that a job uses with those that the sites of its federation offer.

This runs before any site is asked to approve the job. Where sites differ, the most common description counts as the
usual one. Columns and values are matched by their key.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple

from fedjob._federation.findings import Findings
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.offered_values import has_words, spellings
from fedjob_protocol._federation.units import Columns, listed_keys, offered_columns, other_units, used_columns
from fedjob_protocol._tables.keys import is_number, key_among, name_key, near_names
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.catalogue.offered_values import ColumnBySite, name_of

_RECODE: Final = "ask the site to recode it in its policy's offer"


class _ValueMismatch(NamedTuple):
    """A site that has as many values in a column as most sites, but other ones."""

    site: str
    description: str
    is_other_coding: bool
    """True if the values must mean the same, as with f and m against female and male."""


def missing_columns(
    config: ClientConfig, offers: Mapping[str, SiteOffer], remedy_for: Callable[[str], str | None]
) -> Findings:
    """Yield the sites that lack a column of the job. ``remedy_for`` may know how a site offers the one with a key."""
    columns = offered_columns(offers, config.data.name)
    needed = used_columns(config, columns) | listed_keys(config, "categorical")
    table = f"project {config.project}" if config.project else config.data.name
    for site in offers:
        names = {key: column[site].name for key, column in columns.items() if site in column}
        if not names:  # the site does not list its columns
            continue
        for key in sorted(needed - names.keys()):
            hint = _missing_column_hint(key, names, remedy_for(key))
            yield site, f"{table} has no column {key!r}; {hint}"


def column_errors(config: ClientConfig, columns: Columns, compared: set[str]) -> Findings:
    """Yield the differences that would make a job's result wrong. The ``compared`` columns have to agree in values."""
    categorical = listed_keys(config, "categorical")
    yield from other_units(config, columns)
    for key in sorted(compared & columns.keys()):
        yield from _value_errors(config, key, columns[key], is_categorical=key in categorical)


def column_warnings(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Findings:
    """Yield the differences that may be harmless."""
    columns = offered_columns(offers, config.data.name)
    for key in sorted(used_columns(config, columns) & columns.keys()):
        yield from _missing_units(columns[key])
        for mismatch in _value_mismatches(columns[key]):
            yield mismatch.site, f"{mismatch.description}; if they mean the same, {_RECODE}"


def declared_categories(config: ClientConfig) -> dict[str, tuple[str, ...] | None]:
    """Return the categories of each column in ``privacy.columns``, by the column's key."""
    if config.privacy is None:
        return {}
    return {name_key(column.name): column.categories for column in config.privacy.columns or ()}


def _missing_column_hint(key: str, names: Mapping[str, str], remedy: str | None) -> str:
    similar = near_names(key, names) or [other for other in names if other.startswith(key)]
    if not similar:
        return remedy or f"it has {shortened(list(names.values()), 12)}"
    question = f"did you mean {names[similar[0]]!r}?"
    return f"{remedy}; or {question}" if remedy else question


def _missing_units(column: ColumnBySite) -> Findings:
    units = [offered.unit for offered in column.values() if offered.unit]
    for site, offered in column.items():
        if units and not offered.unit:
            yield site, f"column {name_of(column)!r} states no unit; ask whether it is {units[0]!r}, as at other sites"


def _value_errors(
    config: ClientConfig, key: str, column: ColumnBySite, *, is_categorical: bool
) -> list[tuple[str, str]]:
    """Return the findings of the first check that fails, since those of the later ones would follow from them."""
    if not is_categorical and (errors := list(_other_kinds(column)) or list(_other_codings(column))):
        return errors
    return list(_undeclared_values(config, key, column))


def _other_kinds(column: ColumnBySite) -> Findings:
    kinds = _kinds_by_site(column)
    if not kinds:
        return
    usual, _ = Counter(kinds.values()).most_common(1)[0]
    usual_sites = shortened([site for site, kind in kinds.items() if kind is usual], 5)
    for site, kind in kinds.items():
        if kind is not usual:
            yield site, f"column {name_of(column)!r} has the kind {kind}, but {usual} at {usual_sites}; {_RECODE}"


def _kinds_by_site(column: ColumnBySite) -> dict[str, Kind]:
    """Return the kind of a column at each site that tells it."""
    categories = {key for offered in column.values() if has_words(offered) for key in spellings(offered.categories)}
    kinds = {}
    for site, offered in column.items():
        if has_words(offered):
            kinds[site] = Kind.CATEGORY
        elif offered.kind is None or offered.kind is Kind.EMPTY:
            continue
        elif categories & spellings(offered.categories).keys():
            # A site with only yes and no reads them as numbers, but another site that also has "unknown" as words.
            kinds[site] = Kind.CATEGORY
        else:
            kinds[site] = offered.kind
    return kinds


def _value_mismatches(column: ColumnBySite) -> Iterator[_ValueMismatch]:
    """Yield the sites with other values than usual. A different number of values is normal, and is not reported."""
    listed = {site: frozenset(spellings(offered.categories)) for site, offered in column.items()}
    keys_by_site = {site: keys for site, keys in listed.items() if len(keys) > 1}
    if not keys_by_site:
        return
    usual, _ = Counter(keys_by_site.values()).most_common(1)[0]
    usual_sites = [site for site, keys in keys_by_site.items() if keys == usual]
    usual_values = shortened(column[usual_sites[0]].categories or (), 8)
    for site, keys in keys_by_site.items():
        if keys == usual or len(keys) != len(usual):
            continue
        values = shortened(column[site].categories or (), 8)
        description = f"column {name_of(column)!r} has {values}, but {usual_values} at {shortened(usual_sites, 5)}"
        has_other_words = has_words(column[site]) and keys.isdisjoint(usual)
        is_outvoted = len(usual_sites) > 1
        is_abbreviated = all(_matches_by_prefix(key, usual) for key in keys)
        # Between just two sites, other words may be real, such as the names of their wards.
        yield _ValueMismatch(site, description, is_other_coding=has_other_words and (is_outvoted or is_abbreviated))


def _matches_by_prefix(key: str, others: frozenset[str]) -> bool:
    return any(key.startswith(other) or other.startswith(key) for other in others)


def _other_codings(column: ColumnBySite) -> Findings:
    remedy = f"{_RECODE}, or list the column in categorical if all these values differ"
    for mismatch in _value_mismatches(column):
        if mismatch.is_other_coding:
            yield mismatch.site, f"{mismatch.description}; {remedy}"


def _undeclared_values(config: ClientConfig, key: str, column: ColumnBySite) -> Findings:
    """Yield the sites with values that ``privacy.columns`` or ``classes`` lacks."""
    classes = config.data.parameters.get("classes")
    categories = declared_categories(config)
    is_label = key in listed_keys(config, "label")
    is_made_binary = bool(config.data.parameters.get("positive"))  # then any other value counts as negative
    if is_label and isinstance(classes, list) and not is_made_binary:
        field = "data.parameters.classes"
        declared = spellings(map(str, classes))
    elif key in categories:
        field = "privacy.columns"
        declared = spellings(categories[key])
    else:
        return
    for site, offered in column.items():
        names = spellings(offered.categories)  # the site's spelling of each value, by its key
        if not declared:  # the column is declared as numeric, so only words are wrong
            names = {value: name for value, name in names.items() if not is_number(value)}
        unknown = [value for value in names if key_among(value, declared) not in declared]
        if not unknown:
            continue
        if similar := near_names(unknown[0], declared.keys() - names.keys()):
            remedy = f"is {declared[similar[0]]!r} there misspelt?"
        else:
            remedy = f"add to its categories there, or {_RECODE}"
        values = shortened([repr(names[value]) for value in unknown], 8)
        yield site, f"column {offered.name!r} has {values}, which {field} lacks; {remedy}"
