"""Compare a job on pictures or texts with the offers of its sites. Pure."""

from collections import Counter
from collections.abc import Iterator, Mapping

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.bases import matching_base
from fedjob_protocol._federation.catalogue import OfferedDataSet, SiteOffer
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_protocol.config import ClientConfig


def example_refusals(config: ClientConfig, offer: SiteOffer) -> Iterator[str]:
    """Yield why a site that has the job's data would refuse their kind, or the base."""
    name, model = config.data.name, config.model
    data, traits = offer.data[name], model_traits(model.name)
    if config.trainer is not None:
        return
    if data.format != traits.data_set and (traits.data_set or data.format in (IMAGES, TEXTS)):
        yield f"{name} is offered as {data.format or 'other files'}, which {model.name} cannot read; correct the job"
    elif data.format == TEXTS and traits.generates_text == (data.label is not None):
        found = "only to predict its label" if data.label else "without a label"
        yield f"{name} is offered {found}, which rules out {model.name}; use another model, or ask the site"
    if traits.data_set and (label := config.data.parameters.get("label")) is not None and str(label) != data.label:
        yield f"the label of {name} is not {label!r}, and only the site may set it; remove data.parameters.label"
    if traits.data_set:
        yield from base_refusals(offer, model.parameters.get("base"), model.parameters.get("revision"))


def base_refusals(offer: SiteOffer, base: object, revision: object) -> Iterator[str]:
    """Yield why a site would not load a base."""
    if matching_base(offer.bases or (), base, revision) is None:
        found = f"the base {base}{f'@{revision}' if revision else ''} is not allowed"
        allowed = f"only {shortened(offer.bases, 8)}" if offer.bases else "nor any other"
        yield f"{found}, {allowed}; ask the site to add it to bases in its policy"


def example_errors(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Iterator[tuple[str, str]]:
    """Yield the sites whose classes would make the job fail."""
    name, sets, classes = config.data.name, _offered(config, offers), config.data.parameters.get("classes")
    listed = {*map(value_key, range(classes) if type(classes) is int else classes if isinstance(classes, list) else ())}
    for site, data in sets.items() if listed else ():
        if lacking := [repr(each) for each in data.classes or () if value_key(each) not in listed]:
            yield site, f"{name} has {shortened(lacking, 8)}, which data.parameters.classes lacks; add it there"


def example_warnings(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Iterator[tuple[str, str]]:
    """Yield the sites whose labels may mean something else than those of the others."""
    sets = _offered(config, offers)
    labels = {site: name_key(data.label) for site, data in sets.items() if data.label}
    for usual, _ in Counter(labels.values()).most_common(1):
        for site in (site for site, own in labels.items() if own != usual):
            yield site, f"the label is the column {labels[site]!r}, not {usual!r}; ask whether they mean the same"
    keys = {site: {*map(value_key, data.classes)} for site, data in sets.items() if data.classes}
    for site, own in keys.items() if len(keys) > 1 else ():
        shared = {key for other, theirs in keys.items() if other != site for key in theirs}
        if alone := [repr(each) for each in sets[site].classes or () if value_key(each) in own - shared]:
            yield (
                site,
                f"no other site has the class {shortened(alone, 8)}; if it is misspelt, ask the site to rename it",
            )


def _offered(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> dict[str, OfferedDataSet]:
    sets = {site: offer.data.get(config.data.name) for site, offer in offers.items()}
    return {site: data for site, data in sets.items() if data and data.format in (IMAGES, TEXTS)}
