"""Put a job's ``commonMetadata``, and the chart's, on the objects that commands create for the job."""

from fedjob._cluster.client import Cluster
from fedjob._cluster.doctor import job_settings
from fedjob._cluster.operators import readable_deployments
from fedjob_operator._api.common_metadata import CommonMetadata
from fedjob_operator._api.types import Document
from fedjob_operator._build.common_metadata import ObjectMetadata


def with_common_metadata(cluster: Cluster, document: Document, spec: Document) -> Document:
    """Return an object with the labels and annotations of a job with this spec."""
    sources = [*map(job_settings, readable_deployments(cluster)), spec]
    layers = [CommonMetadata.model_validate(source.get("commonMetadata") or {}) for source in sources]
    return ObjectMetadata.of(*layers).added_to(document)
