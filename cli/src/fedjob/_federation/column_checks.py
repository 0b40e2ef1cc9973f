"""Compare the columns of a job with those that its sites offer. Each check yields sites with their problems. Pure."""

import json
import shlex
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final, TypeAlias

from fedjob._federation.offered_values import Parts, has_words, name_of, spellings, stated_factors, united
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.units import listed_keys, offered_columns, other_units, used_columns
from fedjob_protocol._registry.algorithm_traits import study_of
from fedjob_protocol._tables.keys import is_number, key_among, name_key, near_names
from fedjob_protocol._tables.summary import UNUSABLE, Kind
from fedjob_protocol.config import ClientConfig

Findings: TypeAlias = Iterator[tuple[str, str]]
_RECODE: Final = "ask the site to recode it in its policy's offer"


def column_errors(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Findings:
    """Yield what would make the job fail, or its result wrong."""
    columns = offered_columns(offers, config.data.name)
    used, stated = used_columns(config, columns), listed_keys(config, "categorical")
    study = study_of(config.site_algorithm.name, config.site_algorithm.parameters)
    valued = study.selection(used).read if study else used
    cluster = study.selection(used).formula.cluster if study else None
    for site in offers:
        own = {key: parts[site].name for key, parts in columns.items() if site in parts}
        for key in sorted((used | stated) - own.keys()) if own else ():
            near = near_names(key, own) or [at for at in own if at.startswith(key)]
            hint = f"did you mean {own[near[0]]!r}?" if near else f"it has {shortened([*own.values()], 12)}"
            if cluster and cluster.kind == "Column" and key in cluster.columns:
                setting = shlex.quote(f"data.{config.data.name}.offer.{cluster.name}.kind=Identifier")
                remedy = f"to offer it for cluster(), the site runs `fedjob-client set {setting}`"
                hint = f"{remedy}; or {hint}" if near else remedy
            yield site, f"{config.data.name} has no column {key!r}; {hint}"
    yield from other_units(config, columns)
    for key in sorted(valued & columns.keys()):
        mismatches = [] if key in stated else [*_other_kinds(columns[key])] or [*_other_words(columns[key])]
        yield from mismatches or _undeclared(config, key, columns[key])


def lacking_declarations(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Iterator[str]:
    """Yield the entries that ``privacy.columns`` needs for a formula, as they would be written there."""
    study, columns = (
        study_of(config.site_algorithm.name, config.site_algorithm.parameters),
        offered_columns(offers, config.data.name),
    )
    if study is None or config.privacy is None:
        return
    declared = {name_key(each.name): each.categories for each in config.privacy.columns or ()}
    selection = study.selection(declared)
    for key in sorted(selection.surveyed & columns.keys()):
        parts = columns[key]
        has_levels = key in stated_factors(config, selection) or any(map(has_words, parts.values()))
        is_lacking = key not in declared or (has_levels and not declared[key])
        if is_lacking and not any(part.kind in UNUSABLE for part in parts.values()):
            levels = {"categories": united(parts) or ["…"]} if has_levels else {}
            yield json.dumps({"name": name_of(parts), **levels}, ensure_ascii=False)


def column_warnings(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Findings:
    """Yield the differences that may be harmless."""
    columns = offered_columns(offers, config.data.name)
    for parts in (columns[key] for key in sorted(used_columns(config, columns) & columns.keys())):
        if unit := next((part.unit for part in parts.values() if part.unit), None):
            problem = f"column {name_of(parts)!r} states no unit; ask whether it is {unit!r}, as at other sites"
            yield from ((site, problem) for site, part in parts.items() if not part.unit)
        for site, found, _ in _other_values(parts):
            yield site, f"{found}; if they mean the same, {_RECODE}"


def _other_kinds(parts: Parts) -> Findings:
    known = {key for part in parts.values() if has_words(part) for key in spellings(part.categories)}
    # Yes and no are numbers at a site that has no third answer.
    kinds = {
        site: Kind.CATEGORY if has_words(part) or known & spellings(part.categories).keys() else part.kind
        for site, part in parts.items()
        if has_words(part) or part.kind not in (None, Kind.EMPTY)
    }
    for usual, _ in Counter(kinds.values()).most_common(1):
        against = f"{usual} at {shortened([site for site, kind in kinds.items() if kind is usual], 5)}"
        for site in (site for site, kind in kinds.items() if kind is not usual):
            yield site, f"column {name_of(parts)!r} has the kind {kinds[site]}, but {against}; {_RECODE}"


def _other_values(parts: Parts) -> Iterator[tuple[str, str, bool]]:
    """Yield the sites with as many values as most sites, but other ones, and whether they must mean the same."""
    lists = {site: frozenset(keys) for site, part in parts.items() if len(keys := spellings(part.categories)) > 1}
    for usual, agreeing in Counter(lists.values()).most_common(1):
        others = [site for site, keys in lists.items() if keys == usual]
        against = f"{shortened(parts[others[0]].categories or (), 8)} at {shortened(others, 5)}"
        for site, own in lists.items():
            if own != usual and len(own) == len(usual):
                found = f"column {name_of(parts)!r} has {shortened(parts[site].categories or (), 8)}, but {against}"
                is_abridged = all(any(key.startswith(at) or at.startswith(key) for at in usual) for key in own)
                yield site, found, has_words(parts[site]) and own.isdisjoint(usual) and (agreeing > 1 or is_abridged)


def _other_words(parts: Parts) -> Findings:
    remedy = f"{_RECODE}, or list the column in categorical if all these values differ"
    return ((site, f"{found}; {remedy}") for site, found, is_clear in _other_values(parts) if is_clear)


def _undeclared(config: ClientConfig, key: str, parts: Parts) -> Findings:
    """Yield the values that ``privacy.columns`` or ``classes`` lacks."""
    given, field = config.data.parameters, "privacy.columns"
    declared = {name_key(each.name): each.categories for each in (config.privacy and config.privacy.columns) or ()}
    if key in listed_keys(config, "label") and isinstance(given.get("classes"), list) and not given.get("positive"):
        declared, field = {key: tuple(map(str, given["classes"]))}, "data.parameters.classes"
    if key not in declared:
        return
    known = spellings(declared[key])
    for site, part in parts.items():
        own = {at: name for at, name in spellings(part.categories).items() if known or not is_number(at)}
        if unknown := [at for at in own if key_among(at, known) not in known]:
            near = near_names(unknown[0], known.keys() - own.keys())
            remedy = f"is {known[near[0]]!r} there misspelt?" if near else f"add to its categories there, or {_RECODE}"
            values = shortened([repr(own[at]) for at in unknown], 8)
            yield site, f"column {part.name!r} has {values}, which {field} lacks; {remedy}"
