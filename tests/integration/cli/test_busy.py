"""The status of a real run accounts for all the time of its pods, and for the training that the trainers log."""

import pytest

from bench.busy.runs import group, running
from tests.support.runs import Folder, fedjob

JOBS = {
    "workers": {"roundPolicy": {"clientsPerRound": 4}, "clientGroups": [group("all", 12, clientsPerPod=4)]},
    "masks": {
        "privacy": {"secureAggregation": {}},
        "strategy": {"weighting": "Examples"},
        "clientGroups": [group("all", 3)],
    },
}


@pytest.mark.slow
@pytest.mark.parametrize("name", JOBS)
def test_the_status_agrees_with_the_trainers_and_the_round_log(name):
    with running({"rounds": 3, **JOBS[name]}, {"all": 0.2}) as run:
        run.wait_for(lambda: run.process.poll() == 0, "the job to complete")
        logged = sum(each.ended - each.began for each in run.trainings() if each.ended)
        use = run.status().utilization
        first, *rounds = Folder(run.folder / "run").rounds()
        described = fedjob("describe", "run", cwd=run.folder).stdout
    assert (use.rounds, use.unknown_rounds) == (3, 0)
    reported = sum(item.train_seconds for record in rounds for item in record.contributors)
    assert logged <= use.training_seconds == pytest.approx(reported, abs=1e-4)
    pod_seconds = 3 * (rounds[-1].committed_at - first.committed_at).total_seconds()
    assert use.training_seconds + sum(wait.seconds for wait in use.waits) == pytest.approx(pod_seconds, rel=0.01)
    assert f"busy:     {use.busy:.0%} of the " in described
