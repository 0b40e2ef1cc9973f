"""The environment shared by a session's fault runs: an API server, its fake node and a recorder."""

import asyncio
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

import aiohttp

from tests.faults.evidence import StatusSeen
from tests.support.cluster.access import Document, path
from tests.support.cluster.apiserver import ApiServer
from tests.support.cluster.cluster import Cluster
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

BUFFER_BYTES = 1 << 22
MAX_WORKERS = 64
"""Maximum number of faults injected concurrently."""


class Recorder:
    """Watches all jobs and records every status version until the cluster stops.

    Args:
        cluster: The cluster to watch.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._access = cluster.access
        self._histories: dict[str, list[StatusSeen]] = {}
        self._versions: dict[str, int] = {}
        self._watching = cluster.background.run(self._begin())

    def history(self, namespace: str, *, until: str) -> tuple[StatusSeen, ...]:
        """Return the statuses of a namespace's job in write order.

        Args:
            namespace: A namespace with one job.
            until: The ``resourceVersion`` that must have been seen.
        """
        wait_until(lambda: self._versions.get(namespace, 0) >= int(until), f"version {until} on the recorder's watch")
        return tuple(self._histories[namespace])

    async def _begin(self) -> "asyncio.Task[None]":
        return asyncio.create_task(self._watch())

    async def _watch(self) -> None:
        url = f"{self._access.url}{path('federatedjobs')}?watch=1&timeoutSeconds=3600"
        async with self._access.session(headers=self._access.headers) as session:
            with suppress(aiohttp.ClientError):
                async with session.get(url, read_bufsize=BUFFER_BYTES) as stream:
                    async for line in stream.content:
                        self._take(json.loads(line))

    def _take(self, event: Document) -> None:
        metadata = event["object"]["metadata"]
        if event["type"] in ("ADDED", "MODIFIED"):
            status = event["object"].get("status", {})
            seen = StatusSeen(
                term=status.get("term", 0),
                committed=status.get("rounds", {}).get("committed", -1),
                size=len(json.dumps(status, separators=(",", ":"))),
            )
            self._histories.setdefault(metadata["namespace"], []).append(seen)
            self._versions[metadata["namespace"]] = int(metadata["resourceVersion"])


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """The shared environment of fault runs."""

    cluster: Cluster
    recorder: Recorder
    folder: Path
    hands: ThreadPoolExecutor
    """Runs fault actions while the triggering request waits."""
    _numbers: "count[int]" = field(default_factory=lambda: count(1))

    @classmethod
    @contextmanager
    def open(cls, folder: Path, assets: Path) -> Iterator["Stage"]:
        """Start the environment and clean it up afterwards."""
        with (
            ApiServer.start(folder / "server", assets) as server,
            ThreadPoolExecutor(MAX_WORKERS) as hands,
        ):
            server.apply(ROOT / "crds")
            server.start_controllers()
            cluster = Cluster(server, folder)
            try:
                yield cls(cluster=cluster, recorder=Recorder(cluster), folder=folder, hands=hands)
            finally:
                cluster.close()
            assert cluster.node_errors() == []

    def namespace(self) -> str:
        """Create a namespace."""
        name = f"run-{next(self._numbers)}"
        self.cluster.server.create_namespace(name)
        return name
