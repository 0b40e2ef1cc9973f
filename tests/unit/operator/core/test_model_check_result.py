"""The model check of the result: whatever is edited and whatever fails, a job delivers what a plain loop does.

A seed draws a job, its metrics, the edits with which a user continues it, and faults. FEDJOB_MODEL_CHECK_RESULTS sets
the number of seeds.
"""

import json
import os
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from random import Random
from statistics import fmean
from unittest.mock import patch

import pytest

from fedjob_client._tasks import evaluations
from fedjob_client._training.training import evaluate
from fedjob_client._training.wrappers import inner_trainer
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import resulting_metrics
from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.conditions import TERMINAL
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.state.result import resulting_model
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import a_job
from tests.support.world import measuring
from tests.support.world.simulation import Simulation, draw_faults
from tests.support.world.whole import WHOLE_RATES, InjectedError, WholeWorld
from tests.support.world.world import Setting
from tests.unit.operator.core.test_model_check import CLUSTER

SEEDS = int(os.environ.get("FEDJOB_MODEL_CHECK_RESULTS", "30"))
QUICK_SEEDS = 5
MOST_ROUNDS = 12
MOST_CLIENTS = 6
RATES = {name: rate for name, rate in WHOLE_RATES.items() if name != "trainer raised"} | {"evaluator crashed": 0.005}
LOSS = {"metric": "loss", "mode": "Min"}
SCORE = {"metric": "score", "mode": "Max"}


@dataclass(frozen=True, kw_only=True)
class Stage:
    """The job between two of its ends."""

    rounds: int
    groups: tuple[int, ...]
    """The replicas of each group."""
    table: dict
    objective: dict | None
    patience: int | None
    rate: float = 0.5


@dataclass(frozen=True, kw_only=True)
class Story:
    stages: tuple[Stage, ...]
    by_clients: bool
    period: int
    more: dict
    """Fields of the spec on which the result must not depend."""
    per_pod: int


def plain_loop(story):
    """Yield for each stage the delivered round, its metrics, the last round, and the round that is kept as the best."""
    number, best, gained_in, record_high, before = 0, None, None, None, None
    for stage in story.stages:
        goal = stage.objective or LOSS
        sign = 1 if goal["mode"] == "Max" else -1
        starts = [0, story.stages[0].groups[0], story.stages[0].groups[0] + 1, story.stages[0].groups[0] + 2]
        clients = [str(start + at) for start, count in zip(starts, stage.groups, strict=False) for at in range(count)]
        sites = clients if story.by_clients else [measuring.EVALUATOR]
        if before and (sites, stage.table) != before[:2]:
            best = gained_in = None
        if before and goal != before[2]:
            gained_in = None
        before = (sites, stage.table, goal)
        while number < stage.rounds:
            number += 1
            if number % story.period and number < stage.rounds:
                continue
            metrics = {name: fmean(stage.table[who][number][name] for who in sites) for name in ("loss", "score")}
            value = sign * metrics[goal["metric"]]
            if best is None or value > sign * best[1][goal["metric"]]:
                best = (number, metrics)
            if stage.patience and (gained_in is None or value > record_high):
                gained_in, record_high = number, value
            if stage.patience and number - gained_in >= stage.patience:
                break
        delivered, its_metrics = best if stage.objective else (number, metrics)
        yield delivered, pytest.approx(its_metrics), number, best[0]


def drawn_table(rng, scale):
    """Return metrics. Losses of another scale would look like a divergence, or like a gain that is never reached."""
    everyone = [*map(str, range(MOST_CLIENTS)), measuring.EVALUATOR]
    rounds = range(MOST_ROUNDS + 1)
    return {who: [{"loss": scale * rng.uniform(1, 2), "score": rng.random()} for _ in rounds] for who in everyone}


def drawn_story(seed):
    rng = Random(f"story of {seed}")
    objective = rng.choice([None, LOSS, SCORE, SCORE])
    patience = rng.choice([None, 2]) if objective else None
    stage = Stage(
        rounds=rng.randint(3, 4), groups=(4,), table=drawn_table(rng, 1), objective=objective, patience=patience
    )
    stages = [stage]
    for edit in rng.sample(["group", "replicas", "data", "objective", "rate"], rng.randint(1, 2)):
        changes = {
            "group": {"groups": (*stage.groups, 1)},
            "replicas": {"groups": (3, *stage.groups[1:])},
            "data": {"table": drawn_table(rng, rng.choice([0.01, 100]))},
            "objective": {"objective": rng.choice([LOSS, SCORE])},
            "rate": {"rate": 0.25},
        }[edit]
        patience = stage.patience and stage.patience + 2 + len(stages)  # so that a job that has stopped goes on
        stage = replace(stage, rounds=stage.rounds + 4, patience=patience, **changes)
        stages.append(stage)
    by_clients = rng.random() < 0.75
    kinds = [{}, {"privacy": {"secureAggregation": {}}}, {"clientPods": "PerRound"}, {"aggregator": {"replicas": 3}}]
    edits_data = any(each.table is not stages[0].table for each in stages)
    if not edits_data:  # other data show only once their client trains
        kinds.append({"roundPolicy": {"clientsPerRound": 2}})
    more = rng.choice(kinds if by_clients else [{}, kinds[3]])
    has_hosts = not more and all(each.groups[0] == 4 for each in stages) and rng.random() < 0.5
    period = rng.choice([1, 1, 2])
    return Story(stages=tuple(stages), by_clients=by_clients, period=period, more=more, per_pod=2 if has_hosts else 1)


def job_of(story, stage, file):
    common = {"trainer": f"{measuring.__name__}:Measuring", "device": "CPU", "backoffLimit": 50}
    groups = [{"name": f"site{at}", "replicas": count, **common} for at, count in enumerate(stage.groups)]
    groups[0]["clientsPerPod"] = story.per_pod
    job = a_job().with_status(term=0).rounds(stage.rounds)
    return job.having(
        data={"name": "metrics", "path": str(file)},
        clientGroups=groups,
        training={"learningRate": stage.rate},
        evaluation={"modes": ["Clients" if story.by_clients else "Evaluator"], "periodRounds": story.period},
        objective=stage.objective,
        stop={"patienceRounds": stage.patience} if stage.patience else None,
        **story.more,
    ).build()


class JumpingClock(Simulation):
    """The wall clock of a laptop that sleeps."""

    slept = timedelta()

    @property
    def now(self):
        return super().now + self.slept


class StoryWorld(WholeWorld):
    """A user who continues the job with each stage, and after each failed evaluation."""

    def __init__(self, story, seed, file):
        self._story, self._file = story, file
        file.write_text(json.dumps(story.stages[0].table))
        job = job_of(story, story.stages[0], file)
        faults = partial(draw_faults, rates=RATES)
        super().__init__(Setting(name="story", job=job, num_clients=4, platform=CLUSTER, faults=faults), seed)
        self.simulation.__class__ = JumpingClock
        self.shares_machine = False
        self.invariants.written = self.invariants.started = self.invariants.trained = lambda *_: None
        self._troubles = Random(f"troubles of {seed}")
        self._broken = None
        """The program whose evaluation fails until the job does."""
        self._disturbed = set()
        self.results = []

    def run(self):
        with patch.object(evaluations, "evaluate", self._evaluate):
            return super().run()

    def _evaluate(self, trainer, model, task):
        self._disturb(inner_trainer(trainer).who, task.round)
        return evaluate(trainer, model, task)

    def _disturb(self, who, number):
        """Give some evaluations one trouble."""
        if who == self._broken:
            raise InjectedError
        if number in self._disturbed or self._troubles.random() > (0.15 if self._story.by_clients else 0.5):
            return
        self._disturbed.add(number)
        spec = self.store.read().spec
        role = PodRole.EVALUATOR if who == measuring.EVALUATOR else PodRole.CLIENT
        match self._troubles.choice(["raises", "raises", "is killed", "sleeps", "breaks"]):
            case "is killed" if role is PodRole.CLIENT:
                views = self.pods.running(role)
                self.simulation.later(0, lambda: views and self.pods.kill(self._troubles.choice(views)))
            case "sleeps":
                self.simulation.slept += timedelta(hours=2)
            case "breaks" if spec.objective and not spec.round_policy.clients_per_round and self._has_compared():
                self._broken = who
                raise InjectedError
            case _:
                raise InjectedError

    def _has_compared(self):
        """Return whether this stage has had an evaluation, which shows who has held-out data."""
        began_after = self.results[-1][2] if self.results else 0
        return any(row.metrics and row.number > began_after for row in self.store.status.recent_rounds)

    def _begin(self, role, index):
        if self.store.status.layout:
            self._job = self.store.read()
        return super()._begin(role, index)

    def _written(self, before, after):
        super()._written(before, after)
        if after.phase not in TERMINAL or before.phase in TERMINAL:
            return
        if after.reason == Reason.EVALUATION_FAILED and self._broken:
            self._broken = None
            evaluation = self.store.read().edited_spec.evaluation
            longer = evaluation.model_copy(update={"deadline_seconds": evaluation.deadline_seconds + 1})
            self.simulation.later(5.0, lambda: self.store.edit(evaluation=longer))
            return
        assert after.phase is Phase.COMPLETE, after.message
        metrics = {metric.name: metric.value for metric in resulting_metrics(after)}
        result = resulting_model(self.store.read())
        self.results.append((result.round, metrics, after.rounds.committed, after.best and after.best.round))
        self._check_kept(after)
        if len(self.results) < len(self._story.stages):
            self.simulation.later(5.0, self._continue)

    def _check_kept(self, status):
        stores = [volume.store for volume in self.volumes if volume.store and volume.store.manifest.best]
        assert not status.best or status.best.digest in {store.manifest.best.digest for store in stores}

    def _continue(self):
        stage = self._story.stages[len(self.results)]
        self._file.write_text(json.dumps(stage.table))
        spec = job_of(self._story, stage, self._file).spec
        self.store.edit(**{name: getattr(spec, name) for name in FederatedJobSpec.model_fields if name != "suspend"})

    def end(self, error=None):
        if error or len(self.results) == len(self._story.stages):
            super().end(error)
            return
        while self.drivers:  # the loop of this platform returns once its job is finished
            self.drivers.pop().alive = False
        self.simulation.later(6.0, self._start_operator)


@pytest.mark.costly
@pytest.mark.parametrize(
    "seed", [seed if seed < QUICK_SEEDS else pytest.param(seed, marks=pytest.mark.slow) for seed in range(SEEDS)]
)
def test_the_delivered_round_its_metrics_and_the_stop_are_those_of_a_plain_loop(seed, tmp_path):
    story = drawn_story(seed)
    world = StoryWorld(story, seed, tmp_path / "metrics.json")
    outcome = world.run()
    assert world.results == list(plain_loop(story)), (outcome.status.message, world.faults.happened)
