"""Compare the units that sites state for the columns of a job. Their sums would add pounds to kilograms.

The coordinator's command line does so before it submits a job, and the hub before it lets a site take part. Both know
only the sites' offers in the catalogue. Columns are matched by key.
"""

import re
import unicodedata
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Final, TypeAlias

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.catalogue import OfferedColumn, SiteOffer
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._registry.workloads import MissingWorkloadError
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import UNUSABLE
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import MAX_MESSAGE

OUTCOME: Final = ("label", "time", "event")
"""The entries of ``data.parameters`` that name the columns of the outcome."""
Columns: TypeAlias = Mapping[str, Mapping[str, OfferedColumn]]
"""Offered columns, by the column's key and then by the site that offers it."""


def offered_columns(offers: Mapping[str, SiteOffer | None], data: str) -> Columns:
    """Match the columns that some sites offer in a data set."""
    columns: dict[str, dict[str, OfferedColumn]] = {}
    for site, offer in offers.items():
        if offer is None or data not in offer.data:
            continue
        for column in offer.data[data].columns or ():
            columns.setdefault(name_key(column.name), {})[site] = column
    return columns


def listed_keys(config: ClientConfig, *parameters: str) -> set[str]:
    """Return the keys of the columns that some parameters of a job's data name."""
    keys: set[str] = set()
    for parameter in parameters:
        value = config.data.parameters.get(parameter)
        if isinstance(value, list):
            keys.update(map(name_key, value))
        elif value is not None:
            keys.add(name_key(value))
    return keys


def used_columns(config: ClientConfig, columns: Columns) -> set[str]:
    """Return the keys of the columns that a job reads, also of those that nobody offers."""
    if config.privacy and config.privacy.columns:
        inputs = {name_key(column.name) for column in config.privacy.columns}
    else:
        # Dates, identifiers and free text are unusable.
        unusable = {key for key, by_site in columns.items() for column in by_site.values() if column.kind in UNUSABLE}
        inputs = columns.keys() - unusable - listed_keys(config, "ignore")
    with suppress(ValueError, MissingWorkloadError):  # the sites refuse a job that does not fit these columns
        if chosen_by_workload := policy_of(config).column_use(config, inputs):  # as by a study's formula
            return set(chosen_by_workload.keys)
    return inputs | listed_keys(config, *OUTCOME)


def unit_key(unit: str) -> str:
    """Return a unit without differences of spelling. Letter case counts in symbols: G/l is not g/l."""
    text = unicodedata.normalize("NFKC", unit)
    text = text.replace("\N{GREEK SMALL LETTER MU}", "u").replace("L", "l")  # micro and litre have two spellings
    text = "".join(text.split())
    # Four letters or more are a word, such as "Years", and not a symbol.
    return re.sub(r"[^\W\d]{4,}", lambda word: word[0].casefold(), text)


def other_units(config: ClientConfig, columns: Columns, settled: Collection[str] = ()) -> Iterator[tuple[str, str]]:
    """Yield each site with another unit than most sites, and its problem.

    ``settled`` are the sites that have begun the job. If some of them state a unit, their majority decides alone.
    """
    remedy = "ask the site to convert it with factor and unit in its policy's offer"
    for key in sorted(used_columns(config, columns) & columns.keys()):
        by_site = columns[key]
        units = {site: unit_key(column.unit) for site, column in by_site.items() if column.unit}
        if len(set(units.values())) < 2:
            continue
        settled_units = [unit for site, unit in units.items() if site in settled]
        usual_unit, _ = Counter(settled_units or units.values()).most_common(1)[0]
        usual_sites = [site for site, unit in units.items() if unit == usual_unit]
        elsewhere = f"{by_site[usual_sites[0]].unit!r} at {shortened(usual_sites, 5)}"
        for site, unit in units.items():
            if unit != usual_unit:
                column = by_site[site]
                yield site, f"column {column.name!r} has the unit {column.unit!r}, but {elsewhere}; {remedy}"


def unit_conflicts(
    analysis: JobScope, offers: Mapping[str, SiteOffer | None], settled: Collection[str] = ()
) -> dict[str, str]:
    """Return the sites that must stay out of a job, each with the reason; ``settled`` are those that have begun."""
    columns = offered_columns({site: offers.get(site) for site in analysis.sites}, analysis.config.data.name)
    return {site: problem[:MAX_MESSAGE] for site, problem in other_units(analysis.config, columns, settled)}
