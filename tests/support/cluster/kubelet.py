"""A small fake node: scheduler and kubelet in one, whose containers are processes of this machine.

It gives each pod that the operator creates an address in 127/8, starts the program that matches the container's name,
and reports status like a real kubelet. Inject faults through the image (`missing/…` cannot be pulled), the annotation
`START_DELAY`, or the methods of `Kubelet` and `PodLife`.
"""

import asyncio
import json
import logging
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import aiohttp

from tests.support.cluster.access import MERGE, Access, path
from tests.support.cluster.pod import Addresses, PodLife, Removed

log = logging.getLogger(__name__)

Document = dict[str, Any]

SELECTOR = "app.kubernetes.io/managed-by=fedjob-operator"
NODE = "fake-node"
GPU = "nvidia.com/gpu"
RELIST_SECONDS = 0.2
MAX_TRIES = 10
"""Timeout of one request to the API server, which may be slow on a busy machine."""
RETRY_SECONDS = 0.5
Pod = tuple[str, str]
"""Namespace and name."""


class Kubelet:
    """The node and its pods.

    Args:
        access: Credentials with full permissions.
        folder: Folder for pods and volumes.
    """

    def __init__(self, access: Access, folder: Path) -> None:
        self.folder = folder
        self.addresses = Addresses()
        self.gpus = 0
        self.errors: list[BaseException] = []
        """Internal errors, which indicate a bug in this file or in the API server's setup."""
        self._access = access
        self._lives: dict[str, tuple[PodLife, asyncio.Task[None]]] = {}
        self._held: dict[str, int] = {}
        self._session: aiohttp.ClientSession | None = None
        self._watcher: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Create the node and start accepting pods."""
        self.folder.mkdir(parents=True, exist_ok=True)
        self._session = self._access.session(headers=self._access.headers)
        await self.call(
            "POST", path("nodes"), {"kind": "Node", "apiVersion": "v1", "metadata": {"name": NODE}}, fine=409
        )
        await self.set_gpus(0)
        self._watcher = asyncio.create_task(self._watch_forever(), name="watch")
        self._watcher.add_done_callback(self._ended)

    async def stop(self) -> None:
        """Kill all programs and stop the node."""
        if self._watcher:
            self._watcher.cancel()
        tasks = [task for _, task in self._lives.values()]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for life, _ in self._lives.values():
            await life.kill()
        if self._session:
            await self._session.close()
        self.addresses.close()

    # Fault injection

    async def set_gpus(self, count: int) -> None:
        """Set the node's GPU count."""
        self.gpus = count
        resources = {"cpu": "64", "memory": "256Gi", "pods": "500", GPU: str(count)}
        status = {
            "capacity": resources,
            "allocatable": resources,
            "conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady"}],
        }
        await self.call("PATCH", path("nodes", None, NODE, "status"), {"status": status})

    def programs(self) -> dict[Pod, int]:
        """Return the running processes by pod."""
        lives = (life for life, _ in self._lives.values())
        return {life.key: life.pid for life in lives if life.pid is not None}

    def life(self, pod: Pod) -> PodLife:
        """Return the handle that controls a pod on the node."""
        for life, _ in self._lives.values():
            if life.key == pod:
                return life
        raise LookupError(f"no pod {pod} on the node; there are {sorted(life.key for life, _ in self._lives.values())}")

    # Node services used by PodLife

    def hold_gpus(self, uid: str, count: int) -> bool:
        """Reserve GPUs for a pod. Return ``False`` if too few are free."""
        if sum(self._held.values()) + count > self.gpus:
            return False
        if count:
            self._held[uid] = count
        return True

    def release_gpus(self, uid: str) -> None:
        """Release a pod's GPUs."""
        self._held.pop(uid, None)

    async def call(self, method: str, where: str, body: Any = None, *, fine: int | None = None) -> Document:
        """Call the API server.

        Args:
            method: HTTP method; a PATCH is a merge patch.
            where: Path and query.
            body: JSON.
            fine: A status that counts as success besides the usual ones.

        Raises:
            Removed: The requested object no longer exists.
            RuntimeError: Any other refusal.
        """
        for _ in range(MAX_TRIES - 1):
            try:
                return await self._call(method, where, body, fine)
            except (aiohttp.ClientError, TimeoutError) as error:
                log.info("%s %s: %s; trying again", method, where, error)
                await asyncio.sleep(RETRY_SECONDS)
        return await self._call(method, where, body, fine)

    async def _call(self, method: str, where: str, body: Any, fine: int | None) -> Document:
        assert self._session is not None
        kind = MERGE if method == "PATCH" else "application/json"
        data = None if body is None else json.dumps(body)
        async with self._session.request(
            method, self._access.url + where, data=data, headers={"Content-Type": kind}
        ) as answer:
            text = await answer.text()
            if answer.status == 404 and fine != 404:
                raise Removed(where)
            if answer.status >= 400 and answer.status != fine:
                raise RuntimeError(f"{method} {where}: {answer.status} {text[:500]}")
            document: Document = json.loads(text)
            return document

    # Watching

    async def _watch_forever(self) -> None:
        where = f"{path('pods')}?labelSelector={SELECTOR}"
        while True:
            try:
                listed = await self.call("GET", where)
                pods = {pod["metadata"]["uid"]: pod for pod in listed["items"]}
                for uid in self._lives.keys() - pods.keys():
                    self._forget(uid)
                for pod in pods.values():
                    self._see(pod)
                async for event in self._events(where, listed["metadata"]["resourceVersion"]):
                    self._take(event)
            except (aiohttp.ClientError, TimeoutError, RuntimeError) as error:
                log.info("the watch of pods ended: %s", error)
            await asyncio.sleep(RELIST_SECONDS)

    async def _events(self, where: str, version: str) -> AsyncIterator[Document]:
        assert self._session is not None
        url = f"{self._access.url}{where}&watch=1&allowWatchBookmarks=true&resourceVersion={version}"
        async with self._session.get(url, read_bufsize=1 << 22) as stream:
            async for line in stream.content:
                event: Document = json.loads(line)
                if event["type"] == "ERROR":
                    return
                yield event

    def _take(self, event: Document) -> None:
        if event["type"] in ("ADDED", "MODIFIED"):
            self._see(event["object"])
        elif event["type"] == "DELETED":
            self._forget(event["object"]["metadata"]["uid"])

    def _see(self, pod: Document) -> None:
        uid = pod["metadata"]["uid"]
        if uid in self._lives:
            self._lives[uid][0].update(pod)
            return
        life = PodLife(self, pod)
        task = asyncio.create_task(life.run(), name=pod["metadata"]["name"])
        task.add_done_callback(self._ended)
        self._lives[uid] = (life, task)

    def _ended(self, task: "asyncio.Task[None]") -> None:
        with suppress(asyncio.CancelledError):
            error = task.exception()
            if error is not None and not isinstance(error, Removed):
                log.error("%s failed", task.get_name(), exc_info=error)
                self.errors.append(error)

    def _forget(self, uid: str) -> None:
        """Clean up after a pod whose object was deleted."""
        found = self._lives.pop(uid, None)
        self.release_gpus(uid)
        if found:
            life, task = found
            task.cancel()
            life.kill_now()
