"""Keep a data set of a policy consistent with its ``offer``, the list of the only columns that jobs see.

`settled` runs when the policy is read. `narrowed` runs for each approved job, which gets only the columns that were on
offer at its approval. A column that is not offered is also removed from the entry's other parameters (``model_extra``),
because a job may see those in an answer or an error message.
"""

from collections.abc import Collection, Iterable
from typing import Any

from fedjob_client._policy.column_offer import ColumnOffer
from fedjob_client._policy.offers import OUTCOME, declared_format, set_parameters
from fedjob_client._policy.policy import SiteData, SitePolicy
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._tables.column_rule import ColumnRule
from fedjob_protocol._tables.column_terms import ColumnTerms
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import TABLE, Kind


def column_terms(site: SitePolicy, name: str) -> dict[str, ColumnTerms]:
    """Return what the policy states about the columns of a data set, by their keys."""
    entry = site.data[name]
    min_cell = site.disclosure.min_cell
    listed = listed_kinds(entry) if entry.offer else {}
    return {
        name_key(column): offer.terms(listed.get(name_key(column)), min_cell) for column, offer in entry.offer.items()
    }


def rule_digests(site: SitePolicy, name: str, columns: Iterable[str]) -> dict[str, str]:
    """Return by key a digest of the rules that give a column its values. Its name and ``checked`` play no part."""
    parameters = set_parameters(site.data[name].model_extra)
    rules = {name_key(column): ColumnRule.model_validate(rule) for column, rule in parameters.get("recode", {}).items()}
    identifiers = {key for key, terms in column_terms(site, name).items() if terms.kind is Kind.IDENTIFIER}
    digests = {}
    for key in map(name_key, columns):
        rule = rules.get(key, ColumnRule()).model_dump(
            mode="json", exclude={"source", "checked"}, exclude_defaults=True
        )
        digests[key] = digest_of("rule", rule, parameters.get("missingValues"), key in identifiers)
    return digests


def listed_kinds(entry: SiteData) -> dict[str, Kind]:
    """Return the kinds that an entry's ``numeric`` and ``categorical`` give, by key."""
    parameters = entry.model_extra or {}
    numeric = {name_key(name): Kind.NUMBER for name in parameters.get("numeric", ())}
    categorical = {name_key(name): Kind.CATEGORY for name in parameters.get("categorical", ())}
    return numeric | categorical


def narrowed(site: SitePolicy, data_name: str, columns: Iterable[str] | None) -> SitePolicy:
    """Return a policy that offers at most these columns of a data set; with ``None``, the same policy."""
    if columns is None or data_name not in site.data:
        return site
    data = dict(site.data)
    approved = dict.fromkeys(columns, ColumnOffer())
    entry = data.pop(data_name)
    # Only a table can be narrowed, and an empty offer would stand for all columns. In any other case, and if
    # no column is left, the data set is removed.
    if declared_format(site, data_name) == TABLE:
        if not entry.offer:
            entry = entry.model_copy(update={"offer": approved})
        entry = _limited(entry, set(map(name_key, approved)))
        if entry.offer:
            data[data_name] = entry
    return site.model_copy(update={"data": data})


def settled(entry: SiteData) -> SiteData:
    """Return an entry whose other parameters agree with its offer; raise `ValueError` if they cannot."""
    if not (offer := entry.offer):
        return entry
    parameters = entry.model_extra or {}
    ignored = set(map(name_key, parameters.get("ignore", ())))
    keys = set(map(name_key, offer)) - ignored
    if not keys:
        raise ValueError("ignore lists all columns of offer; remove the data set, or offer a column")
    for role in OUTCOME:
        if parameters.get(role) is not None and name_key(parameters[role]) not in keys:
            raise ValueError(f"{role} is {parameters[role]!r}, which is not offered; name one of the columns in offer")
    listed = listed_kinds(entry)
    for name, column in offer.items():
        kind = listed.get(name_key(name))
        if column.kind and kind and kind != column.kind:
            raise ValueError(f"offer.{name}.kind is {column.kind}, but categorical or numeric says {kind}; change one")
    return _limited(with_rules(entry), keys)


def with_rules(entry: SiteData) -> SiteData:
    """Copy each offered column's rule, such as a factor, to the entry's ``recode``, where the file's reader finds it.

    Raises:
        ValueError: Both set the same field of a column.
    """
    rules: dict[Any, Any] = dict((entry.model_extra or {}).get("recode", {}))
    names_by_key = {name_key(name): name for name in rules}
    for name, column in entry.offer.items():
        if rule := column.rule():
            name_in_recode = names_by_key.get(name_key(name))
            recode_rule = ColumnRule.model_validate(rules.pop(name_in_recode, {}))
            recode_fields = recode_rule.model_dump(mode="json", by_alias=True, exclude_unset=True)
            if both := sorted(rule.keys() & recode_fields.keys()):
                raise ValueError(f"offer and recode both set {both[0]} of {name!r}; remove one")
            rules[name] = recode_fields | rule
    return entry.model_copy(update={"recode": rules}) if rules else entry


def _limited(entry: SiteData, keys: Collection[str]) -> SiteData:
    """Keep only the columns with these keys: in the offer, and in the parameters that a job may get to see."""
    update: dict[str, Any] = {}
    for field, columns in {**(entry.model_extra or {}), "offer": entry.offer}.items():
        if field in ("categorical", "numeric"):
            update[field] = [name for name in columns if name_key(name) in keys]
        elif field in ("offer", "reference"):
            update[field] = {name: value for name, value in columns.items() if name_key(name) in keys}
    return entry.model_copy(update=update)
