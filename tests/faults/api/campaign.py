"""Runs the fault cases of a session concurrently. Each test waits for the outcome of its case."""

import random
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from tests.faults.api.gather import gather
from tests.faults.api.run import ALL, SOME, Moment, Run
from tests.faults.api.stage import Stage
from tests.faults.evidence import Evidence

AT_ONCE: Final = 6
"""Runs that keep processors busy."""
WAITING_AT_ONCE: Final = 12
"""Runs that wait most of the time."""
REQUESTS: Final = {(ALL, "write"): 33, (ALL, "call"): 35, (SOME, "write"): 41, (SOME, "call"): 32}
"""Usual request counts of an undisturbed run. Saving the logs takes more writes if they arrive one by one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """A fault injected into a job. Cases with the same name share a run."""

    fault_class: str
    """A key of `ALLOWANCES`."""
    job: str
    """`ALL` or `SOME`."""
    arm: Callable[[Run], None]
    """Called when the first operator is ready and the job was not created yet; may create it."""
    name: str = ""
    """Identifies the case within its class."""
    reach: Literal["direct", "api-proxy"] = "direct"
    """How operators reach pods; calls can be disturbed only on their way through the API server."""
    waits: bool = False
    """Whether most of the run is waiting."""
    has_rivals: bool = False
    """Whether its operators have a Lease each, and have to wait for each other however busy the machine is."""

    def __str__(self) -> str:
        """Return the kind of case, of which a sample has at least one."""
        return f"{self.fault_class.replace(' ', '-')}-{self.job}"

    @property
    def key(self) -> str:
        """The unique name of the case."""
        return f"{self}-{self.name}".removesuffix("-")


def moments(seed: str, job: str, of: Literal["write", "call"], count: int) -> list[Moment]:
    """Return seeded fault times for a run, in order."""
    last = REQUESTS[job, of] - 4  # the last ones only release the clients
    numbers = random.Random(f"{seed} {job} {of}").sample(range(2, last), count)
    return [Moment(of, number) for number in sorted(numbers)]


def _nothing(_: Run) -> None:
    """Inject no fault."""


UNDISTURBED: Final = {
    job: Case(fault_class="undisturbed", job=job, arm=_nothing, reach="api-proxy") for job in (ALL, SOME)
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of a run."""

    evidence: Evidence
    happened: list[str]
    problems: list[str]
    missed: list[Moment]
    """Moments that the run never reached. Their faults were injected at the end."""
    writes: int
    calls: int


class Campaign:
    """Runs cases concurrently, within the machine's capacity.

    Args:
        stage: The shared test environment.
        cases: All cases, in the order in which tests request them.
    """

    def __init__(self, stage: Stage, cases: Iterable[Case]) -> None:
        self._stage = stage
        self._busy = ThreadPoolExecutor(AT_ONCE)
        self._waiting = ThreadPoolExecutor(WAITING_AT_ONCE)
        self._outcomes: dict[str, Future[Outcome]] = {}
        for case in UNDISTURBED.values():
            # Run alone: on a busy machine, clients become ready one by one, each causing a write.
            self._outcomes[case.key] = self._busy.submit(self._run, case)
            wait([self._outcomes[case.key]])
        for case in cases:
            pool = self._waiting if case.waits else self._busy
            self._outcomes[case.key] = pool.submit(self._run, case)

    def close(self) -> None:
        """Cancel the cases that have not started."""
        for pool in (self._busy, self._waiting):
            pool.shutdown(cancel_futures=True)

    def outcome(self, case: Case) -> Outcome:
        """Wait for a case to finish."""
        return self._outcomes[case.key].result()

    def _run(self, case: Case) -> Outcome:
        with ExitStack() as stack:
            run = Run(self._stage, case.job, case.reach, stack)
            if case.has_rivals:
                run.variables["PYTHONPATH"] = str(Path(__file__).with_name("patient"))
            run.start_operator()
            case.arm(run)
            if not run.is_submitted:
                run.submit()
            job = run.settle()
            missed = run.missed()
            if missed:
                run.catch_up()
                job = run.settle()
            calls = max((call.nth for call in run.proxy.calls if call.verb == "call"), default=0)
            writes = max((call.nth for call in run.writes()), default=0)
            return Outcome(
                evidence=gather(run, job),
                happened=run.happened,
                problems=run.problems(),
                missed=missed,
                writes=writes,
                calls=calls,
            )
