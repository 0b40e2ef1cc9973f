"""The columns that a strict policy offers."""

from collections.abc import Collection, Iterable, Mapping
from typing import Any

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.options import ColumnRule
from fedjob_client._datasets.reading.terms import ColumnTerms
from fedjob_client._policy.column_offer import ColumnOffer
from fedjob_client._policy.offers import OUTCOME, declared_format
from fedjob_client._policy.policy import SiteData, SitePolicy, StrictData
from fedjob_protocol._tables.summary import TABLE, Kind


def offered_columns(entry: SiteData) -> Mapping[str, ColumnOffer]:
    """Return the columns by the names that jobs use; none if the policy does not list them."""
    return entry.offer if isinstance(entry, StrictData) else {}


def column_terms(site: SitePolicy, name: str) -> dict[str, ColumnTerms]:
    """Return what the policy states about the columns of a data set, by their keys."""
    entry, cell = site.data[name], (site.statistics or Disclosure()).min_cell
    listed = listed_kinds(entry) if offered_columns(entry) else {}
    return {
        name_key(column): offer.terms(listed.get(name_key(column)), cell)
        for column, offer in offered_columns(entry).items()
    }


def listed_kinds(entry: SiteData) -> dict[str, Kind]:
    """Return the kinds that ``numeric`` and ``categorical`` give."""
    own, lists = entry.model_extra or {}, {"numeric": Kind.NUMBER, "categorical": Kind.CATEGORY}
    return {name_key(column): kind for key, kind in lists.items() for column in own.get(key, ())}


def narrowed(site: SitePolicy, data_name: str, columns: Iterable[str] | None) -> SitePolicy:
    """Return a policy that offers at most these columns of a data set; with ``None``, the same policy."""
    if columns is None or data_name not in site.data:
        return site
    data, names = dict(site.data), dict.fromkeys(columns, ColumnOffer())
    entry = data.pop(data_name)
    # An empty offer would stand for all columns, and only a strict table has one. So the data set goes instead.
    if isinstance(entry, StrictData) and declared_format(site, data_name) == TABLE:
        entry = _limited(entry.model_copy(update={"offer": entry.offer or names}), {*map(name_key, names)})
        data |= {data_name: entry} if offered_columns(entry) else {}
    return site.model_copy(update={"data": data})


def settled(entry: SiteData) -> SiteData:
    """Return an entry whose other parameters agree with its offer; raise `ValueError` if they cannot."""
    if not (offer := offered_columns(entry)):
        return entry
    own = entry.model_extra or {}
    keys = {*map(name_key, offer)} - {*map(name_key, own.get("ignore", ()))}
    if not keys:
        raise ValueError("ignore lists all columns of offer; remove the data set, or offer a column")
    for role in OUTCOME:
        if own.get(role) is not None and name_key(own[role]) not in keys:
            raise ValueError(f"{role} is {own[role]!r}, which is not offered; name one of the columns in offer")
    listed = listed_kinds(entry)
    for name, column in offer.items():
        if column.kind and (kind := listed.get(name_key(name), column.kind)) != column.kind:
            raise ValueError(f"offer.{name}.kind is {column.kind}, but categorical or numeric says {kind}; change one")
    return _limited(with_rules(entry), keys)


def with_rules(entry: SiteData) -> SiteData:
    """Return an entry whose ``recode`` has the rules of its offer; raise `ValueError` if both set the same."""
    rules: dict[Any, Any] = dict((entry.model_extra or {}).get("recode", {}))
    spelt = {name_key(name): name for name in rules}
    for name, column in offered_columns(entry).items():
        if rule := column.rule():
            given = ColumnRule.model_validate(rules.pop(spelt.get(name_key(name)), {}))
            other = given.model_dump(mode="json", by_alias=True, exclude_unset=True)
            if both := sorted(rule.keys() & other.keys()):
                raise ValueError(f"offer and recode both set {both[0]} of {name!r}; remove one")
            rules[name] = other | rule
    return entry.model_copy(update={"recode": rules}) if rules else entry


def _limited(entry: SiteData, keys: Collection[str]) -> SiteData:
    """Remove the other columns, also from the parameters that the survey and its errors quote."""
    update: dict[str, Any] = {}
    for field, given in {**(entry.model_extra or {}), "offer": offered_columns(entry)}.items():
        if field in ("categorical", "numeric"):
            update[field] = [name for name in given if name_key(name) in keys]
        elif field in ("offer", "reference"):
            update[field] = {name: value for name, value in given.items() if name_key(name) in keys}
    return entry.model_copy(update=update)
