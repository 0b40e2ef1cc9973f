"""Real members in a secure sum whose groups train differently."""

import pytest

from fedjob_client._secure.group_training import check_own_training
from fedjob_client._secure.job import SecureJob
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig
from tests.support.builders import chain_digest
from tests.support.parties import SECURE, serving

ALLOWED = ["UnequalTraining"]


def groups(last_epochs=4):
    """The first two clients train for one epoch."""
    first = {"first": 0, "count": 2, "epochs": 1, "batchSize": 32}
    return [first, first | {"first": 2, "count": 1, "epochs": last_epochs}]


def a_config(**fields):
    names = {"jobUid": "job", "jobName": "job", "name": "north", "model": {"name": "own"}, "data": {"name": "own"}}
    return ClientConfig.model_validate(names | {"privacy": SECURE} | fields)


@pytest.mark.costly
async def test_parties_with_their_own_values_commit_a_round(tmp_path):
    async with serving(tmp_path, allow=ALLOWED) as server:
        await server.join(groupTraining=groups())
        await server.open()
        roster = (await server.train({2: {"config": {"epochs": 4}}}))["roster"]
        assert (await server.unmask(await server.seeds(roster)))["record"]["round"] == 1


async def test_a_site_that_requires_masks_refuses_unequal_values(tmp_path):
    async with serving(tmp_path, allow=[]) as server:
        answer = await server.members[0].join(0, groupTraining=groups())
    assert "add `allow: [UnequalTraining]` to this rule at all sites" in answer["detail"]


@pytest.mark.costly
@pytest.mark.parametrize("config", [{}, {"epochs": 5}, {"epochs": 4, "batchSize": 1}, {"epochs": 4, "localSteps": 1}])
async def test_a_party_refuses_a_task_with_other_values_than_its_group_has(tmp_path, config):
    async with serving(tmp_path, allow=ALLOWED) as server:
        await server.join(groupTraining=groups())
        await server.open()
        answer = await server.members[2].call("POST", "/v1/steps", server.task(2) | {"config": config})
    assert "client 2 has 4 epochs in batches of 32, but its task has" in answer["detail"]


@pytest.mark.costly
@pytest.mark.parametrize("told", [{"groupTraining": groups(5)}, {}])
async def test_a_peer_that_was_told_other_values_hides_nobody(tmp_path, told):
    async with serving(tmp_path, allow=ALLOWED) as server:
        await server.join(groupTraining=groups())
        await server.members[2].join(2, **told)
        await server.open()
        roster = (await server.train({2: {"config": {"epochs": 5}}}))["roster"]
        assert "party 2 has another job, model, attempt or other settings" in (await server.mask(roster, 0))["message"]


@pytest.mark.parametrize(
    ("client", "batch_size", "problem"), [(0, 8, "batches of 32, not of 8"), (3, 32, "lack client")]
)
def test_an_evaluation_is_held_to_the_values_too(client, batch_size, problem):
    origin = {"round": 1, "digest": chain_digest(1), "modelUrl": "http://127.0.0.1/model"}
    question = {"batchSize": batch_size}
    task = StepTask(job_uid="job", purpose="Evaluation", round=1, clients=[client], origin=origin, question=question)
    with pytest.raises(Refusal, match=problem):
        check_own_training(a_config(groupTraining=groups()), task)


def test_a_job_without_the_values_has_the_context_of_release_0_4():
    job = SecureJob(config=a_config(), party=None, site=None, note=None)
    released = "sha256:f6fa4a2d88cf3d060ec41c759892f386757543d7b082f04695fb312619d5b61c"
    assert job.context("Update", 1, TrainingConfig(epochs=2)) == released
