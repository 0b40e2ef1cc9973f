"""Find a job by what the user has typed: the folder of a run on this machine, or a name on a cluster.

Both kinds of `Source` load the job, its rounds and its models with the same methods. On a cluster, rounds and models
are read through the job's aggregator, which may have to be started for that.
"""

from pathlib import Path
from typing import TypeAlias

from fedjob._cluster.client import Cluster
from fedjob._cluster.job import ClusterJob
from fedjob._cluster.kept import serving_job
from fedjob._local.folder import RunFolder

Source: TypeAlias = RunFolder | ClusterJob
"""A run on this machine or a job on a cluster, to read from."""


def source_of(target: str, cluster: Cluster | None) -> Source:
    """Return the job with a name on a cluster, or without a cluster the run in a folder."""
    return RunFolder(Path(target)) if cluster is None else ClusterJob(cluster, target, starts_aggregator=True)


def passive(source: Source) -> Source:
    """Return a source that starts no aggregator to read from it."""
    return ClusterJob(source.cluster, source.name) if isinstance(source, ClusterJob) else source


def results_of(target: str, cluster: Cluster | None) -> Source:
    """Return the source of a job's results, which may be the volume that a deleted job has left."""
    if cluster is not None:
        target = serving_job(cluster, target)
    return source_of(target, cluster)
