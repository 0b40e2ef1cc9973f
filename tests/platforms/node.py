"""The fake node, with the behaviour of scheduler and kubelet on which Kueue depends."""

import asyncio
from contextlib import suppress

from tests.support.cluster.kubelet import Document, Kubelet
from tests.support.cluster.pod import PodLife, Removed
from tests.support.cluster.podstatus import now, terminated
from tests.support.cluster.programs import exit_code


class GatedKubelet(Kubelet):
    """A node that leaves pods alone while they have scheduling gates."""

    def _see(self, pod: Document) -> None:
        uid = pod["metadata"]["uid"]
        if uid in self._lives:
            super()._see(pod)
        elif not pod["spec"].get("schedulingGates") or pod["metadata"].get("deletionTimestamp"):
            life = _FinalizedPod(self, pod)
            task = asyncio.create_task(life.run(), name=pod["metadata"]["name"])
            task.add_done_callback(self._ended)
            self._lives[uid] = (life, task)


class _FinalizedPod(PodLife):
    """A pod that reports its exit when it is deleted. Kueue's finalizer keeps it until then.

    On a real cluster, the pod garbage collector does this for pods that have no node.
    """

    async def _live(self) -> None:
        if not self._deleting.is_set():
            await super()._live()

    async def _remove(self) -> None:
        code = exit_code(await self._process.wait()) if self._process else 137
        end = terminated(code, "Error" if code else "Completed", "", self._status.started or now())
        with suppress(Removed):
            await self._report_end(end, succeeded=code == 0)
        await super()._remove()
