"""Put the labels and annotations of ``commonMetadata`` on an object.

Every object of a job or a hub passes through `ObjectMetadata` on its way to the API server. A key that the object has
already stays, so the order of precedence is: fedjob, the templates, the resource's field, and the chart's.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Self

from fedjob_operator._api.common_metadata import CommonMetadata, key_problem
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.types import Document, as_object, dump
from fedjob_operator._api.v1alpha1 import FederatedJob


@dataclass(frozen=True, slots=True)
class ObjectMetadata:
    """The labels and annotations that all objects of one job or Federation get."""

    sections: Mapping[str, Mapping[str, str]]
    """``labels`` and ``annotations``, unless they are empty."""

    @classmethod
    def of(cls, *layers: CommonMetadata | None) -> Self:
        """Combine fields, of which a later one takes precedence."""
        sections: dict[str, dict[str, str]] = {}
        for layer in filter(None, layers):
            for section, values in dump(layer).items():
                # A finished job can be edited and still starts pods, but its spec is not validated again.
                allowed = {key: value for key, value in values.items() if key_problem(key) is None}
                if allowed:
                    sections.setdefault(section, {}).update(allowed)
        return cls(sections)

    @classmethod
    def of_job(cls, job: FederatedJob, settings: JobSettings) -> Self:
        """Combine the chart's field and the job's."""
        return cls.of(settings.common_metadata, job.spec.common_metadata)

    def added_to(self, document: Document) -> Document:
        """Return an object with the keys that it lacks. A Deployment also passes them on to its pods."""
        metadata = dict(as_object(document.get("metadata")))
        for section, values in self.sections.items():
            metadata[section] = {**values, **as_object(metadata.get(section))}
        result = {**document, "metadata": metadata}
        if document.get("kind") == "Deployment":
            template = self.added_to(document["spec"]["template"])
            result["spec"] = {**document["spec"], "template": template}
        return result

    def renewed_in(self, existing: Document, built: Document) -> Document:
        """Return an existing object with the values that these keys would get on ``built``, a new one like it."""
        wanted = self.added_to(built)["metadata"]
        metadata = dict(as_object(existing.get("metadata")))
        for section, keys in self.sections.items():
            values = {key: wanted[section][key] for key in keys}
            metadata[section] = {**as_object(metadata.get(section)), **values}
        return {**existing, "metadata": metadata}
