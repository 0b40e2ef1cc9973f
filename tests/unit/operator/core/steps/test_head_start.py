"""Which jobs begin the next round while the evaluator works."""

from dataclasses import replace

import pytest

from fedjob_operator._api.status_models import Metric
from fedjob_operator._api.status_pods import Images
from fedjob_operator._core.state.actions import OpenRound, StartTask
from fedjob_operator._core.state.context import LOCAL, Platform
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import RoundView
from tests.support.builders import BOOT, a_job, of_type, only, pod, record, seen, settled

JOB = a_job().rounds(5).evaluated()
CLUSTER = Platform(images=Images(client="client:1", aggregator="aggregator:1"))
NOISE = {"differential": {"unit": "Client", "noiseMultiplier": 2, "clipNorm": 1, "maxEpsilon": 1000, "delta": 1e-5}}
PRIVATE = JOB.having(privacy=NOISE, strategy={"weighting": "Uniform"})


def committed(number=2):
    what = seen().aggregator(committed=number - 1).ready(0, 1, 2).evaluator()
    return what.round(number, RoundState.COMMITTED, record=record(number, 0, 1, 2, expects_evaluation=True))


def holding(what, participants):
    view = RoundView(round=3, state=RoundState.OPEN, term=1, attempt=1, boot_id=BOOT, held_for=participants)
    replicas = {key: replace(replica, held=view) for key, replica in what.observed.replicas.items()}
    return what.with_observed(replicas=replicas)


def openings(job, what=None, *, number=2, platform=LOCAL, **status):
    job = job.in_round(number, 0, 1, 2).with_status(**{"metrics": (Metric(name="accuracy", value=0.5),)} | status)
    job, decision = settled(job, what or committed(number), platform=platform)
    assert job.status.reason == "Evaluating", job.status.message
    return of_type(decision, OpenRound)


@pytest.mark.parametrize("job", [JOB, JOB.objective(), PRIVATE], ids=["plain", "objective", "noise"])
def test_the_next_round_is_opened_as_held(job):
    (opening,) = openings(job)
    assert (opening.round, opening.spec.base.round, opening.spec.is_held) == (3, 2, True)


@pytest.mark.parametrize(
    "job",
    [
        JOB.rounds(2),
        JOB.evaluated(modes=["Evaluator", "Clients"]),
        PRIVATE.objective(),
        JOB.objective().having(model={"name": "mlp", "exclude": ["b1"]}),
    ],
    ids=["last round", "clients evaluate", "noise that may be dropped", "personal layers that may be dropped"],
)
def test_these_jobs_wait_for_the_evaluation(job):
    assert openings(job) == []


def test_the_first_evaluation_may_fail_the_job_so_no_budget_is_spent_before_it():
    assert openings(PRIVATE, metrics=()) == []


def test_an_evaluator_on_a_gpu_works_alone_only_where_it_shares_that_with_a_client():
    what = committed()
    key = pod(PodRole.EVALUATOR).incarnation
    infos = what.observed.infos
    on_gpu = what.with_observed(infos={**infos, key: infos[key].model_copy(update={"backend": "gpu"})})
    assert openings(JOB, on_gpu) == []
    assert openings(JOB, on_gpu, platform=CLUSTER)


@pytest.mark.parametrize(("held_for", "tasks"), [((0, 1, 2), 3), ((0, 1), 0)])
def test_tasks_go_only_to_the_participants_that_the_aggregator_holds(held_for, tasks):
    job, decision = settled(JOB.in_round(2, 0, 1, 2), holding(committed(), held_for))
    assert len(of_type(decision, StartTask)) == tasks
    assert job.status.message == "round 2 is committed and being evaluated; round 3 has begun"


def test_the_stored_intent_releases_the_round():
    what = holding(committed(), (0, 1, 2))
    opening = only(settled(JOB.in_round(3, 0, 1, 2), what)[1], OpenRound)
    assert (opening.round, opening.spec.attempt, opening.spec.is_held) == (3, 1, False)
