"""Draft from the catalogue the manifest of a job that fine-tunes a base on the sites' pictures or texts."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from fedjob._errors import DataError, ManifestError, UsageError
from fedjob._federation.checks import Fit, Offers
from fedjob._federation.draft import FederationDraft, data_name, group_for, weighted_for_masks
from fedjob._federation.offered_values import united
from fedjob._federation.overview import MAX_NAMED, by_finding
from fedjob._manifest.fields import merged
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob._observer import option
from fedjob_operator._api.resolve import client_privacy, is_secure
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND
from fedjob_operator._validation.rules import builtin_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.bases import split_base
from fedjob_protocol._federation.catalogue import OfferedColumn, OfferedDataSet, SiteOffer
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_workloads._finetuning.catalogue_checks import base_refusals
from fedjob_workloads._finetuning.draft import chosen_model, pinned_spec


@dataclass(frozen=True, slots=True, kw_only=True)
class TuningRequest:
    """The coordinator's options."""

    base: str
    """``NAME`` or ``NAME@REVISION``; with ``=FOLDER``, that copy is pinned instead of a download."""
    data: str | None = None
    name: str = "study"
    lora: bool = False
    secure: bool | None = None
    privacy: Mapping[str, Any] | None = None
    overrides: Sequence[str] = ()


def draft_examples(federation: str, offers: Offers, request: TuningRequest) -> FederationDraft:
    """Draft a job for the sites that offer some examples; raise `FedjobError` if they would not run it."""
    data = data_name(federation, offers, request.data)
    having = {site: offer for site, offer in offers.items() if offer and data in offer.data}
    sets = {site: offer.data[data] for site, offer in having.items()}
    model = _model_for(data, sets)
    spec, choices = _pinned(model, request, having)
    group = group_for(federation, offers, data, request.privacy, secure=request.secure)
    spec |= {"strategy": spec.get("strategy", {"name": "FedAvg"}), "data": {"name": data}}
    spec |= {"clientGroups": [{"name": "sites", "external": group.external}], "evaluation": {"modes": ["Clients"]}}
    if group.privacy:
        spec["privacy"] = merged({}, group.privacy, Privacy)
    if len(classes := _united_classes(sets)) > 1:
        spec["data"]["parameters"] = {"classes": classes}
        choices.append(f"the classes are those that the sites list: {shortened(classes, 20)}")
    head = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": request.name}}
    drafted: dict[str, Any] = {**head, "spec": spec}
    document: dict[str, Any] = apply_overrides(drafted, request.overrides)
    fit = Fit(check_document(document), offers)
    if problems := [*builtin_problems(fit.job.spec)]:
        raise ManifestError(problems)
    warnings = [*_doubts(fit, sets)]
    if is_secure(fit.job.spec):
        choices += weighted_for_masks(document["spec"], fit)
    warnings += Fit(check_document(document), offers).check(is_draft=True)
    notes = f"the model is {model}, as that fits the sites' {data}", *choices, *group.notes, *fit.notes()
    return FederationDraft(document, notes, tuple(warnings))


def _model_for(name: str, sets: Mapping[str, OfferedDataSet]) -> str:
    def kind(data: OfferedDataSet) -> str:
        label = f" {'with' if data.label else 'without'} a label" if data.format == TEXTS else ""
        return f"{data.format or 'other files'}{label}"

    kinds, first = by_finding((site, kind(data)) for site, data in sets.items()), next(iter(sets.values()))
    found = f"{name} is offered as {'; as '.join(f'{each} by {sites}' for each, sites in kinds.items())}"
    if len(kinds) > 1:
        raise DataError(f"{found}; ask the sites to offer the same kind under one name")
    if first.format not in (IMAGES, TEXTS):
        raise UsageError(f"{found}, but {option('--base')} needs pictures or texts; omit it, or name other data")
    return chosen_model(first.format, has_label=first.label is not None)[0]


def _pinned(model: str, request: TuningRequest, offers: Mapping[str, SiteOffer]) -> tuple[dict[str, Any], list[str]]:
    """Pin a base that the sites list, by default at their revision."""
    listed, _, folder = request.base.partition("=")
    name, revision = split_base(listed)
    entries = [split_base(text) for offer in offers.values() for text in offer.bases or ()]
    if lacking := by_finding((site, text) for site, at in offers.items() for text in base_refusals(at, name, None)):
        hint = f"; for a folder, write {option('--base')} NAME=FOLDER" if Path(listed).is_dir() else ""
        raise UsageError("\n".join(f"{sites}: {finding}{hint}" for finding, sites in lacking.items()))
    revision = revision or next((own for each, own in entries if each == name and own), None)
    source = str(Path(folder).expanduser().absolute()) if folder else f"{name}@{revision}" if revision else name
    spec, choices = pinned_spec(model, source, Path.cwd(), lora=request.lora)
    parameters = spec["model"]["parameters"]
    if "revision" not in parameters:  # it was a folder, whose path means nothing at a site
        spec["model"]["parameters"] = parameters | {"base": name} | ({"revision": revision} if revision else {})
        choices[0] = f"the base is pinned to the digest of the files in {folder or name}, which each site verifies"
    return spec, choices


def _united_classes(sets: Mapping[str, OfferedDataSet]) -> list[str]:
    return united({site: OfferedColumn(name="label", categories=data.classes) for site, data in sets.items()})


def _doubts(fit: Fit, sets: Mapping[str, OfferedDataSet]) -> Iterator[str]:
    if model_traits(fit.config.model.name).generates_text:
        yield "a language model can repeat its training texts, and every site gets it"
    elif "classes" in fit.config.data.parameters:
        if silent := [site for site, data in sets.items() if not data.classes]:
            yield f"{shortened(silent, MAX_NAMED)}: no classes are listed; add any others to data.parameters.classes"
    elif client_privacy(fit.job.spec):
        raise DataError("a private job needs the classes, which the catalogue lacks; set spec.data.parameters.classes")
