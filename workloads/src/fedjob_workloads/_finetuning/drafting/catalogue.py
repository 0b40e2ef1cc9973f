"""Draft a job that fine-tunes a base on the images or texts of a federation's sites.

This serves ``fedjob init --federation --base`` and `Federation.job`. No example can be read, so model and classes
follow from the sites' offers. An offer also lists the bases that its site allows, which is checked before any download.
"""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from fedjob._errors import DataError, ManifestError, UsageError
from fedjob._federation.checks import CatalogueComparison
from fedjob._federation.findings import MAX_NAMED, by_finding, finding_lines
from fedjob._federation.site_group import choose_data, choose_sites
from fedjob._manifest.reading import check_document
from fedjob._manifest.request import CatalogueSource, FederationDraft
from fedjob._observer import option
from fedjob_operator._api.resolve import client_privacy
from fedjob_operator._validation.parameters import builtin_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.bases import matching_base, split_base
from fedjob_protocol._federation.catalogue import OfferedColumn, OfferedDataSet, SiteOffer
from fedjob_protocol._federation.offered_values import all_values
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_workloads._finetuning.drafting.pinning import chosen_model, pinned_spec
from fedjob_workloads._tables.drafting.document import new_document
from fedjob_workloads._tables.drafting.request import OfferedExamplesRequest


def draft_fine_tuning(request: OfferedExamplesRequest, source: CatalogueSource) -> FederationDraft:
    """Draft a job for the sites that offer some examples; raise `FedjobError` if they would not run it."""
    data = choose_data(source)
    offers = {site: offer for site, offer in source.offers.items() if offer and data in offer.data}
    data_sets = {site: offer.data[data] for site, offer in offers.items()}
    model = _choose_model(data, data_sets)
    spec, base_notes = _pin_allowed_base(model, request, offers)
    notes = [f"the model is {model}, as that fits the sites' {data}", *base_notes]

    group = choose_sites(source, data, request.privacy)
    spec["data"] = {"name": data}
    spec["clientGroups"] = [{"name": "sites", "external": group.external}]
    spec["evaluation"] = {"modes": ["Clients"]}
    classes = _all_classes(data_sets)
    if len(classes) > 1:
        spec["data"] = {"name": data, "parameters": {"classes": classes}}
        notes.append(f"the classes are those that the sites list: {shortened(classes, 20)}")
    document = new_document(request.name, spec, group.privacy, request.overrides)

    comparison = CatalogueComparison(check_document(document), source.offers)
    if problems := list(builtin_problems(comparison.job.spec)):
        raise ManifestError(problems)
    warnings = _check_outputs(comparison, data_sets)
    warnings += comparison.check(is_draft=True)
    return FederationDraft(document, (*notes, *group.notes, *comparison.notes()), tuple(warnings))


def _choose_model(name: str, data_sets: Mapping[str, OfferedDataSet]) -> str:
    sites_by_kind = by_finding((site, _kind_of(data)) for site, data in data_sets.items())
    kinds = [f"as {kind} by {sites}" for kind, sites in sites_by_kind.items()]
    fact = f"{name} is offered {'; '.join(kinds)}"
    if len(kinds) > 1:
        raise DataError(f"{fact}; ask the sites to offer the same kind under one name")
    first = next(iter(data_sets.values()))
    if first.format not in (IMAGES, TEXTS):
        raise UsageError(f"{fact}, but {option('--base')} needs images or texts; omit it, or name other data")
    model, _ = chosen_model(first.format, has_label=first.label is not None)
    return model


def _kind_of(data: OfferedDataSet) -> str:
    if data.format == TEXTS:
        return "texts with a label" if data.label else "texts without a label"
    return data.format or "other files"


def _pin_allowed_base(
    model: str, request: OfferedExamplesRequest, offers: Mapping[str, SiteOffer]
) -> tuple[dict[str, Any], list[str]]:
    """Pin a base that the sites allow, by default at their revision; return the spec's fields for it, and notes."""
    reference, _, folder = request.base.partition("=")  # NAME[@REVISION][=FOLDER]
    name, revision = split_base(reference)
    if refusals := list(_base_refusals(name, offers)):
        hint = f"; for a folder, write {option('--base')} NAME=FOLDER" if Path(reference).is_dir() else ""
        raise UsageError("\n".join(line + hint for line in finding_lines(refusals)))
    revision = revision or _listed_revision(name, offers)
    if folder:
        base = str(Path(folder).expanduser().absolute())
    elif revision:
        base = f"{name}@{revision}"
    else:
        base = name
    spec, notes = pinned_spec(model, base, Path.cwd(), lora=request.lora)
    parameters = spec["model"]["parameters"]
    is_from_folder = "revision" not in parameters
    if is_from_folder:  # its path means nothing at a site
        parameters["base"] = name
        if revision:
            parameters["revision"] = revision
        pin_note = f"the base is pinned to the digest of the files in {folder or name}, which each site verifies"
        _, *other_notes = notes
        notes = [pin_note, *other_notes]
    return spec, notes


def _base_refusals(name: str, offers: Mapping[str, SiteOffer]) -> Iterator[tuple[str, str]]:
    """Yield each site that would load no revision of a base, with the reason."""
    for site, offer in offers.items():
        if matching_base(offer.bases or (), name, None) is None:
            allowed = f"only {shortened(offer.bases, 8)}" if offer.bases else "nor any other"
            yield site, f"the base {name} is not allowed, {allowed}; ask the site to add it to bases in its policy"


def _listed_revision(name: str, offers: Mapping[str, SiteOffer]) -> str | None:
    """Return the first revision of a base that any site names."""
    for offer in offers.values():
        for entry in offer.bases or ():
            listed_name, revision = split_base(entry)
            if listed_name == name and revision:
                return revision
    return None


def _all_classes(data_sets: Mapping[str, OfferedDataSet]) -> list[str]:
    """Merge the sites' classes in the same way as the values of a table's column."""
    label = {site: OfferedColumn(name="label", categories=data.classes) for site, data in data_sets.items()}
    return all_values(label)


def _check_outputs(comparison: CatalogueComparison, data_sets: Mapping[str, OfferedDataSet]) -> list[str]:
    """Return warnings about the model's texts or classes; raise `DataError` if a private job lacks its classes."""
    config = comparison.config
    if model_traits(config.model.name).generates_text:
        return ["a language model can repeat its training texts, and every site gets it"]
    if "classes" in config.data.parameters:
        if sites := [site for site, data in data_sets.items() if not data.classes]:
            return [f"{shortened(sites, MAX_NAMED)}: no classes are listed; add any others to data.parameters.classes"]
    elif client_privacy(comparison.job.spec):
        raise DataError("a private job needs the classes, which the catalogue lacks; set spec.data.parameters.classes")
    return []
