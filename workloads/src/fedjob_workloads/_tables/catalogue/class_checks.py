"""Compare the classes of the images or texts that a federation's sites offer, with a job's and with each other.

This runs before any site is asked to approve the job, also for a custom trainer. Names are matched by their key.
"""

from collections import Counter
from collections.abc import Mapping

from fedjob._federation.findings import Findings
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.catalogue import OfferedDataSet, SiteOffer
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_protocol.config import ClientConfig


def class_errors(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Findings:
    """Yield the sites with a class that the job's list of classes lacks."""
    declared = _declared_keys(config.data.parameters.get("classes"))
    if not declared:
        return
    for site, data in _offered_examples(config, offers).items():
        if unknown := [repr(name) for name in data.classes or () if value_key(name) not in declared]:
            problem = f"{config.data.name} has {shortened(unknown, 8)}, which data.parameters.classes lacks"
            yield site, f"{problem}; add it there"


def class_warnings(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Findings:
    """Yield the sites whose labels may mean something else than those of the others."""
    data_sets = _offered_examples(config, offers)
    yield from _other_label_columns(data_sets)
    yield from _unshared_classes(data_sets)


def _declared_keys(classes: object) -> set[str]:
    """Return the keys of ``data.parameters.classes``, which is a count or a list."""
    if type(classes) is int:  # not isinstance, which would accept a bool
        return {value_key(number) for number in range(classes)}
    if isinstance(classes, list):
        return {value_key(name) for name in classes}
    return set()


def _other_label_columns(data_sets: Mapping[str, OfferedDataSet]) -> Findings:
    labels = {site: name_key(data.label) for site, data in data_sets.items() if data.label}
    if not labels:
        return
    usual, _ = Counter(labels.values()).most_common(1)[0]
    for site, label in labels.items():
        if label != usual:
            yield site, f"the label is the column {label!r}, not {usual!r}; ask whether they mean the same"


def _unshared_classes(data_sets: Mapping[str, OfferedDataSet]) -> Findings:
    classes_by_site = {site: data.classes for site, data in data_sets.items() if data.classes}
    if len(classes_by_site) < 2:
        return
    site_counts = Counter(key for classes in classes_by_site.values() for key in set(map(value_key, classes)))
    for site, classes in classes_by_site.items():
        if unshared := [repr(name) for name in classes if site_counts[value_key(name)] == 1]:
            remedy = "if it is misspelt, ask the site to rename it"
            yield site, f"no other site has the class {shortened(unshared, 8)}; {remedy}"


def _offered_examples(config: ClientConfig, offers: Mapping[str, SiteOffer]) -> dict[str, OfferedDataSet]:
    """Return the job's data set at each site that offers it as images or texts."""
    data_sets = {site: offer.data.get(config.data.name) for site, offer in offers.items()}
    return {site: data for site, data in data_sets.items() if data and data.format in (IMAGES, TEXTS)}
