"""The model check with `spec.results`: whatever crashes, a job is Complete only with its results written."""

from dataclasses import replace
from functools import partial
from unittest.mock import Mock

import pytest

from fedjob_operator._api.results import receipt
from fedjob_operator._api.spec import Results
from fedjob_operator._api.status import training_end
from fedjob_operator._api.types import Phase, ResultsState
from fedjob_operator._core.decide import decide
from fedjob_operator._core.state.actions import CreatePod, DeletePod
from fedjob_operator._core.state.observed import Cause, PodRole
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import JobState
from tests.support.world.federation import FederationWorld
from tests.support.world.invariants import require
from tests.support.world.simulation import STANDBY_RATES, Faults, exactly, no_faults
from tests.support.world.world import World, check, undisturbed
from tests.unit.operator.core.federation.test_federation import PLAIN, completed, world_of
from tests.unit.operator.core.test_model_check import CLUSTER, setting, unclaimed

DESTINATION = {"url": "s3://bucket/runs"}
WRITER_RATES = dict.fromkeys(("writer killed", "writer evicted", "writer deleted", "destination edited"), 0.2)


class DeliveringWorld(World):
    """A world whose writers end with their receipt after a while, if their aggregator has all rounds."""

    write_seconds = 2.0

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options, decide_=self._deciding)
        self.shares_machine = False
        self._writer_tasks = {}
        self._done = set()

    def _deciding(self, job, *arguments, **options):
        step = decide(job, *arguments, **options)
        for action in step.actions:
            if isinstance(action, CreatePod) and action.role is PodRole.RESULTS:
                earlier, _ = self._writer_tasks.get(action.ordinal, (job.status.results, None))
                require(receipt(earlier) == receipt(job.status.results), "two tasks have one pod")
                self._writer_tasks[action.ordinal] = job.status.results, action.aggregator_url
        return step

    def _slots(self):
        return ()

    def _begin(self, role, index):
        if role is not PodRole.RESULTS:
            return super()._begin(role, index)
        self.simulation.later(self.write_seconds, self._end_writers)
        return Mock()

    def _end_writers(self):
        for view in self.pods.running(PodRole.RESULTS):
            results, url = self._writer_tasks[view.ordinal]
            if self.faults.strikes("destination edited"):
                self.store.edit(results=Results(url=f"s3://bucket/{view.incarnation}"))
            if self.faults.strikes("writer evicted"):
                self.pods.evict(view)
            elif self.faults.strikes("writer deleted"):
                self.pods.delete(DeletePod(pod=view))
            elif self.faults.strikes("writer killed") or (results.training_end and not self._has_all_rounds(url)):
                self.pods.kill(view)
            else:
                self._done.add((results.state, results.url))
                self.pods._exit(view, Cause(reason=Reason.WRITTEN, message=receipt(results)))

    def _has_all_rounds(self, url):
        volumes = [self.volumes[view.index] for view in self.pods.running(PodRole.AGGREGATOR) if view.url == url]
        return any(len(volume.records()) > self.store.status.rounds.committed for volume in volumes)

    def _written(self, before, after):
        # An edit just after the end, such as a suspension, still reaches the record of the spec.
        super()._written(before.model_copy(update={"accepted_spec": after.accepted_spec}), after)
        if after.start_time and not before.start_time:
            require((ResultsState.CHECKING, after.results.url) in self._done, "the job started without a check")
        if after.phase is Phase.COMPLETE or after.completion_time:
            require((ResultsState.WRITING, after.results.url) in self._done, f"no results: {after.message}")


JOB = unclaimed().clients(2).rounds(1).having(results=DESTINATION)
JOBS = {
    "one aggregator": JOB,
    "per round": JOB.having(clientPods="PerRound"),
    "standbys": JOB.evaluated().having(aggregator={"replicas": 3}),
}


def delivering(name):
    return setting(name, JOBS[name], platform=replace(CLUSTER, kept_pods=3), world=DeliveringWorld)


def faults_after(commits, rng):
    rates = {**STANDBY_RATES, **WRITER_RATES, "aggregator killed": 0.1, "operator killed": 0.05}
    return Faults(rng=rng, rates=rates, budget=8, quiet_rounds=commits)


@pytest.mark.costly
@pytest.mark.parametrize("schedules", [1, pytest.param(20, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", JOBS)
def test_results_are_written_whatever_fails(name, schedules, sampled):
    which = delivering(name)
    baseline = undisturbed(which)
    for seed in sampled(range(schedules)):
        check(which, seed, baseline, faults=partial(faults_after, 0 if seed % 3 == 1 else 2))


@pytest.mark.slow
def test_the_operator_may_die_at_each_step():
    which = delivering("one aggregator")
    world = DeliveringWorld(which, 0, faults=no_faults)
    baseline = world.run()
    for nth in range(1, world.faults.opportunities["operator killed"] + 1):
        check(which, 0, baseline, faults=exactly([("operator killed", nth)]))


class DeliveringFederation(DeliveringWorld, FederationWorld):
    def _written(self, before, after):
        self.invariants.written(before, after)  # a federation's world allows no pod before the admission
        if training_end(after):
            self.write_seconds = 200.0


@pytest.mark.slow
def test_a_slow_destination_frees_the_sites_which_get_their_results_afterwards():
    world = DeliveringFederation(world_of(PLAIN.having(results=DESTINATION)).setting, 0, faults=no_faults)
    assert completed(world).status.results.state is ResultsState.WRITTEN
    assert JobState.PAUSED in world.hub.states
