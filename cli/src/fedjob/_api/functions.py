"""The functions of the Python API that need no `Job`: open and list runs, check a cluster, download data."""

import os
from pathlib import Path
from typing import Unpack

from fedjob._api.arguments import ClusterArguments, StrPath, cluster_of
from fedjob._api.records import Records
from fedjob._api.run import Run
from fedjob._cluster.doctor import check_cluster
from fedjob._errors import UsageError
from fedjob._local import downloads
from fedjob._local.folder import RunFolder, all_runs
from fedjob._local.locations import absolute, local_path
from fedjob._results.source import results_of, source_of
from fedjob_operator._adapters.kube.documents import JOBS


def open(target: StrPath, **where: Unpack[ClusterArguments]) -> Run:
    """Return the run in a folder or, with any of the `ClusterArguments`, the job with this name on a cluster.

    `namespace=None` selects the current namespace. `pvc/NAME`, or the name of a deleted job, opens a
    [kept volume](../operate/storage.md#reading-the-model-of-a-deleted-job).
    """
    source = results_of(os.fspath(target), cluster_of(where)) if where else RunFolder(local_path(target).absolute())
    source.load()  # raises if there is no such job
    return Run(source)


def list_runs(dir: StrPath = "runs", *, all_namespaces: bool = False, **where: Unpack[ClusterArguments]) -> list[Run]:
    """Return the runs below a folder or, with any other argument, the jobs on a cluster."""
    if not where and not all_namespaces:
        return [Run(RunFolder(path)) for path in all_runs(local_path(dir).absolute())]
    cluster = cluster_of(where)
    jobs = [item["metadata"] for item in cluster.items(cluster.path(JOBS, everywhere=all_namespaces))]
    clusters = {job["namespace"]: cluster_of({**where, "namespace": job["namespace"]}) for job in jobs}
    return [Run(source_of(job["name"], clusters[job["namespace"]])) for job in jobs]


def doctor(**where: Unpack[ClusterArguments]) -> Records[None]:
    """Check whether a cluster can run jobs: a record for each check, with `check`, `status`, `found` and `remedy`.

    `status` is `ok`, `fix`, or `skipped` for a check that could not be done, usually for lack of a permission.
    """
    return Records([finding.document() for finding in check_cluster(cluster_of(where))], details=None)


def fetch_data(name: str, dir: StrPath | None = None, *, mirror: str | None = None) -> Path:
    """Download and verify `mnist` or `cifar10`, and return the folder.

    Jobs without `data.path` look in the default folder.
    """
    if name not in downloads.PUBLISHED:
        raise UsageError(f"{name!r} cannot be downloaded; use {' or '.join(downloads.PUBLISHED)}")
    return downloads.fetch_data(name, absolute(dir), base=mirror)
