"""Read from a job and its survey whether it trains on images or texts, and what their classes are called.

The survey asks each site for a summary of its data before round 0. It identifies a class by its key, a normalised form
of the label. The status, the report and predictions show the name instead, as a site spells it.
"""

import json
from collections.abc import Sequence
from typing import Any, Final

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import SurveyedSite
from fedjob_protocol.declaration import ModelTraits

MAX_NAMES_BYTES: Final = 64 << 10
"""A model server gets the names in an environment variable, which Linux limits to twice as much."""


def job_traits(job: FederatedJob) -> ModelTraits:
    """Return the traits of a job's model; the defaults if any group has a custom trainer."""
    has_custom_trainer = any(group.trainer for group in job.spec.client_groups)
    return model_traits(None if has_custom_trainer else job.spec.model.name)


def examples_kind(job: FederatedJob) -> str | None:
    """Return ``images`` or ``texts`` if the job has them. With a custom trainer, only the survey tells."""
    if data_set := job_traits(job).data_set:
        return data_set
    return job.status.survey.data_set if job.status.survey else None


def class_names(sites: Sequence[SurveyedSite]) -> dict[str, str]:
    """Return the name of each class by its key, as the first site that has it spells it."""
    # In reverse, so that earlier sites overwrite later ones.
    return {level.key: level.name for site in reversed(sites) for level in site.summary.outcome.levels}


def spelt_classes(job: FederatedJob, sites: Sequence[SurveyedSite]) -> dict[str, str]:
    """Return the names of classes by their keys: as the sites spell them, or else as the manifest lists them.

    In a job with privacy, the survey has only the keys, and the manifest is the only source.
    """
    listed = job.spec.data.parameters.get("classes") if job.spec.data else None
    from_manifest: dict[str, str] = {}
    if isinstance(listed, list):
        from_manifest = {value_key(name): name for name in listed if isinstance(name, str)}
    from_sites = {key: name for key, name in class_names(sites).items() if name != key}
    return from_manifest | from_sites


def survey_facts(sites: Sequence[SurveyedSite]) -> dict[str, Any]:
    """Return the fields of ``status.survey`` for images and texts."""
    if not sites or (data_set := sites[0].summary.design.data_set) is None:
        return {}
    names = {key: name for key, name in sorted(class_names(sites).items()) if name != key}
    fits = len(json.dumps(names)) <= MAX_NAMES_BYTES
    classes = len(class_names(sites)) or None
    return {"data_set": data_set, "classes": classes, "class_names": names if names and fits else None}
