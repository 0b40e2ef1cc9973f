"""Compare the units that sites state for the columns of a job. Their sums would add pounds to kilograms."""

import re
import unicodedata
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Final, TypeAlias

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.catalogue import OfferedColumn, SiteOffer
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._formula.tree import FormulaError
from fedjob_protocol._registry.algorithm_traits import study_of
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import UNUSABLE
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import MAX_MESSAGE

OUTCOME: Final = ("label", "time", "event")
Columns: TypeAlias = Mapping[str, Mapping[str, OfferedColumn]]
"""By the column's key, and then by the sites that offer it."""


def offered_columns(offers: Mapping[str, SiteOffer | None], data: str) -> Columns:
    """Match the columns that some sites offer in a data set."""
    found: dict[str, dict[str, OfferedColumn]] = {}
    for site, offer in offers.items():
        for column in (offer.data[data].columns or ()) if offer and data in offer.data else ():
            found.setdefault(name_key(column.name), {})[site] = column
    return found


def listed_keys(config: ClientConfig, *parameters: str) -> set[str]:
    """Return the keys of the columns that some parameters of a job's data name."""
    values = [value for name in parameters if (value := config.data.parameters.get(name)) is not None]
    return {name_key(cell) for value in values for cell in (value if isinstance(value, list) else [value])}


def used_columns(config: ClientConfig, columns: Columns) -> set[str]:
    """Return the keys of the columns that a job reads, also of those that nobody offers."""
    if config.privacy and config.privacy.columns:
        inputs = {name_key(column.name) for column in config.privacy.columns}
    else:
        usable = {key for key, parts in columns.items() if all(part.kind not in UNUSABLE for part in parts.values())}
        inputs = usable - listed_keys(config, "ignore")
    with suppress(ValueError, FormulaError):  # the sites refuse such a study
        if study := study_of(config.site_algorithm.name, config.site_algorithm.parameters):
            selection = study.selection(inputs)
            return {*selection.read, *selection.grouping}
    return inputs | listed_keys(config, *OUTCOME)


def unit_key(unit: str) -> str:
    """Return a unit without differences of spelling. Letter case counts in symbols: G/l is not g/l."""
    text = unicodedata.normalize("NFKC", unit).replace("\N{GREEK SMALL LETTER MU}", "u").replace("L", "l")
    return re.sub(r"[^\W\d]{4,}", lambda word: word[0].casefold(), "".join(text.split()))


def other_units(config: ClientConfig, columns: Columns, settled: Collection[str] = ()) -> Iterator[tuple[str, str]]:
    """Yield each site with another unit than most sites, and its problem; the ``settled`` sites count first."""
    for key in sorted(used_columns(config, columns) & columns.keys()):
        units = {site: unit_key(part.unit) for site, part in columns[key].items() if part.unit}
        if len({*units.values()}) < 2:
            continue
        usual = Counter([units[site] for site in units if site in settled] or units.values()).most_common(1)[0][0]
        others = [site for site, unit in units.items() if unit == usual]
        against = f"{columns[key][others[0]].unit!r} at {shortened(others, 5)}"
        for site, own in ((site, columns[key][site]) for site, unit in units.items() if unit != usual):
            remedy = "ask the site to convert it with factor and unit in its policy's offer"
            yield site, f"column {own.name!r} has the unit {own.unit!r}, but {against}; {remedy}"


def unit_conflicts(
    analysis: JobScope, offers: Mapping[str, SiteOffer | None], settled: Collection[str] = ()
) -> dict[str, str]:
    """Return the sites that must stay out of a job, each with the reason; ``settled`` are those that have begun."""
    columns = offered_columns({site: offers.get(site) for site in analysis.sites}, analysis.config.data.name)
    return {site: problem[:MAX_MESSAGE] for site, problem in other_units(analysis.config, columns, settled)}
