"""The lifecycle of one pod on the fake node, from scheduling to removal."""

import asyncio
import base64
import os
import re
import socket
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

import aiohttp

from tests.support.cluster.access import path
from tests.support.cluster.podstatus import (
    CLAIM_NOT_FOUND,
    NO_GPUS,
    NO_SUCH_NODE,
    PULL_ERROR,
    PodStatus,
    now,
    terminated,
    waiting,
)
from tests.support.cluster.programs import (
    STEP_VOLUMES,
    STEPS,
    MissingReferenceError,
    Process,
    Sandbox,
    answers,
    environment,
    exit_code,
    secret_names,
    start,
    termination_message,
)

Document = dict[str, Any]

START_DELAY = "kubelet.test/start-delay"
"""Annotation: seconds between the pod's binding and the start of its program, as for a large image."""
NODE = "fake-node"
NODE_ADDRESS = "127.0.0.1"
GPU = "nvidia.com/gpu"
LOOK_SECONDS = 0.2
"""Polling interval while a pod is pending, and probe interval until it first becomes ready."""
PULL_SECONDS = 1.0
_SERVICE = re.compile(r"(?<=[/@])([a-z0-9-]+\.[a-z0-9-]+\.svc):")
"""Name of a Service in a URL: there is no DNS here."""
_FIRST_NODE = re.compile(r"[a-z0-9-]+-nodes-[0-9]+\.[a-z0-9-]+\.svc")
MAX_BACK_OFF_SECONDS = 8.0
LOCK_PORT = 6009
FIRST = 20
LAST = 250


class Addresses:
    """Loopback addresses of pods: a range ``127.x.0.0/16`` that no other process uses while this object is open."""

    def __init__(self) -> None:
        self._range, self._lock = _taken()
        self._count = 0

    def next(self) -> str:
        """Return an unused address."""
        self._count += 1
        return f"127.{self._range}.{self._count // 250}.{self._count % 250 + 1}"

    def close(self) -> None:
        """Release the range."""
        self._lock.close()


def _taken() -> tuple[int, socket.socket]:
    """Claim the first range whose last address has no listener. The starting point depends on the process."""
    size = LAST - FIRST
    for step in range(size):
        number = FIRST + (os.getpid() + step) % size
        lock = socket.socket()
        try:
            lock.bind((f"127.{number}.255.254", LOCK_PORT))
            lock.listen()
        except OSError:  # in use by another process
            lock.close()
            continue
        return number, lock
    raise RuntimeError("all ranges of loopback addresses are taken")


def claims(pod: Document) -> dict[str, str]:
    """Names of a pod's claims by volume."""
    return {
        volume["name"]: volume["persistentVolumeClaim"]["claimName"]
        for volume in pod["spec"].get("volumes", [])
        if "persistentVolumeClaim" in volume
    }


class Removed(Exception):  # noqa: N818 - no error
    """The object is gone."""


class PodLife:
    """One pod.

    Args:
        node: Its `Kubelet`.
        pod: The object as first seen.
    """

    def __init__(self, node: Any, pod: Document) -> None:
        metadata = pod["metadata"]
        self.key = (metadata["namespace"], metadata["name"])
        self._uid: str = metadata["uid"]
        self._node = node
        self._pod = pod
        self._status = PodStatus(containers=pod["spec"]["containers"])
        self._deleting = asyncio.Event()
        self._process: Process | None = None
        self._sandbox: Sandbox | None = None
        self._lost = False
        self._life: asyncio.Task[None] | None = None
        self.update(pod)

    @property
    def pid(self) -> int | None:
        """The process ID while the program is running."""
        alive = self._process is not None and self._process.returncode is None
        return self._process.pid if alive and self._process else None

    def update(self, pod: Document) -> None:
        """Apply the latest object from the API server."""
        self._pod = pod
        if pod["metadata"].get("deletionTimestamp"):
            self._deleting.set()

    async def run(self) -> None:
        """Run until the object is deleted."""
        self._life = asyncio.create_task(self._live())
        deleting = asyncio.create_task(self._deleting.wait())
        try:
            await asyncio.wait({self._life, deleting}, return_when=asyncio.FIRST_COMPLETED)
            if self._life.done() and not self._life.cancelled():
                self._life.result()
            await deleting
            if not self._lost:
                await _cancelled(self._life)
                await self._end()
        finally:
            deleting.cancel()
            await _cancelled(self._life)

    # Fault injection

    async def crash(self) -> None:
        """Kill the program."""
        assert self._process is not None
        self.kill_now()

    async def evict(self, message: str) -> None:
        """Simulate a node-pressure eviction."""
        await _cancelled(self._life)
        await self.kill()
        self._status.reason, self._status.message = "Evicted", message
        self._status.condition("DisruptionTarget", holds=True, reason="TerminationByKubelet", message=message)
        killed = terminated(137, "Error", "The container was killed by the kubelet", self._status.started or now())
        await self._report_end(killed, succeeded=False)

    async def vanish(self) -> None:
        """Stop silently, as if the node were lost. The node controller then marks the pod as not ready."""
        self._lost = True
        await _cancelled(self._life)
        await self.kill()
        self._status.node_is_lost = True
        await self._report()

    async def collect(self) -> None:
        """Remove the pod, as the pod garbage collector does for lost nodes."""
        message = "PodGC: node no longer exists"
        self._status.condition("DisruptionTarget", holds=True, reason="DeletionByPodGC", message=message)
        self._status.phase = "Failed"
        await self._report()
        await self._remove()

    def kill_now(self) -> None:
        """Kill the program without waiting."""
        with suppress(ProcessLookupError):
            if self._process is not None:
                self._process.kill()

    async def kill(self) -> None:
        """Kill the program and wait until it is gone."""
        self.kill_now()
        if self._process is not None:
            await self._process.wait()

    # Lifecycle

    async def _live(self) -> None:
        await self._schedule()
        await self._bind()
        self._status.condition("PodReadyToStartContainers", holds=True)
        await self._report()
        delay = float(self._pod["metadata"].get("annotations", {}).get(START_DELAY, 0))
        await asyncio.sleep(delay)
        container = self._status.containers[0]
        await self._pull(container["image"])
        for step in self._steps():
            if not await self._run_step(step):
                return
        while await self._run_once(container):
            await self._back_off(container)

    def _steps(self) -> list[Document]:
        return [container for container in self._pod["spec"].get("initContainers", []) if container["name"] in STEPS]

    async def _run_step(self, container: Document) -> bool:
        """Run an init container, again if the pod restarts in place, and return whether it has succeeded."""
        sandbox = self._sandbox
        assert sandbox is not None
        last: Document = {}
        while True:
            self._process = await start(container, await self._environment(container, sandbox), sandbox)
            began = now()
            self._status.state = waiting("PodInitializing")
            self._status.step(container, {"running": {"startedAt": began}}, last)
            await self._report()
            code = exit_code(await self._process.wait())
            message = termination_message(container, sandbox, code)
            end = terminated(code, "Error" if code else "Completed", message, began)
            self._status.step(container, end, last)
            if code == 0:
                return True
            if not self._restarts(code):
                await self._report_end(self._status.state, succeeded=False)
                return False
            last = end
            await self._report()
            await asyncio.sleep(PULL_SECONDS)

    async def _schedule(self) -> None:
        """Wait for a node, and report why the pod is unschedulable."""
        last_problem = None
        while problem := await self._unschedulable():
            if problem != last_problem:
                self._status.condition("PodScheduled", holds=False, reason="Unschedulable", message=problem)
                await self._report()
                last_problem = problem
            await asyncio.sleep(LOOK_SECONDS)

    async def _unschedulable(self) -> str | None:
        if self._pod["spec"].get("nodeSelector", {}).keys() - {"kubernetes.io/arch"}:  # the node has no other label
            return NO_SUCH_NODE
        for name in claims(self._pod).values():
            if await self._claim(name) is None:
                return CLAIM_NOT_FOUND.format(name)
        if not self._node.hold_gpus(self._uid, self._gpus()):
            return NO_GPUS
        return None

    def _gpus(self) -> int:
        limits = (item.get("resources", {}).get("limits", {}) for item in self._status.containers)
        return sum(int(limit.get(GPU, 0)) for limit in limits)

    async def _claim(self, name: str) -> Document | None:
        try:
            return await self._node.call("GET", path("persistentvolumeclaims", self.key[0], name))
        except Removed:
            return None

    async def _bind(self) -> None:
        body = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"name": self.key[1], "uid": self._uid},
            "target": {"kind": "Node", "name": NODE},
        }
        await self._node.call("POST", path("pods", *self.key, "binding"), body, fine=409)  # bound by an earlier attempt
        status = self._status
        status.condition("PodScheduled", holds=True)
        status.condition("Initialized", holds=True)
        status.condition("PodReadyToStartContainers", holds=False)
        status.ip, status.started = self._node.addresses.next(), now()
        self._sandbox = await self._make_sandbox(status.ip)
        await self._report()

    async def _make_sandbox(self, address: str) -> Sandbox:
        """Create a folder for the pod and a persistent one for each claim."""
        folder = self._node.folder / "pods" / f"{self.key[0]}-{self.key[1]}-{self._uid[:8]}"
        folder.mkdir(parents=True)
        volumes: dict[str, Path] = {}
        for volume, name in claims(self._pod).items():
            claim = await self._node.call("GET", path("persistentvolumeclaims", self.key[0], name))
            volumes[volume] = self._node.folder / "volumes" / claim["metadata"]["uid"]
            volumes[volume].mkdir(parents=True, exist_ok=True)
            if claim.get("status", {}).get("phase") != "Bound":
                bound = {"status": {"phase": "Bound"}}
                await self._node.call("PATCH", path("persistentvolumeclaims", self.key[0], name, "status"), bound)
        for volume in self._pod["spec"].get("volumes", []):
            if "configMap" in volume:  # without a retry: it has to exist before the pod
                found = await self._node.call("GET", path("configmaps", self.key[0], volume["configMap"]["name"]))
                place = volumes[volume["name"]] = folder / volume["name"]
                place.mkdir()
                for key, content in found.get("binaryData", {}).items():
                    (place / key).write_bytes(base64.b64decode(content))
            elif volume["name"] in STEP_VOLUMES:
                volumes[volume["name"]] = folder / volume["name"]
                volumes[volume["name"]].mkdir()
        containers = [self._status.containers[0], *self._steps()]
        mounts = [mount for container in containers for mount in container.get("volumeMounts", [])]
        mounts = [mount for mount in mounts if mount["mountPath"] != "/tmp"]  # the test's own folders are there
        return Sandbox(
            folder=folder,
            address=address,
            mounts={mount["mountPath"]: volumes[mount["name"]] for mount in mounts if mount["name"] in volumes},
        )

    async def _pull(self, image: str) -> None:
        if not image.startswith("missing/"):
            return
        error = PULL_ERROR.format(image=image)
        while True:
            self._status.state = waiting("ErrImagePull", error)
            await self._report()
            await asyncio.sleep(PULL_SECONDS)
            self._status.state = waiting("ImagePullBackOff", f'Back-off pulling image "{image}": ErrImagePull: {error}')
            await self._report()
            await asyncio.sleep(PULL_SECONDS)

    async def _run_once(self, container: Document) -> bool:
        """Run the program until it exits, and return whether to restart it."""
        sandbox = self._sandbox
        assert sandbox is not None
        self._process = await start(container, await self._environment(container, sandbox), sandbox)
        began = now()
        self._status.state = {"running": {"startedAt": began}}
        self._status.phase = "Running"
        await self._report()
        probing = asyncio.create_task(self._probe(container))
        try:
            code = exit_code(await self._process.wait())
        finally:
            await _cancelled(probing)
        end = terminated(code, "Error" if code else "Completed", termination_message(container, sandbox, code), began)
        if self._restarts(code):
            self._status.ready = False
            self._status.last = end
            return True
        await self._report_end(end, succeeded=code == 0)
        return False

    async def _environment(self, container: Document, sandbox: Sandbox) -> dict[str, str]:
        while True:
            secrets = {}
            for name in secret_names(container):
                with suppress(Removed):
                    secrets[name] = await self._node.call("GET", path("secrets", self.key[0], name))
            try:
                values = environment(container, secrets, sandbox)
                return {name: await self._resolved(value) for name, value in values.items()}
            except MissingReferenceError as error:
                self._status.state = waiting("CreateContainerConfigError", str(error))
                await self._report()
                await asyncio.sleep(LOOK_SECONDS)

    async def _resolved(self, value: str) -> str:
        """Replace each Service name in an environment value with the address of one of its pods."""
        for host in set(_SERVICE.findall(value)):
            addresses = await self._endpoints(host)
            value = value.replace(f"{host}:", f"{addresses[0]}:") if addresses else value
        while _FIRST_NODE.fullmatch(value):
            value = next(iter(await self._endpoints(value)), value)
            await asyncio.sleep(LOOK_SECONDS)
        return value

    async def _endpoints(self, host: str) -> list[str]:
        name, namespace = host.split(".")[:2]
        service = await self._node.call("GET", path("services", namespace, name))
        wanted = ",".join(f"{key}={text}" for key, text in service["spec"]["selector"].items())
        pods = await self._node.call("GET", path("pods", namespace) + f"?labelSelector={quote(wanted)}")
        return [pod["status"]["podIP"] for pod in pods["items"] if pod.get("status", {}).get("podIP")]

    def _restarts(self, code: int) -> bool:
        policy = self._pod["spec"]["restartPolicy"]
        return policy == "Always" or (policy == "OnFailure" and code != 0)

    async def _back_off(self, container: Document) -> None:
        """Start again: the first time at once, then after 1 s, 2 s, 4 s …"""
        seconds = 2.0 ** (self._status.restarts - 1) if self._status.restarts else 0.0
        self._status.restarts += 1
        if seconds:
            seconds = min(seconds, MAX_BACK_OFF_SECONDS)
            pod = f"{self.key[1]}_{self.key[0]}({self._uid})"
            message = f"back-off {seconds:g}s restarting failed container={container['name']} pod={pod}"
            self._status.state = waiting("CrashLoopBackOff", message)
            await self._report()
            await asyncio.sleep(seconds)

    async def _probe(self, container: Document) -> None:
        """Follow the readiness probe, or else the startup probe until it succeeds; at first more often."""
        probe = container.get("readinessProbe") or container.get("startupProbe")
        if probe is None:
            await self._set_ready(ready=True)
            return
        ports = {port["name"]: port["containerPort"] for port in container.get("ports", []) if "name" in port}
        get = probe["httpGet"]
        scheme = get.get("scheme", "HTTP").lower()
        url = f"{scheme}://{self._status.ip}:{ports.get(get['port'], get['port'])}{get['path']}"
        timeout = aiohttp.ClientTimeout(total=probe.get("timeoutSeconds", 1))
        failures = 0
        async with aiohttp.ClientSession(timeout=timeout) as session:
            while True:
                failures = 0 if await answers(session, url) else failures + 1
                if failures == 0:
                    await self._set_ready(ready=True)
                    if "readinessProbe" not in container:
                        return
                elif failures >= probe.get("failureThreshold", 3):
                    await self._set_ready(ready=False)
                await asyncio.sleep(probe.get("periodSeconds", 10) if self._status.ready else LOOK_SECONDS)

    async def _set_ready(self, *, ready: bool) -> None:
        if self._status.ready is not ready:
            self._status.ready = ready
            await self._report()

    async def _end(self) -> None:
        """Handle a deletion: terminate the program, kill it after the grace period, remove the object."""
        grace = self._pod["metadata"].get("deletionGracePeriodSeconds", 30)
        process = self._process
        if process is not None and process.returncode is None:
            with suppress(ProcessLookupError):
                process.terminate()
            try:
                async with asyncio.timeout(grace):
                    await process.wait()
            except TimeoutError:
                await self.kill()
        await self._remove()

    async def _remove(self) -> None:
        self._node.release_gpus(self._uid)
        body = {"gracePeriodSeconds": 0, "preconditions": {"uid": self._uid}}
        with suppress(Removed):
            await self._node.call("DELETE", path("pods", *self.key), body, fine=409)

    async def _report_end(self, state: Document, *, succeeded: bool) -> None:
        self._node.release_gpus(self._uid)
        self._status.state = state
        self._status.ready = False
        self._status.phase = "Succeeded" if succeeded else "Failed"
        await self._report()

    async def _report(self) -> None:
        """Write the pod's status. There is no other writer."""
        document = {"status": self._status.document(NODE_ADDRESS)}
        await self._node.call("PATCH", path("pods", *self.key, "status"), document)


async def _cancelled(task: "asyncio.Task[None] | None") -> None:
    """Cancel a task and wait for it, ignoring any exception."""
    if task is None:
        return
    task.cancel()
    with suppress(asyncio.CancelledError, Removed):
        await task
