"""A job whose newest checkpoint is damaged names an `initFrom`, and serves what that needs."""

import re

import yaml

from fedjob_operator._api.spec import InitFrom
from fedjob_operator._api.status_rounds import RecentRound
from fedjob_operator._core.scheduling.startup import choose_checkpoint
from fedjob_operator._core.state.actions import CreatePod, DeletePod
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol.aggregator_api import Damage
from tests.support.builders import CLUSTER, a_job, at, chain_digest, decided, of_type, seen, settled

DAMAGE = Damage(problem="it is damaged", intact_round=1, intact_file="/runs/a: b/round-000001.safetensors")
ROWS = tuple(RecentRound(number=number, digest=chain_digest(number)) for number in range(3))
RUNNING = a_job().rounds(5).committed(2).with_status(recent_rounds=ROWS)
FOUND = seen().aggregator(committed=2, damage=DAMAGE)


def advice(job):
    assert job.status.reason == "CheckpointLost"
    (text,) = re.findall(r"spec\.model\.initFrom: (\{.*\})", job.status.message)
    return InitFrom.model_validate(yaml.safe_load(text))


def test_a_local_run_names_the_file():
    job, _ = settled(RUNNING, FOUND)
    assert advice(job).file == DAMAGE.intact_file


def test_on_a_cluster_the_failed_job_starts_its_aggregator_for_the_job_that_follows_the_advice():
    job, decision = settled(RUNNING, FOUND, platform=CLUSTER)
    assert of_type(decision, DeletePod), "so that a restored file is noticed"
    assert choose_checkpoint(advice(job).federated_job, job).origin.digest == chain_digest(1)
    assert decided(job, seen(), now=at(5000), platform=CLUSTER).actions == ()
    asked = seen().with_observed(model_wanted_at=at(5000))
    (action,) = decided(job, asked, now=at(5001), platform=CLUSTER).actions
    assert (type(action), action.role) == (CreatePod, PodRole.AGGREGATOR)
