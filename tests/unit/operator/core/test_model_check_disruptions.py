"""The model check with evictions: no schedule of them uses up a client's pods or a round's attempts."""

from dataclasses import replace
from random import Random

import pytest

from fedjob_operator._core.state.actions import DeletePod
from fedjob_operator._core.state.observed import PodRole
from tests.support.world.clients import Behaviour
from tests.support.world.simulation import Faults
from tests.support.world.world import World, check, undisturbed
from tests.unit.operator.core.test_model_check import CLUSTER, setting, unclaimed

RATES = {"evicted": 0.08, "deleted": 0.02, "operator killed": 0.01, "status conflict": 0.1, "suspended": 0.005}


class SpotWorld(World):
    """A cluster that takes pods away, but in which no program fails."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.shares_machine = False

    def _kill_programs(self):
        for view in [view for role in PodRole for view in self.pods.running(role)]:
            if self.faults.strikes("evicted"):
                self.pods.evict(view)
            elif self.faults.strikes("deleted"):
                self.pods.delete(DeletePod(pod=view))


def disruptions(rng: Random) -> Faults:
    return Faults(rng=rng, rates=RATES, budget=15)


STRICT = unclaimed().clients(3, backoffLimit=0).policy(maxAttempts=1, onQuorumLoss="Fail")
SETTINGS = [
    setting("all clients", STRICT.evaluated()),
    setting("per round", STRICT.having(clientPods="PerRound"), gpus=2),
    setting("standbys", STRICT.having(aggregator={"replicas": 3})),
]


@pytest.mark.costly
@pytest.mark.parametrize("schedules", [1, pytest.param(30, marks=pytest.mark.slow)])
@pytest.mark.parametrize("which", SETTINGS, ids=lambda which: which.name)
def test_a_job_that_allows_no_failure_survives_any_evictions(which, schedules, sampled):
    platform = replace(CLUSTER, kept_pods=3)
    which = replace(which, platform=platform, world=SpotWorld, faults=disruptions, behaviour=Behaviour(train_seconds=5))
    baseline = undisturbed(which)
    outcomes = [check(which, seed, baseline) for seed in sampled(range(schedules))]
    assert any(outcome.status.stopped_pods for outcome in outcomes)
