"""Start a member's training pods as one Job, wait until their programs listen, and delete them.

A *start* is one Job with its own keys. `JobLauncher.connect` looks at it again and again, and each look takes at most
one step: creating it, letting a pod pass the probe, dialling, or replacing it. So the wait can stop and resume at any
time, and outlasts an absent API server. The server reads the messages of refusals, so only the log has their details.

A look reads what watches have reported, and sends no request while nothing changes. Only the checks that must not lag
read anew: the GPUs that are taken, the NetworkPolicies, and how a pod has ended.
"""

import logging
import random
import secrets
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Final, NoReturn

from filelock import FileLock, Timeout

from fedjob_agent._pods.kubernetes import room, states
from fedjob_agent._pods.kubernetes.api import Document, NamespaceApi
from fedjob_agent._pods.kubernetes.documents import (
    JOB_LABEL,
    SLOT_LABEL,
    TRAINER,
    AgentPod,
    PodOrder,
    link_secret,
    slot_of,
    training_job,
    volumes_for,
)
from fedjob_agent._pods.kubernetes.starting import NO_LISTENER, REJECTED, StartingPods, UnfitError, listener_hosts
from fedjob_agent._pods.kubernetes.template import check_template
from fedjob_agent._pods.launcher import Ending, Launcher, PodLink, Watch
from fedjob_agent._policy.member_wait import MemberWait
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.pod_settings import PodSettings
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._federation.jobs import PodWait
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError
from fedjob_protocol.wire import printable

STARTING_PAUSE_SECONDS: Final = 0.1
WAITING_PAUSE_SECONDS: Final = 0.8
USUAL_START_SECONDS: Final = 5.0
"""After this time, the events of a pod that does not run yet are read too."""
RELEASE_SECONDS: Final = 10.0
"""The longest wait for an earlier pod to free its GPUs. That of a lost node never does."""
PARTIAL_SECONDS: Final = 60.0
"""The longest that some pods of a client hold their GPUs while they wait for the others."""
PARTIAL_PAUSE_SECONDS: Final = 60.0
"""The first pause after that. It doubles up to the next one."""
LONGEST_PARTIAL_PAUSE_SECONDS: Final = 480.0
ENDING_SECONDS: Final = 10.0
LOCK_SECONDS: Final = 0.5
LONGEST_PAUSE_SECONDS: Final = 30.0
MAX_FAILED_STARTS: Final = 3
LOG_LINES: Final = 100
LOG_BYTES: Final = 64 << 10

NO_PROGRAM: Final = (
    "pods: the training pod keeps ending before it takes the job; "
    "its image needs `python` with fedjob-client 0.5.0 or later, and the site's log has its output"
)
NO_MEMORY: Final = "pods: the training pod runs out of memory as it starts; the site has to give it more"
_FINAL_STATUSES: Final = (HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.UNPROCESSABLE_ENTITY)

_log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class _Start:
    name: str
    not_before: float
    pods: StartingPods
    reason_for_pause: MemberWait | None = None
    created_at: float | None = None
    partial_since: float | None = None

    @property
    def selector(self) -> str:
        """The label of the Job's pods."""
        return f"batch.kubernetes.io/job-name={self.name}"


class JobLauncher:
    """A `Launcher` for a site on Kubernetes."""

    def __init__(self, order: PodOrder, settings: PodSettings, environment: Mapping[str, str], lock: Path) -> None:
        """Raise `SettingsError` if the site cannot start pods. All members of a site share the file ``lock``."""
        check_template(settings)
        self._order = order
        self._selector = f"{JOB_LABEL}={order.job_uid}"
        self._settings = settings
        self._agent = AgentPod.of(environment)
        self._api = NamespaceApi(settings.service_account, environment)
        self._lock = FileLock(lock)
        self._start: _Start | None = None
        self._is_connected = False
        self._lost_starts = 0
        self._failed_starts = 0
        self._partial_starts = 0

    def connect(self, watch: Watch) -> list[PodLink]:
        """See `Launcher.connect`."""
        if self._is_connected:  # a pod takes only one connection
            self.end()
        try:
            links = self._wait_for_links(watch)
        finally:
            self._api.stop_watching()
        self._is_connected = True
        self._forget_starts()
        return links

    def ending(self) -> Ending:
        """See `Launcher.ending`."""
        if self._start is None or not self._start.pods.by_node:
            return Ending.REMOVED
        names = {pod.name for pod in self._start.pods.by_node.values()}
        gives_up_at = time.monotonic() + ENDING_SECONDS
        presumed = Ending.REMOVED  # if the API server is away too, the fault is hardly the job's
        try:
            while time.monotonic() < gives_up_at:
                with suppress(ApiError):
                    found = self._api.watched("pods", labelSelector=self._start.selector)
                    pods = [pod for pod in found if pod["metadata"]["name"] in names]
                    if worst := states.worst_ending(pods):
                        return worst[0]
                    if len(pods) < len(names):
                        return Ending.REMOVED
                    presumed = Ending.REMOVED if any(map(states.has_silent_node, pods)) else Ending.CRASHED
                self._api.wait_for_change(WAITING_PAUSE_SECONDS)
        finally:
            self._api.stop_watching()
        return presumed

    def end(self) -> None:
        """See `Launcher.end`."""
        start = self._start
        self._start = None
        self._is_connected = False
        self._api.stop_watching()
        if start is None:
            return
        start.pods.close()
        for _, pod in sorted(start.pods.by_node.items()):
            with suppress(ApiError):  # the pod is gone, or has never run
                for line in self._api.log(pod.name, pod.container, LOG_LINES, LOG_BYTES).splitlines()[-LOG_LINES:]:
                    _log.info("%s: %s", pod.name, printable(line))
        try:
            self._api.delete("jobs", start.name)
        except ApiError as error:
            _log.warning("cannot delete the Job %s yet: %s", start.name, error)

    def _wait_for_links(self, watch: Watch) -> list[PodLink]:
        while True:
            try:
                outcome = self._look()
            except UnfitError as error:
                self._refuse(str(error), error.detail)
            except ApiError as error:
                outcome = states.wait_after(str(error))
            if isinstance(outcome, list):
                return outcome
            watch(outcome)
            self._api.wait_for_change(STARTING_PAUSE_SECONDS if outcome is None else WAITING_PAUSE_SECONDS)

    def _look(self) -> list[PodLink] | MemberWait | None:
        if self._start is None:
            pause = backoff_seconds(self._lost_starts, 0.25, LONGEST_PAUSE_SECONDS) if self._lost_starts else 0
            self._start = self._new_start(pause)
        start = self._start
        if start.created_at is None:
            return self._create(start)
        job = _named(self._api.watched("jobs", labelSelector=self._selector), start.name)
        is_over = job is None or states.has_finished(job)
        read = self._api.find if is_over else self._api.watched  # the watch of pods may not have the cause yet
        pods = [pod for pod in read("pods", labelSelector=start.selector) if "deletionTimestamp" not in pod["metadata"]]
        start.pods.meet(pods)
        worst = states.worst_ending(pods)
        if job is None or is_over or worst:
            self._replace(start, *(worst or (Ending.REMOVED, None)))
            return None
        outcome = start.pods.advance(pods, slot_of(job))
        if isinstance(outcome, list):
            return outcome
        if silent := next((pod for pod in pods if start.pods.by_node[states.node_of(pod)].is_overdue), None):
            self._replace(start, Ending.CRASHED, silent)
            return None
        wait = outcome or self._wait_of(job, pods, time.monotonic() - start.created_at)
        self._limit_partial_start(start, pods, wait)
        return wait

    def _new_start(self, pause_seconds: float, reason: MemberWait | None = None) -> _Start:
        return _Start(
            name=f"training-{secrets.token_hex(5)}",
            not_before=time.monotonic() + pause_seconds,
            reason_for_pause=reason,
            pods=StartingPods(self._api, self._order.nodes, waives_isolation=self._settings.waives_isolation),
        )

    def _wait_of(self, job: Document, pods: Sequence[Document], age_seconds: float) -> MemberWait | None:
        pod = states.last_of(pods, self._order.nodes)
        events = []
        if age_seconds > USUAL_START_SECONDS and not job["spec"].get("suspend"):
            events = self._api.watched("events", fieldSelector=f"involvedObject.uid={(pod or job)['metadata']['uid']}")
        if rejection := states.rejection_of(events):
            self._refuse(REJECTED, rejection)
        return states.wait_of(job, pod, events)

    def _limit_partial_start(self, start: _Start, pods: Sequence[Document], wait: MemberWait | None) -> None:
        """Delete a Job of which only some pods have started for too long, and leave their GPUs to others for a time."""
        if not states.is_partial(pods, self._order.nodes):
            start.partial_since = None
            return
        start.partial_since = start.partial_since or time.monotonic()
        if time.monotonic() - start.partial_since < PARTIAL_SECONDS:
            return
        self._partial_starts += 1
        pause = backoff_seconds(self._partial_starts, PARTIAL_PAUSE_SECONDS, LONGEST_PARTIAL_PAUSE_SECONDS)
        pause *= random.uniform(0.5, 1)  # noqa: S311 - two clients that block each other must not return together
        _log.warning("only some pods of the Job %s have started, retrying in %.0f s", start.name, pause)
        self.end()
        reason = wait or MemberWait(cause=PodWait.START, detail="only some of its pods have started in time")
        self._start = self._new_start(pause, reason)

    def _create(self, start: _Start) -> MemberWait | None:
        """Create the Job and its Secret, once the job's earlier pods have made room."""
        if time.monotonic() < start.not_before:
            return start.reason_for_pause
        for earlier in self._api.watched("jobs", labelSelector=self._selector):
            if earlier["metadata"]["name"] != start.name:
                self._api.delete("jobs", earlier["metadata"]["name"])
        pods = self._api.watched("pods", labelSelector=self._selector)
        if not all(map(states.has_stopped, pods)) and time.monotonic() < start.not_before + RELEASE_SECONDS:
            return None
        if isinstance(lack := self._room(start, self._api.watched), MemberWait):
            return lack
        if not self._settings.waives_isolation and not listener_hosts(self._api):  # the pods would hold GPUs in vain
            return NO_LISTENER
        is_pinned = self._is_pinned()
        try:
            with self._lock.acquire(timeout=LOCK_SECONDS):  # or two members could both take the last GPU, or one slot
                slot = self._room(start, self._api.find)
                if isinstance(slot, MemberWait):
                    return slot
                wanted = training_job(
                    start.name, self._order, self._settings, self._agent, is_pinned=is_pinned, slot=slot
                )
                job = self._api.create("jobs", wanted) or self._api.get("jobs", start.name)
            if job:
                self._api.create("secrets", link_secret(job, start.pods.keys))
        except Timeout:
            return None
        except ApiRefusedError as error:
            if error.status in _FINAL_STATUSES and not states.is_over_quota(str(error)):
                self._refuse(REJECTED, str(error))
            raise
        self._api.stop_watching()  # they may not have the new Job yet
        start.created_at = time.monotonic()
        _log.info("created the Job %s for a training pod", start.name)
        return None

    def _room(self, start: _Start, read: Callable[..., list[Document]]) -> MemberWait | str | None:
        """Return what the site lacks for the Job, or else its slot if it needs one."""
        order = self._order
        if not order.gpus and order.nodes == 1:
            return None
        jobs = read("jobs", labelSelector=JOB_LABEL)
        others = [job for job in jobs if job["metadata"]["name"] != start.name]
        if order.gpus and not room.has_gpus(order, self._settings, others):
            return room.NO_GPUS
        if order.nodes == 1:
            return None
        if own := _named(jobs, start.name):  # an earlier look has not got as far as the Secret
            return slot_of(own)
        return room.free_slot(self._settings, others, read("pods", labelSelector=SLOT_LABEL)) or room.NO_SLOT

    def _is_pinned(self) -> bool:
        """Return whether the pod needs a claim that only one node can mount. The agent has mounted it already."""
        for volume in volumes_for(self._order, self._settings):
            source = volume.get("persistentVolumeClaim")
            claim = source and self._api.get("persistentvolumeclaims", source["claimName"])
            if claim and {"ReadOnlyMany", "ReadWriteMany"}.isdisjoint(claim["spec"]["accessModes"]):
                return True
        return False

    def _replace(self, start: _Start, ending: Ending, pod: Document | None) -> None:
        """End a start that has failed because of a pod. Only the pods' own failures are limited."""
        container = start.pods.by_node[states.node_of(pod)].container if pod else "pod"
        end = states.state_of(pod or {}, container).get("terminated", {})
        how = " ".join(str(end[key]) for key in ("reason", "exitCode", "message") if key in end) or ending.name.lower()
        detail = printable(f"the {container} of the Job {start.name} has ended before it was ready: {how}")
        self._lost_starts += 1
        self._failed_starts += ending is not Ending.REMOVED
        if self._failed_starts >= MAX_FAILED_STARTS:
            crash = NO_PROGRAM if container == TRAINER else REJECTED
            self._refuse(NO_MEMORY if ending is Ending.OUT_OF_MEMORY else crash, detail)
        _log.warning("%s", detail[: states.MAX_DETAIL])
        self.end()

    def _refuse(self, message: str, detail: str) -> NoReturn:
        _log.error("cannot run a training pod: %s", printable(detail)[: states.MAX_DETAIL])
        self.end()
        self._forget_starts()
        raise RefusedError(message) from None

    def _forget_starts(self) -> None:
        self._lost_starts = 0
        self._failed_starts = 0
        self._partial_starts = 0


def _named(objects: Sequence[Document], name: str) -> Document | None:
    return next((each for each in objects if each["metadata"]["name"] == name), None)


def launcher_for(mandate: Mandate, environment: Mapping[str, str]) -> Launcher:
    """Return the launcher of a job that trains in a pod; raise `SettingsError`."""
    assert mandate.pods is not None
    scope = mandate.analysis
    order = PodOrder(
        job_uid=mandate.folder.name,
        data=scope.config.data.name,
        image=scope.image,
        gpus=scope.gpus or 0,
        needs=scope.resources,
        nodes=scope.config.nodes or 1,
    )
    return JobLauncher(order, mandate.pods, environment, lock=mandate.folder.parent.with_name("pods.lock"))
