"""The operator compares the digests of its clients' rows."""

import pytest

from tests.support.builders import a_job, seen, settled


def started(digests, job):
    there = seen().aggregator().ready(0, 1, 2)
    infos = there.observed.infos
    infos = {key: info.model_copy(update={"rows_digest": digests[info.index]}) for key, info in infos.items()}
    return settled(job.accepted(), there.with_observed(infos=infos))[1].status


@pytest.mark.parametrize(("digests", "phase"), [("abc", "Running"), ([None] * 3, "Running"), ("aba", "Failed")])
def test_equal_digests_fail_the_job(digests, phase):
    status = started(digests, a_job().clients(3))
    assert status.phase == phase
    assert ("have identical data" in status.message) == (phase == "Failed")


def test_a_users_trainer_may_divide_the_files_of_one_path():
    job = a_job().having(clientGroups=[{"name": "sites", "replicas": 3, "trainer": "own:Trainer"}])
    assert started("aaa", job).phase == "Running"
