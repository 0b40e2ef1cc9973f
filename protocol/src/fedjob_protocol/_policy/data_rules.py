"""A site's rules on the data set that a job names: that it is offered, in which format, and for which purpose.

Each rule takes the job and the site's terms, and yields the reasons to refuse. No file is read, so both a site and the
coordinator's forecast apply these rules.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._policy.terms import DataTerms, Objection, SiteTerms
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.builtin import DATA_SETS, DATA_SETS_WITH_PATH
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import TEXTS
from fedjob_protocol.config import ClientConfig

RECORD_RULE: Final = "require.recordPrivacy"


def data_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Demand that a job uses the whole of a data set that the site offers, and that its model can read it."""
    data = job.data
    names_files = data.path is not None or any("path" in name.lower() for name in data.parameters)
    if names_files:
        yield Objection("data: a job cannot name files of an external client, only data that it was started with")
    offered = terms.data.get(data.name)
    if offered is None:
        yield from _unlisted_data_objections(job, terms)
        return
    chooses_part = bool(data.partition or data.max_train_samples or data.max_test_samples)
    if offered.is_file and chooses_part:
        # An update that was trained on a single chosen example reveals it.
        remedy = "remove partition, maxTrainSamples and maxTestSamples from the job's data"
        yield Objection(f"data: a site uses all of its data {data.name}; a job cannot choose a part: {remedy}")
    yield from format_objections(job, offered)


def _unlisted_data_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Refuse data that the site does not list. Without a policy file, generated data and a trainer's own pass."""
    name = job.data.name
    is_generated = name in DATA_SETS and name not in DATA_SETS_WITH_PATH
    trainer_finds_data = job.trainer is not None
    if not terms.has_policy_file and (is_generated or trainer_finds_data):
        return
    offered = shortened(list(terms.data), 8) or "nothing"
    yield Objection(
        f"data: {name!r} is not known here; {terms.how_to_list('--data NAME=PATH')}",
        f"the site offers {offered}; you can also correct spec.data.name, or list the other sites in members",
    )


def format_objections(job: ClientConfig, offered: DataTerms) -> Iterator[Objection]:
    """Demand that a built-in model can read the format of the data. A custom trainer may read any."""
    if job.trainer is not None:
        return
    name = job.data.name
    model = job.model.name
    needed = model_traits(model).data_set  # the one format that it reads, such as images; most models name none
    if needed and offered.format != needed:
        remedy = f"use other data, or set `name: {needed}` for it in the site's policy"
        advice = f"the site offers it as {offered.format or 'other files'}"
        yield Objection(f"data: the model {model} needs {name} as {needed}; {remedy}", advice)
    elif not needed and offered.holds_examples:  # images or texts
        yield Objection(f"data: the model {model} cannot read {name}, which has {offered.format}; use another")


def label_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Keep texts that are offered for a classifier from a model that generates text, and so could repeat them."""
    name = job.data.name
    offered = terms.data.get(name)
    if job.trainer is not None or offered is None or offered.format != TEXTS:
        return
    generates_text = model_traits(job.model.name).generates_text
    if offered.label is not None and generates_text:
        remedy = "for a language model, the site has to offer its texts without a label"
        yield Objection(f"data: {name} is offered only to predict its label; {remedy}")
    if offered.label is None and not generates_text:
        yield Objection(f"data: {name} is offered without a label; name its column as label in the site's policy")


def chosen_label_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Apply `parameter_objections` to the label of images or texts, the one parameter that a catalogue shows."""
    offered = terms.data.get(job.data.name)
    label = job.data.parameters.get("label")
    if offered is not None and offered.holds_examples and label is not None:
        yield from parameter_objections(job.data.name, by_job={"label": str(label)}, by_site={"label": offered.label})


def parameter_objections(name: str, by_job: Mapping[str, object], by_site: Mapping[str, object]) -> Iterator[Objection]:
    """Refuse a job that changes a parameter which the site has set for the data set ``name``."""
    for key, value in by_site.items():
        if by_job.get(key, value) != value:
            yield Objection(f"data: {key} of {name} is set by the site; remove it from the job's parameters")


def record_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Demand differential privacy for records, if the site does so for the job's data."""
    name = job.data.name
    if name in terms.record_privacy and differential(job.privacy, PrivacyUnit.RECORD) is None:
        yield Objection(f"{RECORD_RULE}: a job on {name} needs privacy.differential with unit Record; add it")
