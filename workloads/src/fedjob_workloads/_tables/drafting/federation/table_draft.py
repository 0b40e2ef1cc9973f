"""The steps that all drafts for a federation's tables share.

A draft chooses its sites (`with_sites`), leaves out the columns that some of them lack (`ignore_partial_columns`),
lists the others if it has secure aggregation (`declare_columns`), and is checked (`finished_draft`). The steps change
the manifest's ``spec`` in place, and return notes for its author.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from fedjob._errors import DataError, UsageError
from fedjob._federation.checks import CatalogueComparison
from fedjob._federation.site_group import SiteGroup, choose_data, choose_sites
from fedjob._manifest.reading import check_document
from fedjob._manifest.request import CatalogueSource, FederationDraft, Offers
from fedjob._observer import option
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.units import listed_keys, used_columns
from fedjob_protocol._tables.keys import in_order, near_names
from fedjob_protocol._tables.summary import IMAGES, TABLE, TEXTS
from fedjob_workloads._tables.catalogue.offered_values import name_of
from fedjob_workloads._tables.drafting.request import TablesRequest


def with_sites(request: TablesRequest, source: CatalogueSource) -> tuple[TablesRequest, SiteGroup]:
    """Return a request with its data set, sites and privacy filled in, and the group of these sites."""
    data = choose_data(source)
    _check_is_table(source.offers, data)
    group = choose_sites(source, data, request.privacy)
    return replace(request, data=data, external=group.external, privacy=group.privacy), group


def _check_is_table(offers: Offers, data: str) -> None:
    for site, offer in offers.items():
        if offer is None or data not in offer.data:
            continue
        data_format = offer.data[data].format
        if data_format in (None, TABLE):
            continue
        if data_format in (IMAGES, TEXTS):
            remedy = f"to fine-tune a model on them, give only {option('--data')} and {option('--base')}"
        else:
            remedy = "write the manifest by hand"
        raise UsageError(f"{site} offers {data} as {data_format}, not as a table; {remedy}")


def ignore_partial_columns(spec: dict[str, Any], comparison: CatalogueComparison, named: Collection[str]) -> list[str]:
    """Leave out the columns that only some sites offer, except those whose keys the user has ``named``."""
    columns = comparison.columns
    sites = {site for column in columns.values() for site in column}
    unnamed = used_columns(comparison.config, columns).difference(named)
    candidates = [columns[key] for key in in_order(unnamed & columns.keys())]
    partial = [name_of(column) for column in candidates if column.keys() != sites]
    if not partial:
        return []
    parameters = spec["data"].setdefault("parameters", {})
    parameters["ignore"] = [*parameters.get("ignore", ()), *partial]
    return [f"ignore lists the columns that only some sites offer: {shortened(partial, 20)}"]


def declare_columns(spec: dict[str, Any], declarations: Iterable[dict[str, Any]]) -> list[str]:
    """Fill in ``privacy.columns``, unless the user has listed them, or has to because of differential privacy."""
    privacy = spec["privacy"]
    if privacy.get("columns") or privacy.get("differential"):
        return []
    privacy["columns"] = list(declarations)
    if not privacy["columns"]:
        raise DataError(
            "secure aggregation needs a list of the inputs, but the catalogue has none; ask the sites to offer some"
        )
    if "project" in spec["clientGroups"][0]["external"]:  # it has fixed the values
        return []
    return ["privacy.columns lists the columns and values of the catalogue; add rare values that you know of"]


def unknown_values_error(name: str) -> DataError:
    """Return the error for a column that has to be declared with its values, which no site lists."""
    remedy = "ask the sites to list its categories in their offers, or set spec.privacy.columns"
    return DataError(f"secure aggregation needs the values of column {name!r}, which the catalogue lacks; {remedy}")


def finished_draft(document: dict[str, Any], offers: Offers, notes: Sequence[str]) -> FederationDraft:
    """Return a manifest with all notes and warnings; raise `ManifestError` if the sites would not run it."""
    comparison = CatalogueComparison(check_document(document), offers)
    warnings = comparison.check(is_draft=True)
    warnings += _unknown_ignored_columns(comparison)
    return FederationDraft(document, (*notes, *comparison.notes()), tuple(warnings))


def _unknown_ignored_columns(comparison: CatalogueComparison) -> Iterator[str]:
    columns = comparison.columns
    if not columns:
        return
    for key in sorted(listed_keys(comparison.config, "ignore") - columns.keys()):
        warning = f"ignore lists {key!r}, which no site offers"
        if similar := near_names(key, columns):
            warning += f"; did you mean {name_of(columns[similar[0]])!r}?"
        yield warning
