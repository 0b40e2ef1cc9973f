"""The output of `fedjob describe`."""

import re
from datetime import timedelta

import pytest

from fedjob.__main__ import cli
from fedjob._results.description import description, facts, timeline
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_models import BestModel
from fedjob_operator._api.status_rounds import CurrentRound, RecentRound
from fedjob_operator._api.types import IntentState, Phase
from fedjob_protocol._codes.reasons import HEALTHY, Reason
from fedjob_protocol.aggregator_api import LoggedFailure
from tests.support.builders import EPOCH, a_job, at, chain_digest


def described(status, seconds=0.0, **arguments):
    job = a_job().build()
    metadata = job.metadata.model_copy(update={"creation_timestamp": EPOCH})
    job = job.model_copy(update={"status": status, "metadata": metadata})
    return description(job, "j -n lab", at(seconds), **arguments)


@pytest.mark.parametrize("reason", sorted(set(Reason) - HEALTHY))
def test_every_reason_that_is_not_healthy_has_a_remedy_whose_commands_exist(reason):
    status = FederatedJobStatus(observed_generation=1, phase=Phase.RUNNING, reason=reason, message="m")
    found = described(status)
    assert (found.cause, found.reason) == ("m", reason)
    assert found.remedy.endswith(".")
    assert "NAME" not in found.remedy
    assert set(re.findall(r"`fedjob (\w+)", found.remedy)) <= set(cli.commands)


@pytest.mark.parametrize(
    ("awaited", "option"), [("client 1", " --index 1"), ("south (client 1)", " --index 1"), ("client 1, 2", "")]
)
def test_a_client_that_hangs_is_noticed_by_comparison_with_the_earlier_rounds(awaited, option):
    rows = tuple(
        RecentRound(number=number, digest=chain_digest(number), duration_seconds=seconds)
        for number, seconds in ((1, 60.0), (2, 12.0), (3, 12.0))
    )
    current = CurrentRound(number=4, state=IntentState.OPEN, started_at=EPOCH)
    status = FederatedJobStatus(
        observed_generation=1,
        phase=Phase.RUNNING,
        reason=Reason.ROUND_IN_PROGRESS,
        message=f"round 4 with 3 clients; 2 reported, waiting for {awaited}",
        recent_rounds=rows,
        current_round=current,
    )
    assert described(status, 35).remedy == ""
    found = described(status, 37)
    assert found.cause == f"{status.message}; 37 s so far, where the last rounds took 12 s"
    assert f"`fedjob logs j -n lab --role client{option}`" in found.remedy


def test_a_job_without_an_operator_suggests_the_doctor():
    new = FederatedJobStatus()
    assert "doctor" not in described(new, 10).remedy
    assert "`fedjob doctor`" in described(new, 30).remedy


def test_a_run_without_a_process_is_interrupted():
    status = FederatedJobStatus(observed_generation=1, phase=Phase.RUNNING, reason=Reason.ROUND_IN_PROGRESS)
    found = described(status, is_running=False, continuation="fedjob run a.yaml --resume")
    assert (found.state, found.reason, found.seconds_left) == ("Interrupted", None, None)
    assert found.remedy == "Continue: `fedjob run a.yaml --resume`."


def test_the_timeline_has_rounds_failures_and_events_in_order():
    job = a_job().committed(1).build()
    rows = (RecentRound(number=1, digest=chain_digest(1), committed_at=at(2)),)
    job = job.model_copy(update={"status": job.status.model_copy(update={"recent_rounds": rows, "conditions": ()})})
    failure = LoggedFailure(client=2, reason="TrainerError", message="no", round=1, attempt=1, at=at(1))
    event = {"reason": "OOMKilled", "message": "client 1", "type": "Warning", "lastTimestamp": at(3).isoformat()}
    found = [(moment.at - EPOCH, moment.text, moment.is_warning) for moment in timeline(job, [failure], [event, {}])]
    assert found[-3:] == [
        (timedelta(seconds=1), "client 2 failed in round 1: TrainerError: no", True),
        (timedelta(seconds=2), "round 1 committed", False),
        (timedelta(seconds=3), "OOMKilled: client 1", True),
    ]


@pytest.mark.parametrize("best", [3, 5])
def test_a_complete_job_points_to_its_best_model(best):
    model = BestModel(round=best, value=0.7, digest=chain_digest(best))
    job = a_job().rounds(5).evaluated().objective("accuracy", "Max").committed(5)
    job = job.with_status(best=model, phase=Phase.COMPLETE, reason=Reason.ROUNDS_COMPLETED).build()
    found = description(job, "j", at(0))
    assert found.remedy == "Download the model: `fedjob model pull j`."
    assert dict(facts(job, found))["model"] == f"round {best}, {chain_digest(best)}"


@pytest.mark.parametrize(("update_type", "line"), [(None, ""), ("Int4", "rounded to Int4")])
def test_it_says_whether_the_updates_are_rounded(update_type, line):
    job = a_job().having(training={"updateType": update_type}).accepted().build()
    assert dict(facts(job, description(job, "j", at(0))))["updates"] == line


@pytest.mark.parametrize(
    ("group", "step"), [({"replicas": 3}, "fedjob logs j"), ({"external": {"minClients": 3}}, "Ask the sites")]
)
def test_a_slow_round_points_to_logs_that_exist(group, step):
    job = a_job().having(clientGroups=[{"name": "all", **group}]).in_round(1, 0, 1, 2).build()
    current = job.status.current_round.model_copy(update={"started_at": EPOCH})
    status = job.status.model_copy(update={"current_round": current, "observed_generation": 1})
    assert step in description(job.model_copy(update={"status": status}), "j", at(300)).remedy
