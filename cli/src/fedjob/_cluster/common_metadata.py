"""Put a job's ``commonMetadata``, and the chart's, on the objects that commands create for the job."""

from fedjob._cluster.client import UNREACHABLE, Cluster
from fedjob._cluster.doctor import job_settings
from fedjob._cluster.operators import deployments
from fedjob._errors import ClusterError
from fedjob_operator._api.common_metadata import CommonMetadata
from fedjob_operator._api.types import Document
from fedjob_operator._build.common_metadata import ObjectMetadata


def with_common_metadata(cluster: Cluster, document: Document, spec: Document) -> Document:
    """Return an object with the labels and annotations of a job with this spec."""
    sources = [*_chart_settings(cluster), spec]
    layers = [CommonMetadata.model_validate(source.get("commonMetadata") or {}) for source in sources]
    return ObjectMetadata.of(*layers).added_to(document)


def _chart_settings(cluster: Cluster) -> list[Document]:
    """Return the settings of the namespace's operators, as far as the user may read their Deployments."""
    try:
        return [job_settings(operator) for operator in deployments(cluster).items]
    except ClusterError as error:
        if error.reason == UNREACHABLE:
            raise
        return []
