"""The status divides the time of the clients' pods among training and the causes of waiting."""

from dataclasses import replace

import pytest

from fedjob._results.utilization import utilization_lines
from fedjob_aggregator._rounds.abridging import abridged_contributors
from fedjob_operator._adapters.metrics import OperatorMetrics
from fedjob_operator._api.giving_way import GivingWay
from fedjob_operator._api.status_models import KeptVolume
from fedjob_operator._api.status_pods import SilentClient
from fedjob_operator._api.status_rounds import Guests, RecentRound, Utilization
from fedjob_operator._core.diagnostics.round_time import Activity, round_times
from fedjob_operator._core.scheduling.pods import plan_pods
from fedjob_operator._core.state.context import LOCAL, Context
from fedjob_operator._core.steps.adoption import adopted
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, a_job, at, chain_digest, contribution, failure, record, seen

MASKED = {"secureAggregation": {}}


def timed(reports, *, number=2, opened=100.0, closed=None, tail=0.0, absent=(), **fields):
    """Build a record from each contributor's seconds of training, and the time of its report."""
    contributors = [
        contribution(client).model_copy(update={"train_seconds": train, "received_seconds": end, "transfer_seconds": 0})
        for client, (train, end) in reports.items()
    ]
    duration = (closed or max(end for _, end in reports.values())) + tail
    times = {"started_at": at(opened), "committed_at": at(opened + duration), "duration_seconds": duration}
    clients = {"contributors": contributors, "participants": [*reports, *absent]}
    return record(number).model_copy(update={**times, **clients, "commit_seconds": 0.0, **fields})


def after(builder, committed, observed=None, *, platform=CLUSTER, now=5000):
    """Return the job that has adopted a round. The round before it was committed at 100 s."""
    row = RecentRound(number=committed.round - 1, digest=chain_digest(0), committed_at=at(100))
    builder = builder.rounds(9) if builder.spec["rounds"] == 2 else builder
    job = builder.committed(committed.round - 1).with_status(recent_rounds=(row,)).build()
    observed = observed or seen().ready(*range(job.spec.client_groups[0].replicas))
    context = Context(job=job, seen=observed.observed, now=at(now), platform=platform)
    return job.model_copy(update={"status": adopted(replace(context, pods=plan_pods(context)), committed)})


def seconds(*arguments, **options):
    use = after(*arguments, **options).status.utilization
    assert Utilization.model_validate_json(use.model_dump_json(by_alias=True)) == use
    return {"Training": use.training_seconds} | {wait.cause: wait.seconds for wait in use.waits}


EQUAL = dict.fromkeys(range(3), (10, 10))
UNEQUAL = timed({0: (1, 1), 1: (2, 2), 2: (4, 4), 3: (8, 8)})


def test_fast_clients_wait_for_slower_ones():
    job = after(a_job().clients(4), UNEQUAL)
    assert (job.status.utilization.busy, job.status.utilization.cause) == (0.4688, "SlowerClients")
    busy, idle = utilization_lines(job)
    assert busy == ("busy", "47% of the clients' time went into training, up to round 2")
    assert idle[1].startswith("53% went into waiting for slower clients.")
    assert "clientGroups[].training" in idle[1]


def test_rounds_add_up_whenever_they_are_adopted():
    first = after(a_job(), timed(EQUAL)).status.utilization
    second = timed(dict.fromkeys(range(3), (5, 8)), number=3, opened=101, tail=1, commit_seconds=1)
    for now in (111, 9999):
        assert seconds(a_job().with_status(utilization=first), second, now=now) == {
            "Training": 45,
            "Transfers": 9,
            "Aggregation": 6,
        }


def test_an_evaluation_delays_the_opening_or_the_commit():
    expected = {"Training": 30, "Evaluation": 15}
    assert seconds(a_job().evaluated(), timed(EQUAL, opened=105)) == expected
    assert seconds(a_job().evaluated(), timed(EQUAL, tail=5)) == expected


def test_masks_take_their_time_after_the_reports():
    committed = timed(EQUAL, tail=5, commit_seconds=1)
    assert seconds(a_job().having(privacy=MASKED), committed) == {
        "Training": 30,
        "SecureAggregation": 12,
        "Aggregation": 3,
    }


def test_spare_and_unselected_clients_hold_their_pods():
    committed = timed({0: (10, 10), 1: (10, 10)}, absent=[2])
    assert seconds(a_job().clients(5), committed) == {"Training": 20, "NotSelected": 20, "DiscardedUpdates": 10}


def test_a_pod_that_was_never_scheduled_holds_nothing():
    observed = seen().ready(0, 1).waiting(2, Reason.UNSCHEDULABLE, "no GPU")
    assert seconds(a_job(), timed({0: (10, 10), 1: (10, 10)}, absent=[2]), observed) == {"Training": 20}


def test_a_silent_pod_that_is_left_out_is_missing():
    job = a_job().policy(minReports=2, onSilence="LeaveOut").accepted()
    silent = job.status.clients.model_copy(update={"silent": (SilentClient(client=2, since=at(0)),)})
    committed = timed({0: (10, 10), 1: (10, 10)})
    assert seconds(job.with_status(clients=silent), committed) == {"Training": 20, "SilentClients": 10}


def test_a_client_that_was_frozen_for_a_while_is_not_taken_for_slow():
    job = a_job().rounds(9).in_round(2, 0, 1, 2, were_silent=(2,)).build()
    committed = timed({0: (10, 10), 1: (10, 10), 2: (100, 100)})
    context = Context(job=job, seen=seen().ready(0, 1, 2).observed, now=at(300), platform=CLUSTER)
    times = round_times(replace(context, pods=plan_pods(context)), committed, at(100), 0)
    assert {cause: value for cause, value in times.items() if value} == {"Training": 30, "SilentClients": 270}


@pytest.mark.parametrize(
    ("job", "advice"),
    [
        (a_job().evaluated(modes=["Clients"]), "With `evaluation.modes: [Evaluator]`"),
        (a_job().evaluated().objective().having(privacy=MASKED), "both an `objective` and secure aggregation"),
    ],
)
def test_clients_that_wait_for_evaluations_are_told_why(job, advice):
    _, (_, idle) = utilization_lines(after(job, timed(EQUAL, opened=110)))
    assert advice in idle


def test_a_job_that_cannot_have_an_evaluator_is_not_advised_to_use_one():
    job = a_job().evaluated(modes=["Clients"]).having(model={"name": "mlp", "exclude": ["head.*"]})
    _, (_, idle) = utilization_lines(after(job, timed(EQUAL, opened=110)))
    assert "evaluat" in idle
    assert "Evaluator" not in idle


def test_all_wait_for_a_client_that_misses_the_deadline():
    late = [failure(2, Reason.DEADLINE_EXCEEDED)]
    committed = timed({0: (10, 10), 1: (10, 10)}, absent=[2], closed=60, failed=late, close_reason="Deadline")
    assert seconds(a_job(), committed) == {"Training": 20, "SlowerClients": 100, "DiscardedUpdates": 60}


def test_a_worker_counts_once():
    committed = timed({0: (2, 6), 1: (2, 6), 2: (2, 6), 10: (2, 2)})
    workers = a_job().clients(30, clientsPerPod=10, stateless=False)
    assert seconds(workers, committed, seen().ready(0, 10, 20)) == {"Training": 8, "NotSelected": 6, "SlowerClients": 4}
    assert "stateless" in utilization_lines(after(workers, committed, seen().ready(0, 10, 20)))[1][1]


def test_a_guest_counts_at_the_worker_that_trains_it():
    workers = a_job().clients(20, clientsPerPod=10).in_round(2, 0, 1, guests=(Guests(worker=10, clients=(1,)),))
    assert seconds(workers, timed({0: (2, 2), 1: (2, 2)}), seen().ready(0, 10)) == {"Training": 4}


def test_members_count_unless_they_are_gone():
    job = a_job().having(clientGroups=[{"name": "sites", "external": {"members": ["a", "b", "c", "d"]}}])
    observed = seen().configured(0, 1, 2).members(3, lost=(3,))
    assert seconds(job, timed({0: (10, 10), 1: (10, 10)}), observed) == {"Training": 20, "NotSelected": 10}


def test_pods_on_demand_count_only_while_they_exist():
    job = a_job().clients(100).having(clientPods="PerRound")
    assert seconds(job, timed(EQUAL), seen()) == {"Training": 30}
    two_waves = timed({0: (10, 10), 1: (10, 10), 2: (10, 25), 3: (10, 25)})
    assert seconds(job, two_waves, seen()) == {"Training": 40, "MissingPods": 10}
    last = timed({0: (1, 1), 1: (10, 10)}, number=3)
    assert seconds(job.rounds(3), last, seen()) == {"Training": 11}


def test_the_wait_for_pods_on_demand_is_in_the_intent():
    job = a_job().evaluated().having(clientPods="PerRound").in_round(2, 0, 1, 2, started_at=at(102), deadline=at(3710))
    assert seconds(job, timed(EQUAL, opened=110), seen()) == {"Training": 30, "MissingPods": 24, "Evaluation": 6}


def test_an_update_that_is_sent_again_was_not_trained_in_vain():
    committed = timed({0: (10, 0.0), 1: (10, 0.0), 2: (10, 10)}, opened=120, attempt=2)
    assert seconds(a_job(), committed) == {"Training": 30, "FailedAttempts": 40, "SlowerClients": 20}


def test_a_replaced_pod_delays_the_opening_or_its_own_report():
    observed = seen().ready(0, 1).ready(2, since=at(130))
    assert seconds(a_job(), timed(EQUAL, opened=130, attempt=2), observed) == {"Training": 30, "MissingPods": 90}
    committed = timed({**EQUAL, 2: (10, 40)})
    assert seconds(a_job(), committed, observed) == {"Training": 30, "MissingPods": 30, "SlowerClients": 60}


def test_a_suspension_counts_only_with_the_attempt_that_it_ends_and_the_new_start():
    resumed = a_job().with_status(released_at=at(1104), suspended_seconds=1000)
    committed = timed(EQUAL, opened=1110, attempt=2)
    assert seconds(resumed, committed) == {"Training": 30, "MissingPods": 18, "FailedAttempts": 12}
    assert after(resumed, committed).status.utilization.suspended_seconds == 1000
    during_evaluation = after(resumed, timed(EQUAL)).status.utilization
    assert (during_evaluation.busy, during_evaluation.suspended_seconds) == (1, 0)


def test_the_time_in_which_another_job_had_the_gpus_does_not_count():
    continued = a_job().with_status(giving_way=GivingWay(continued_at=at(1098)))
    assert seconds(continued, timed(EQUAL, opened=1100, attempt=2)) == {"Training": 30, "MissingPods": 6}


def test_only_a_cluster_keeps_its_pods_while_nothing_runs_the_job():
    observed = seen().ready(0, 1, 2).with_observed(began_at=at(1098))
    committed = timed(EQUAL, opened=1100)
    assert seconds(a_job(), committed, observed, platform=LOCAL) == {"Training": 30}
    assert seconds(a_job(), committed, observed) == {"Training": 30, "Aggregation": 3000}


def test_a_continued_job_counts_only_its_own_time():
    volume = KeptVolume(claims=("claim",), job="first", job_uid="uid")
    assert after(a_job().with_status(volume=volume), timed(EQUAL)).status.utilization is None
    continued = a_job().with_status(volume=volume.model_copy(update={"round": 1}), start_time=at(4000))
    assert seconds(continued, timed(EQUAL, opened=4000)) == {"Training": 30}


def test_a_round_without_all_times_is_unknown():
    untimed = timed({**EQUAL, 2: (None, 10)})
    job = after(a_job(), untimed)
    assert job.status.utilization == Utilization(unknown_rounds=1)
    assert utilization_lines(job) == [("busy", "unknown: not all clients report how long they train")]
    assert scraped(job) == {}
    later = after(a_job().with_status(utilization=job.status.utilization), timed(EQUAL, number=3))
    assert "100% of the clients' time went into training in 1 of 2 rounds" in utilization_lines(later)[0][1]


def test_a_client_cannot_claim_more_time_than_the_round_had():
    assert seconds(a_job(), timed({**EQUAL, 2: (1e9, 10)})) == {"Training": 30}


def test_an_abridged_record_gives_the_same_figures():
    whole = timed(dict.fromkeys(range(4000), (0.002, 10)))
    abridged = whole.model_copy(update={"contributors": abridged_contributors(whole.contributors)})
    assert abridged.contributors[-1].name == ""
    worker = a_job().clients(4000, clientsPerPod=4000)
    assert seconds(worker, abridged, seen().ready(0)) == pytest.approx({"Training": 8, "Transfers": 2})


def scraped(job):
    metrics = OperatorMetrics(pods=tuple, phases=tuple, jobs=lambda: [job], is_leading=lambda: True)
    names = ("fedjob_job_busy_ratio", "fedjob_job_waiting_info", "fedjob_job_client_seconds")
    samples = (sample for metric in metrics.collect() if metric.name in names for sample in metric.samples)
    return {(sample.name, *list(sample.labels.values())[2:]): sample.value for sample in samples}


def test_the_metrics_have_the_figures_of_the_status():
    assert {key: value for key, value in scraped(after(a_job().clients(4), UNEQUAL)).items() if value} == {
        ("fedjob_job_busy_ratio",): 0.4688,
        ("fedjob_job_waiting_info", "SlowerClients"): 1,
        ("fedjob_job_client_seconds_total", "Training"): 15,
        ("fedjob_job_client_seconds_total", "SlowerClients"): 17,
    }


@pytest.mark.parametrize("cause", [activity for activity in Activity if activity is not Activity.TRAINING])
def test_each_cause_has_a_remedy_unless_the_job_is_busy(cause):
    def idle_line(busy):
        use = Utilization(busy=busy, training_seconds=busy, waits=[{"cause": cause.value, "seconds": 1 - busy}])
        return utilization_lines(a_job().with_status(utilization=use).build())[1][1]

    assert idle_line(0.5).count(". ") > idle_line(0.95).count(". ") == 0
