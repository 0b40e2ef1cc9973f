"""A whole job in a simulated world."""

import asyncio
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any
from unittest.mock import patch

from fedjob_aggregator._rounds import machine as round_machine
from fedjob_aggregator._rounds import transition
from fedjob_aggregator._service import rounds as service
from fedjob_operator import _reconcile as reconcile
from fedjob_operator._api.resolve import has_on_demand_pods
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import ConditionType, Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.decide import decide
from fedjob_operator._core.scheduling.leadership import replica_name
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_operator._core.state.context import LOCAL, Platform, Step
from fedjob_operator._core.state.inventory import leading_index
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._ports import Hub, Programs
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.secure_api import SumName
from fedjob_protocol.aggregator_api import RoundRecord
from tests.support.virtual_time import run
from tests.support.world.aggregator import SimulatedAggregator, Volume, simulated_edges
from tests.support.world.clients import Behaviour, SimulatedClient, SimulatedEvaluator
from tests.support.world.driver import Driver, Store
from tests.support.world.invariants import Invariants, first_violation_raised
from tests.support.world.network import Network
from tests.support.world.pods import SimulatedPods
from tests.support.world.simulation import Fault, Faults, Simulation, draw_faults, exactly, no_faults, shrunk

MAX_STEPS = 5_000
"""Steps of the operators: a schedule takes about a hundred."""
LIMIT_SECONDS = 36_000.0
"""Virtual time after which a job that is not finished never will be."""
Decide = Callable[..., Step]


@dataclass(frozen=True, slots=True, kw_only=True)
class Setting:
    """One kind of job that schedules are drawn for."""

    name: str
    job: FederatedJob
    num_clients: int
    behaviour: Behaviour = field(default_factory=Behaviour)
    spare: int = 0
    """Clients that may be lost for good."""
    reaches: frozenset[str] = frozenset()
    """Events that at least some schedules of this kind must cover."""
    is_fixed: bool = True
    """Whether all selected clients eventually report, so that every schedule yields the same model."""
    platform: Platform = LOCAL
    """The platform that runs the job."""
    raised_to: int | None = None
    """Higher round count that a user sets during training."""
    gpus: int | None = None
    """Maximum number of concurrent clients; ``None`` for no limit."""
    faults: Callable[[Random], Faults] = draw_faults
    """Fault generator."""
    world: "type[World] | None" = None
    """A subclass that runs it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of a schedule."""

    status: FederatedJobStatus
    records: tuple[RoundRecord, ...]
    faults: tuple[Fault, ...]
    finished: bool
    revealed: frozenset[SumName] = frozenset()
    """The attempts at secure sums for which a party has sent its seed."""
    trainings: frozenset[tuple[int, int]] = frozenset()
    """Round and client of each training by a real trainer."""

    @property
    def chain(self) -> tuple[str, ...]:
        """The digests of all models."""
        return tuple(record.digest for record in self.records)

    @property
    def contributors(self) -> tuple[tuple[int, ...], ...]:
        """The contributors of each model."""
        return tuple(tuple(item.client for item in record.contributors) for record in self.records)


class World:
    """One schedule of one job.

    Args:
        setting: The job.
        seed: Seed for all random choices.
        faults: Fault generator that overrides the setting's.
        machine: The aggregator's rules; a test may break them.
        decide_: The operator's rules; a test may break them.
        store: Keeps the resource; a test may break its rules.
    """

    aggregator_class = SimulatedAggregator
    programs: Programs | None = None
    """Makes the operator's calls, if they are requests of HTTP."""

    def __init__(
        self,
        setting: Setting,
        seed: int,
        *,
        faults: Callable[[Random], Faults] | None = None,
        machine: Callable[..., transition.Step] = round_machine.step,
        decide_: Decide = decide,
        store: type[Store] = Store,
    ) -> None:
        self.simulation = Simulation(seed)
        rng = self.simulation.rng
        # A separate generator keeps the schedule identical up to the first fault that shrinking removes.
        self.faults = (faults or setting.faults)(Random(f"faults of {seed}"))
        self._moments = Random(f"moments of {seed}")
        self.setting = setting
        self.volumes = [self._new_volume(index) for index in range(setting.job.spec.aggregator.replicas)]
        self.network = Network(self.simulation, self.faults)
        self.invariants = Invariants(setting.job, num_clients=setting.num_clients, on_commit=self._committed)
        self.store = store(setting.job, self.faults, written=self._written, edited=self._edited)
        self.pods = SimulatedPods(
            self.simulation, self.network, begin=self._begin, changed=self._pods_changed, gpus=setting.gpus
        )
        self._machine = machine
        self._lost: set[int] = set()
        """Aggregators that lost their volume and do not hold everything yet."""
        self._decide = decide_
        self._seed = seed
        self.drivers: list[Driver] = []
        self._boots = 0
        self.steps = 0
        self.shares_machine = rng.random() < 0.5
        """Whether all programs exit with the operator, as in ``fedjob run``."""

    def run(self) -> Outcome:
        """Run the schedule.

        Raises:
            AssertionError: An invariant was violated.
        """
        random.seed(self._seed)  # the loop's back-off has jitter
        with (
            patch.object(reconcile, "decide", self._decide),
            patch.object(service, "step", self._machine),
            simulated_edges(self.network),
            first_violation_raised(),
        ):
            return run(self._run())

    async def _run(self) -> Outcome:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(
            lambda _, context: self.end(context.get("exception") or AssertionError(context["message"]))
        )
        self._over = loop.create_future()
        if self.simulation.rng.random() < 0.75:
            self.pods.begin_ready(self._slots())
        self._start_operator()
        self._strike()
        finished, _ = await asyncio.wait({self._over}, timeout=LIMIT_SECONDS)
        self.pods.end_all()
        for done in finished:
            done.result()
        return self.outcome(finished=bool(finished))

    def count_step(self) -> None:
        """Count an operator step, and fail if the operator never finishes."""
        self.steps += 1
        if self.steps > MAX_STEPS:
            self.end(AssertionError(f"the operators took {self.steps} steps"))

    def end(self, error: BaseException | None = None) -> None:
        """End the schedule because the job finished or an error occurred."""
        if self._over.done():
            return
        if error is None:
            self._over.set_result(None)
        else:
            self._over.set_exception(error)

    def _slots(self) -> Iterator[tuple[PodRole, int]]:
        for index in range(len(self.volumes)):
            yield PodRole.AGGREGATOR, index
        if has_on_demand_pods(self.setting.job.spec):
            return
        for index in range(self.setting.num_clients):
            yield PodRole.CLIENT, index
        if needs_evaluator(self.setting.job):
            yield PodRole.EVALUATOR, 0

    def outcome(self, *, finished: bool) -> Outcome:
        """Return the result of the schedule."""
        return Outcome(
            status=self.store.status,
            records=tuple(self._kept()),
            faults=tuple(self.faults.happened),
            finished=finished,
        )

    def _kept(self) -> list[RoundRecord]:
        """Return the leader's state, or the most complete replica's if the leader just lost its volume."""
        leader = self.volumes[leading_index(self.store.read())]
        return max((volume.records() for volume in (leader, *self.volumes)), key=len)

    # Operators

    def new_hub(self) -> Hub | None:
        """Return an operator's way to the hub, if there is one."""
        return None

    def _start_operator(self) -> None:
        self.drivers.append(Driver(self, self.setting.platform))

    def operator_died(self, driver: Driver) -> None:
        """Start another one after a while."""
        self.drivers.remove(driver)
        if self.shares_machine:
            self.pods.end_all()
        if not self.drivers:
            self.simulation.soon(self._start_operator, most=30.0)

    def _written(self, before: FederatedJobStatus, after: FederatedJobStatus) -> None:
        self.invariants.written(before, after)

    def _pods_changed(self) -> None:
        for driver in self.drivers:
            driver.wake()

    def _edited(self) -> None:
        for driver in list(self.drivers):
            driver.changed()

    # Programs

    def _begin(self, role: PodRole, index: int) -> Any:
        self._boots += 1
        match role:
            case PodRole.AGGREGATOR:
                return self.aggregator_class(
                    self.simulation,
                    self.faults,
                    self.volumes[index],
                    boot_id=f"boot-{self._boots}",
                    invariants=self.invariants,
                    replica=self._replica_name(index),
                    algorithm=self.setting.job.spec.strategy.name,
                )
            case PodRole.CLIENT:
                return SimulatedClient(
                    self.simulation,
                    self.network,
                    index=index,
                    behaviour=self.setting.behaviour,
                    trained=self._trained(f"boot-{self._boots}", index),
                    raises=self._raises,
                )
            case PodRole.EVALUATOR:
                return SimulatedEvaluator(self.simulation, self.setting.behaviour)

    def _replica_name(self, index: int) -> str | None:
        return None if self.setting.job.spec.aggregator.replicas == 1 else replica_name(index)

    def _new_volume(self, index: int) -> Volume:
        return Volume(self._replica_name(index) or "the aggregator")

    def _committed(self, record: RoundRecord) -> None:
        self.faults.quiet_rounds -= 1
        if record.round == 1 and self.setting.raised_to is not None:
            self.store.edit(rounds=self.setting.raised_to)

    def _trained(self, boot: str, index: int) -> Callable[[int], None]:
        return lambda number: self.invariants.trained(boot, index, number)

    def _raises(self) -> bool:
        """Return whether a trainer should raise now. It never does in its last attempt."""
        current = self.store.status.current_round
        attempts = self.setting.job.spec.round_policy.max_attempts
        return current is not None and current.repeats < attempts - 1 and self.faults.strikes("trainer raised")

    # Fault injection

    def _strike(self) -> None:
        """Inject crashes periodically."""
        if self.faults.budget > 0:
            self._kill_programs()
            self._double_operator()
            self._suspend()
            self._edit_deadline()
            self.simulation.later(self._moments.random(), self._strike)

    def _kill_programs(self) -> None:
        for view in self.pods.running(PodRole.AGGREGATOR):
            if self.faults.strikes("aggregator killed"):
                self.pods.kill(view)
            elif self.faults.strikes("aggregator restarted in place"):
                self.pods.restart_in_place(view)
            elif self._may_lose(view.index) and self.faults.strikes("volume lost"):
                self.pods.kill(view)
                self.volumes[view.index] = self._new_volume(view.index)
                self._lost.add(view.index)
            elif len(self.volumes) > 1 and self.faults.strikes("aggregator frozen"):
                self.pods.freeze(view, self.simulation.rng.random() * 60.0)
        limit = self.setting.job.spec.client_groups[0].backoff_limit
        for view in self.pods.running(PodRole.CLIENT):
            is_last = view.ordinal >= limit
            if is_last and view.index >= self.setting.spare:
                continue
            if self.faults.strikes("client killed"):
                self.pods.kill(view)
            elif self.faults.strikes("data away"):
                self.pods.kill(view, Reason.DATA_ERROR)
        for view in self.pods.running(PodRole.EVALUATOR):
            if view.ordinal < 3 and self.faults.strikes("evaluator killed"):
                self.pods.kill(view)

    def _may_lose(self, index: int) -> bool:
        """Return whether a volume may be lost. The guarantee covers one loss at a time, until it is restored.

        Restoring includes a round that is not committed yet, since the lost volume may have acknowledged it.
        """
        held = [volume.store and volume.store.manifest.committed for volume in self.volumes]
        newest = max(filter(None, held), key=lambda info: info.round, default=None)
        self._lost = {lost for lost in self._lost if held[lost] != newest}
        return len(self.volumes) > 1 and self._lost <= {index}

    def _double_operator(self) -> None:
        """Start a second operator while the first keeps running for a while, unaware of the takeover."""
        if self.shares_machine or len(self.drivers) != 1 or not self.faults.strikes("operator doubled"):
            return
        zombie = self.drivers[0]
        self._start_operator()
        self.simulation.later(self.simulation.rng.random() * 20.0, zombie.kill)

    def _suspend(self) -> None:
        """Suspend the job and resume it after a while."""
        if self.store.read().spec.suspend or not self.faults.strikes("suspended"):
            return
        self.store.edit(suspend=True)
        self.simulation.later(self.simulation.rng.random() * 30.0, self._resume)

    def _edit_deadline(self) -> None:
        """Change the deadline, so that a reopened attempt differs from the open one."""
        if self.faults.strikes("deadline edited"):
            policy = self.store.read().spec.round_policy
            changed = policy.model_copy(update={"deadline_seconds": policy.deadline_seconds + 1})
            self.store.edit(round_policy=changed)

    def _resume(self) -> None:
        condition = self.store.status.condition(ConditionType.SUSPENDED)
        if self.store.status.phase is Phase.SUSPENDED and condition and self.drivers:
            seconds = (self.simulation.now - condition.last_transition_time).total_seconds()
            self.invariants.suspended(seconds, has_pods=self.pods.any_exists(kept=self.setting.platform.kept_pods))
        self.store.edit(suspend=False)


def undisturbed(setting: Setting) -> Outcome:
    """Run the schedule without faults."""
    return (setting.world or World)(setting, 0, faults=no_faults).run()


class FailedScheduleError(AssertionError):
    """A schedule violated an invariant. The message identifies the schedule."""

    def __init__(self, message: str, faults: Sequence[Fault]) -> None:
        super().__init__(message)
        self.faults = tuple(faults)


def check(setting: Setting, seed: int, baseline: Outcome, **rules: Any) -> Outcome:
    """Run one schedule and check its outcome. On failure, shrink it to the fewest faults.

    Args:
        setting: The job.
        seed: The schedule.
        baseline: Outcome of the schedule without faults.
        rules: Extra arguments for `World`: other faults, broken rules.

    Raises:
        FailedScheduleError: An invariant was violated.
    """
    try:
        return play(setting, seed, baseline, **rules)
    except FailedScheduleError as error:
        raise explained(error, setting, seed, baseline, **rules) from error


def play(setting: Setting, seed: int, baseline: Outcome, **rules: Any) -> Outcome:
    """Run like `check`, but skip shrinking, which takes at least one extra run per fault."""
    world = (setting.world or World)(setting, seed, **rules)
    title = f"{setting.name}, seed {seed}"
    try:
        outcome = world.run()
        # A client whose data is unavailable past the round's deadline does not report, so others are selected.
        has_waited = any(fault.name == "data away" for fault in world.faults.happened)
        setting = replace(setting, is_fixed=setting.is_fixed and not has_waited)
        check_outcome(setting, outcome, baseline, title=title)
    except Exception as error:
        message = f"{title}: {type(error).__name__}: {error}; {world.faults.happened}"
        raise FailedScheduleError(message, world.faults.happened) from error
    return outcome


def explained(
    error: FailedScheduleError, setting: Setting, seed: int, baseline: Outcome, **rules: Any
) -> FailedScheduleError:
    """Describe a failed schedule with only the faults needed to fail it, and how to replay it."""
    found = error

    def fails(faults: Sequence[Fault]) -> bool:
        nonlocal found
        try:
            play(setting, seed, baseline, **{**rules, "faults": exactly(faults)})
        except FailedScheduleError as smaller:
            found = smaller
            return True
        return False

    faults = shrunk(error.faults, fails)
    repeat = f"play(setting, {seed}, baseline, faults=exactly({[tuple(fault) for fault in faults]}))"
    return FailedScheduleError(f"{len(faults)} of {len(error.faults)} faults do it: {repeat}: {found}", faults)


def check_outcome(setting: Setting, outcome: Outcome, baseline: Outcome, *, title: str) -> None:
    """Check the final invariants of a schedule.

    Raises:
        AssertionError: An invariant was violated.
    """
    story = f"{title}: {outcome.status.phase}: {outcome.status.message}"
    assert outcome.finished, f"never finished: {story}"
    assert outcome.status.phase is Phase.COMPLETE, story
    committed = [record.round for record in outcome.records]
    assert committed == list(range(len(baseline.records))), (
        f"{committed} instead of {len(baseline.records)} rounds: {story}"
    )
    if setting.is_fixed or outcome.contributors[1:] == baseline.contributors[1:]:
        assert outcome.chain == baseline.chain, f"model differs from the fault-free run: {story}"
    assert outcome.records[0].survey == baseline.records[0].survey, f"the survey differs: {story}"
    if setting.is_fixed and not needs_evaluator(setting.job):
        metrics, expected = ([record.metrics for record in each.records] for each in (outcome, baseline))
        assert metrics == expected, f"the clients' metrics are {metrics}, not {expected}: {story}"
