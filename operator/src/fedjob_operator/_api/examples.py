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
    return model_traits(None if any(group.trainer for group in job.spec.client_groups) else job.spec.model.name)


def examples_kind(job: FederatedJob) -> str | None:
    """Return ``images`` or ``texts`` if the job has them. With a custom trainer, only the survey tells."""
    return job_traits(job).data_set or (job.status.survey.data_set if job.status.survey else None)


def class_names(sites: Sequence[SurveyedSite]) -> dict[str, str]:
    """Return the name of each class by its key, as the first site that has it spells it."""
    return {level.key: level.name for site in reversed(sites) for level in site.summary.outcome.levels}


def spelt_classes(job: FederatedJob, sites: Sequence[SurveyedSite]) -> dict[str, str]:
    """Return the names of classes by their keys. A private survey has only keys, but then the manifest lists them."""
    listed = job.spec.data.parameters.get("classes") if job.spec.data else None
    declared = {value_key(name): name for name in listed if isinstance(name, str)} if isinstance(listed, list) else {}
    return declared | {key: name for key, name in class_names(sites).items() if name != key}


def survey_facts(sites: Sequence[SurveyedSite]) -> dict[str, Any]:
    """Return the fields of ``status.survey`` for images and texts."""
    if not sites or (data_set := sites[0].summary.design.data_set) is None:
        return {}
    names = {key: name for key, name in sorted(class_names(sites).items()) if name != key}
    fits = len(json.dumps(names)) <= MAX_NAMES_BYTES
    classes = len(class_names(sites)) or None
    return {"data_set": data_set, "classes": classes, "class_names": names if names and fits else None}
