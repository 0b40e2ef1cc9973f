"""One run of a job on the API server, with injected faults."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Literal

from tests.faults.api.stage import Stage
from tests.support.cluster.jobs import Document, a_steered_job, has_trained
from tests.support.cluster.operators import OperatorProcess, Operators
from tests.support.cluster.proxy import CALL, Call, Proxy
from tests.support.waiting import wait_until

END_SECONDS: Final = 400.0
"""Timeout of a job. On a busy machine its pods take minutes to start, and a lost event can cost another minute."""
QUIET_SECONDS: Final = 0.5
"""A job is settled after this long without writes, once its pods are gone."""
Act = Callable[[], None]
NAME = "j"
ALL = "all"
"""All three clients take part in every round, and each round is evaluated."""
SOME = "some"
"""Three of six clients take part in a round."""
CLIENTS = {ALL: 3, SOME: 6}


def manifest(which: str, folder: Path, **spec: Any) -> Document:
    """Build a job manifest.

    Args:
        which: `ALL` or `SOME`.
        folder: Folder that the trainers log to.
        spec: Overrides for the spec.
    """
    return a_steered_job(
        NAME,
        folder,
        clients=CLIENTS[which],
        evaluated=which == ALL,
        group={"backoffLimit": 10},
        **{
            "training": {"learningRate": 0.05},
            "roundPolicy": {"clientsPerRound": 3, "deadlineSeconds": 60},
            "minClients": CLIENTS[which],
            "aggregator": {"storage": {"retentionPolicy": {"whenDeleted": "Delete"}}},
            **spec,
        },
    )


@dataclass(frozen=True, slots=True)
class Moment:
    """A point in a run, identified by a request of the first operator."""

    of: Literal["write", "call"]
    """A write to the API server, or a call to a pod."""
    nth: int
    """Its number, from 1."""
    side: Literal["before", "after"] = "before"
    """Position relative to the execution of the request."""

    def __str__(self) -> str:
        return f"{self.side}-{self.of}-{self.nth}"

    def is_now(self, call: Call, side: str) -> bool:
        """Return whether a request matches this moment."""
        return self.side == side and self.nth == call.nth and (self.of == CALL) == (call.verb == CALL)


@dataclass(slots=True)
class _Trigger:
    moment: Moment
    act: Act
    cuts: bool
    is_armed: bool = True


class Run:
    """A run in progress.

    Args:
        stage: The shared test environment.
        which: The job variant.
        reach: Route from operators to pods: ``direct``, or ``api-proxy``, which uses the run's proxy.
        stack: Releases the run's resources.
    """

    def __init__(self, stage: Stage, which: str, reach: str, stack: ExitStack) -> None:
        self.stage = stage
        self.cluster = stage.cluster
        self.which = which
        self.variables: dict[str, str] = {}
        """Further environment variables of its operators."""
        self.namespace = stage.namespace()
        self.folder = stage.folder / "runs" / self.namespace
        self.folder.mkdir(parents=True)
        self.happened: list[str] = []
        """Descriptions of the injected faults."""
        self.harmed: dict[int, float] = {}
        """Wall-clock times at which pod processes were killed, by process ID."""
        self.restarts: list[tuple[float, Counter[str]]] = []
        """Monotonic time of the first operator's restart, and the request count at that time."""
        self.is_submitted = False
        self.proxies: list[Proxy] = []
        self.operators: list[OperatorProcess] = []
        self._reach = reach
        self._stack = stack
        self._triggers: list[_Trigger] = []
        self._looks: list[Callable[[], list[str]]] = []
        self._failed: list[str] = []

    # Operators

    @property
    def proxy(self) -> Proxy:
        """The first operator's API server proxy."""
        return self.proxies[0]

    @property
    def operator(self) -> OperatorProcess:
        """The first operator."""
        return self.operators[0]

    def start_operator(self, *, beside: OperatorProcess | None = None) -> OperatorProcess:
        """Start an operator of this namespace, with a proxy of its own.

        Args:
            beside: An operator to share the Lease and key with. By default it has its own, like a separate release.
        """
        proxy = self._stack.enter_context(self.cluster.proxy())
        self.proxies.append(proxy)
        proxy.before = lambda call: self._intercept(call, "before")
        proxy.after = lambda call: self._intercept(call, "after")
        operators = Operators(self.cluster, self.folder)
        operator = operators.start(self.namespace, proxy=proxy, beside=beside, reach=self._reach, **self.variables)
        self.operators.append(operator)
        self._stack.callback(operator.kill)
        return operator

    def restart_operator(self) -> None:
        """Kill the first operator and restart it immediately, like a container restart."""
        self.operator.kill()
        self.happened.append("the operator was killed")
        before = Counter(self.proxy.numbered)
        self.restarts.append((time.monotonic(), before))
        self.operator.start(wait=False)

    def seconds_to_act(self) -> float | None:
        """Return the seconds from the first operator's last restart to its first request other than a read."""
        began, before = self.restarts[-1]
        kinds = ((call, CALL if call.verb == CALL else "write") for call in self.proxy.calls if call.nth)
        # Requests of the killed operator may still be answered later.
        later = [call.at for call, kind in kinds if call.nth > before[kind]]
        return min(later) - began if later else None

    # Moments

    def at(self, moment: Moment, act: Act, *, cuts: bool = False) -> None:
        """Run an action once at a given moment, blocking the request until it completes.

        Args:
            moment: The trigger.
            act: The action.
            cuts: Whether to drop the request or its response because the caller is dead.
        """
        self._triggers.append(_Trigger(moment, act, cuts))

    async def _intercept(self, call: Call, side: str) -> bool:
        due = [trigger for trigger in self._triggers if trigger.is_armed and trigger.moment.is_now(call, side)]
        for trigger in due:
            trigger.is_armed = False
            try:
                await asyncio.get_running_loop().run_in_executor(self.stage.hands, trigger.act)
            except Exception as error:  # noqa: BLE001 - the operator must not be the one that hears of it
                self._failed.append(f"the fault at {trigger.moment} failed: {type(error).__name__}: {error}")
        return not any(trigger.cuts for trigger in due)

    def missed(self) -> list[Moment]:
        """Return the moments that were not reached because the run made fewer requests."""
        return [trigger.moment for trigger in self._triggers if trigger.is_armed]

    def catch_up(self) -> None:
        """Run the actions of the missed moments now."""
        for trigger in self._triggers:
            if trigger.is_armed:
                trigger.is_armed = False
                trigger.act()

    def at_end(self, look: Callable[[], list[str]]) -> None:
        """Register a check to run at the end."""
        self._looks.append(look)

    def problems(self) -> list[str]:
        """Return the problems found by checks other than the oracles."""
        return self._failed + [problem for look in self._looks for problem in look()]

    # The job

    def submit(self, **spec: Any) -> None:
        """Create the job, with further fields of its spec."""
        self.is_submitted = True
        self.cluster.submit(self.namespace, manifest(self.which, self.folder, **spec))

    def until_training(self, round_number: int) -> None:
        """Wait until a client is training in a round."""
        wait_until(lambda: has_trained(self.folder, round_number), f"training in round {round_number}")

    def _remaining(self) -> list[Document]:
        """Return the job's pods, except failed ones, which are kept for their logs."""
        return [pod for pod in self.cluster.pods(self.namespace, NAME) if pod["status"].get("phase") != "Failed"]

    def until_committed(self, round_number: int) -> None:
        """Wait until the status shows that a round is committed."""
        self.cluster.until_committed(self.namespace, NAME, round_number, END_SECONDS)

    def settle(self) -> Document:
        """Wait until the job is over, its clients are gone, and nothing more is written; return the resource."""
        self.cluster.until_phase(self.namespace, NAME, "Complete", "Failed", seconds=END_SECONDS)
        wait_until(lambda: len(self._remaining()) <= 1, "the release of the clients", END_SECONDS)
        wait_until(self._is_quiet, "the end of all writes", END_SECONDS)
        return self.cluster.job(self.namespace, NAME)

    def _is_quiet(self) -> bool:
        return time.monotonic() - max(call.at for call in self.writes()) > QUIET_SECONDS

    def writes(self) -> list[Call]:
        """Return all operators' writes that concern the job."""
        return [
            call for proxy in self.proxies for call in proxy.calls if call.is_write and call.namespace == self.namespace
        ]

    # Pods

    def pod_names(self, role: str | None = None) -> list[str]:
        """Return the names of the job's pods."""
        return self.cluster.pod_names(self.namespace, NAME, role)

    def kill_pod(self, name: str) -> None:
        """Kill a pod's program. The node restarts it in place."""
        self._harm(name)
        self.happened.append(f"the program of {name} was killed")
        self.cluster.crash((self.namespace, name))

    def delete_pod(self, name: str) -> None:
        """Delete a pod."""
        self._harm(name)
        self.happened.append(f"{name} was deleted")
        self.cluster.api.delete("pods", self.namespace, name)

    def _harm(self, name: str) -> None:
        with suppress(LookupError):  # it is not on the node yet
            pid = self.cluster.pid((self.namespace, name))
            if pid is not None:
                self.harmed[pid] = time.time()
