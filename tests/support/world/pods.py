"""Simulated pods: their actual state and the operator's delayed view of it."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any

from fedjob_operator._core.state.actions import CreatePod, DeletePod
from fedjob_operator._core.state.observed import Cause, PodPhase, PodRole, PodView
from fedjob_protocol._codes.reasons import Reason
from tests.support.world.network import Network
from tests.support.world.simulation import Simulation

STOP_SECONDS = 2.0
"""Longest time that a pod takes to end."""
NO_ROOM = "0/1 nodes are available: 1 Insufficient nvidia.com/gpu."

PodKey = tuple[PodRole, int, int]


class SimulatedPods:
    """Starts and ends programs.

    Args:
        simulation: The virtual clock.
        network: Network that ready programs attach to.
        begin: Makes the program of a pod.
        changed: Called when the operator's view changes.
        gpus: Maximum number of concurrent clients; ``None`` for no limit.
    """

    def __init__(
        self,
        simulation: Simulation,
        network: Network,
        *,
        begin: Callable[[PodRole, int], Any],
        changed: Callable[[], None],
        gpus: int | None = None,
    ) -> None:
        self._simulation = simulation
        self._network = network
        self._begin = begin
        self._changed = changed
        self._pods: dict[PodKey, PodView] = {}
        self._programs: dict[str, Any] = {}
        self._visible: dict[PodKey, PodView] = {}
        self._count = 0
        self._gpus = gpus
        self.max_held = 0
        """Peak number of scheduled clients."""
        self.max_clients = 0
        """Peak number of clients with an existing or requested pod."""

    def visible(self) -> tuple[PodView, ...]:
        """Return the operator's slightly delayed view of the pods."""
        return tuple(self._visible.values())

    def running(self, role: PodRole) -> list[PodView]:
        """Ready pods of a role, in the order of their index."""
        ready = [view for view in self._pods.values() if view.role is role and view.phase is PodPhase.READY]
        return sorted(ready, key=lambda view: view.index)

    def begin_ready(self, slots: Iterable[tuple[PodRole, int]]) -> None:
        """Start with these programs already running, as after an operator failover."""
        for role, index in slots:
            self.create(CreatePod(role=role, index=index, ordinal=0))
        for key, view in list(self._pods.items()):
            self._become_ready(key, view.incarnation)
        self._visible = dict(self._pods)

    def create(self, action: CreatePod) -> None:
        """Create a pod unless it exists."""
        key = (action.role, action.index, action.ordinal)
        if key in self._pods:
            return
        self._count += 1
        view = PodView(
            role=action.role,
            index=action.index,
            ordinal=action.ordinal,
            incarnation=f"{action.role}-{action.index}-{action.ordinal}-{self._count}",
            phase=PodPhase.STARTING,
            since=self._simulation.now,
        )
        if self._has_room(action.role):
            self._bind(key, view)
        else:
            self._show(key, replace(view, waiting=Cause(reason=Reason.GPU_UNAVAILABLE, message=NO_ROOM)))

    def _has_room(self, role: PodRole) -> bool:
        return role is not PodRole.CLIENT or self._gpus is None or self._held() < self._gpus

    def _held(self) -> int:
        return sum(view.gpus_held for view in self._pods.values() if view.phase is not PodPhase.EXITED)

    def _bind(self, key: PodKey, view: PodView) -> None:
        """Give a pod its node."""
        held = 1 if view.role is PodRole.CLIENT else 0
        self._show(key, replace(view, waiting=None, gpus_held=held))
        self.max_held = max(self.max_held, self._held())
        self._simulation.soon(lambda: self._become_ready(key, view.incarnation), most=2.0)

    def _schedule(self) -> None:
        """Assign released GPUs to the pods that have waited longest."""
        for key, view in list(self._pods.items()):
            if view.waiting is not None and view.phase is PodPhase.STARTING and self._has_room(view.role):
                self._bind(key, view)

    def _become_ready(self, key: PodKey, incarnation: str) -> None:
        view = self._pods.get(key)
        if view is None or view.incarnation != incarnation or view.phase is not PodPhase.STARTING:
            return
        program = self._begin(view.role, view.index)
        self._programs[incarnation] = program
        self._network.attach(incarnation, program)
        ready = replace(view, phase=PodPhase.READY, since=self._simulation.now, url=f"http://{incarnation}")
        self._show(key, ready)

    def kill(self, view: PodView, reason: Reason = Reason.CRASHED) -> None:
        """Crash a program."""
        self._exit(view, Cause(reason=reason, message="exit code 1"))

    def evict(self, view: PodView) -> None:
        """End a pod as a kubelet under pressure does."""
        self._exit(view, Cause(reason=Reason.EVICTED, message="The node was low on resource", is_disruption=True))

    def _exit(self, view: PodView, end: Cause) -> None:
        key = (view.role, view.index, view.ordinal)
        self._end(view.incarnation)
        self._show(key, replace(view, phase=PodPhase.EXITED, since=self._simulation.now, url=None, exit=end))
        self._schedule()

    def restart_in_place(self, view: PodView) -> None:
        """Restart a program at the same address, with no visible change to its pod."""
        self._end(view.incarnation)
        program = self._begin(view.role, view.index)
        self._programs[view.incarnation] = program
        self._network.attach(view.incarnation, program)

    def freeze(self, view: PodView, seconds: float) -> None:
        """Make a program unresponsive for a while."""
        program = self._programs[view.incarnation]
        self._network.detach(view.incarnation)
        self._simulation.later(seconds, lambda: self._thaw(view.incarnation, program))

    def _thaw(self, incarnation: str, program: Any) -> None:
        if self._programs.get(incarnation) is program:
            self._network.attach(incarnation, program)

    def delete(self, action: DeletePod) -> None:
        """Delete this pod instance. Its program keeps running until termination completes."""
        key = (action.pod.role, action.pod.index, action.pod.ordinal)
        view = self._pods.get(key)
        if view is None or view.incarnation != action.pod.incarnation or view.phase is PodPhase.STOPPING:
            return
        self._show(key, replace(view, phase=PodPhase.STOPPING, since=self._simulation.now))
        self._simulation.soon(lambda: self._remove(key, view.incarnation), most=STOP_SECONDS)

    def _remove(self, key: PodKey, incarnation: str) -> None:
        view = self._pods.get(key)
        if view is not None and view.incarnation == incarnation:
            self._end(incarnation)
            self._show(key, None)
            self._schedule()

    def any_exists(self, *, kept: int = 0) -> bool:
        """Return whether any pod actually exists, regardless of the operator's view, beyond ``kept`` exited ones."""
        exited = sum(view.phase is PodPhase.EXITED for view in self._pods.values())
        return len(self._pods) > min(exited, kept)

    def end_all(self) -> None:
        """Stop all pods, as if their machine were lost."""
        for incarnation in list(self._programs):
            self._end(incarnation)
        self._pods.clear()
        self._visible.clear()

    def _end(self, incarnation: str) -> None:
        program = self._programs.pop(incarnation, None)
        self._network.detach(incarnation)
        if program is not None:
            program.kill()

    def _show(self, key: PodKey, view: PodView | None) -> None:
        """Change a pod; operators see it a moment later."""
        if view is None:
            self._pods.pop(key, None)
        else:
            self._pods[key] = view
        there = (PodPhase.STARTING, PodPhase.READY)
        clients = [pod for pod in self._pods.values() if pod.role is PodRole.CLIENT and pod.phase in there]
        self.max_clients = max(self.max_clients, len(clients))

        def appear() -> None:
            if self._pods.get(key) is not view:
                return  # something newer is on its way, or all are gone
            if view is None:
                self._visible.pop(key, None)
            else:
                self._visible[key] = view
            self._changed()

        self._simulation.soon(appear)
