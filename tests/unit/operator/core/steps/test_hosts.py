"""Decisions about pods with several clients."""

from fedjob_operator._api.status_pods import Clients
from fedjob_operator._core.scheduling.selection import select
from fedjob_operator._core.state.actions import CountExamples, CreatePod, DeletePod, OpenRound, ReportFailure, StartTask
from fedjob_operator._core.state.observed import Cause, PodRole
from fedjob_operator._core.steps.tasks import training_config
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.host_api import BUSY_WITH, ClientCount
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import SumRule
from tests.support.builders import a_job, at, decided, failure, of_type, only, seen, settled

JOB = a_job().clients(10, clientsPerPod=4)
ROUND = JOB.in_round(1, 1, 2, 3, 9)
READY = seen().aggregator(committed=0, term=1).ready(0, 4, 8)
RULE = SumRule(scale_bits=30, weighting="Examples", participants=4)


def created(step):
    return [(item.index, item.ordinal) for item in of_type(step, CreatePod) if item.role is PodRole.CLIENT]


def answered(observed, step):
    """Add the answers to the requests for counts."""
    counts = {
        item.pod.incarnation: {client: ClientCount(examples=100) for client in item.request.clients}
        for item in of_type(step, CountExamples)
    }
    return observed.with_observed(counts=counts)


def test_each_group_is_divided_into_its_own_hosts():
    groups = [{"name": "a", "replicas": 10, "clientsPerPod": 4}, {"name": "b", "replicas": 2}]
    job, step = settled(a_job().having(clientGroups=groups).accepted(), seen().aggregator().ready(4))
    other = job.status.layout[1].first
    assert created(step) == [(0, 0), (8, 0), (other, 0), (other + 1, 0)]
    assert (job.status.clients.desired, job.status.clients.ready) == (12, 4)


def test_a_host_gets_one_request_for_its_participants_that_have_not_reported():
    observed = READY.round(1, reported=[2], sum_rule=RULE)
    job, step = settled(ROUND, observed)
    first, last = of_type(step, StartTask)
    assert [(item.pod.index, list(item.task.seeds)) for item in (first, last)] == [(0, [1, 3]), (8, [9])]
    assert first.task.seeds[3] == training_config(job, round_number=1, index=3).seed
    assert (last.task.sum_rule, last.task.sum_url) == (RULE, "http://aggregator-0-0/v1/rounds/1/sums/8-9")
    assert only(decided(job, observed.acknowledged(first)), StartTask).pod.index == 8


def test_a_round_opens_once_its_participants_are_counted():
    job, step = settled(JOB.having(strategy={"maxWeightRatio": 10}).committed(0), READY)
    assert not of_type(step, OpenRound)
    assert [item.request.clients for item in of_type(step, CountExamples)] == [(1, 2, 3), (5, 6, 7), (9,)]
    _, step = settled(job, answered(READY, step))
    assert only(step, OpenRound).spec.max_weight == 1000


def test_the_participants_of_the_next_two_rounds_are_counted_ahead():
    job = a_job().clients(100, clientsPerPod=100).having(roundPolicy={"clientsPerRound": 5})
    observed = seen().aggregator(committed=0, term=1).ready(0).round(1)
    for rounds, ahead in ((9, (2, 3)), (2, (2,)), (1, ())):
        built, step = settled(job.having(rounds=rounds).in_round(1, 0), observed)
        drawn = (
            select(seed=built.spec.seed, round_number=at, resample=0, candidates=range(100), count=5) for at in ahead
        )
        asked = [client for item in of_type(step, CountExamples) for client in item.request.clients]
        assert sorted(asked) == sorted(set().union(*drawn) - {0})


def test_the_successor_of_a_host_gets_the_rest_of_its_task():
    observed = READY.round(1, reported=[1, 9])
    observed = observed.acknowledged(only(settled(ROUND, observed)[1], StartTask)).exited(index=0)
    job, step = settled(ROUND, observed, now=at(100))
    assert (created(step), of_type(step, ReportFailure)) == ([(0, 1)], [])
    task = only(settled(job, observed.ready(0, ordinal=1), now=at(101))[1], StartTask)
    assert (task.pod.ordinal, list(task.task.seeds)) == (1, [2, 3])


def test_a_lost_host_fails_its_own_participants():
    observed = seen().aggregator(committed=0, term=1).ready(4, 8).lost(0).round(1, reported=[1])
    _, step = settled(ROUND.having(minClients=2), observed)
    assert [item.client for item in of_type(step, ReportFailure)] == [2, 3]


def test_a_host_is_replaced_as_one_after_the_second_missed_deadline():
    missed = [failure(client, Reason.DEADLINE_EXCEEDED) for client in (2, 3)]
    observed = READY.round(1, RoundState.ABANDONED, reported=[1, 9], failed=missed)
    assert decided(ROUND, observed, now=at(3600)).status.clients.overdue == (0,)
    job, step = settled(ROUND.with_status(clients=Clients(desired=10, overdue=(0,))), observed, now=at(3600))
    assert [item.index for item in job.status.clients.replaced] == [0]
    assert only(step, DeletePod).pod.index == 0


def test_the_end_of_a_host_names_the_client_whose_turn_it_was():
    killed = Cause.with_code(137)
    assert all(text in killed.during(f"{BUSY_WITH}42   ").message for text in ("client 42", "clientsPerPod"))
    assert killed.during(" " * 30) == killed


def test_the_status_does_not_grow_with_the_number_of_clients():
    def size(clients):
        job = a_job().clients(clients, clientsPerPod=clients // 4).policy(clientsPerRound=100).committed(0)
        observed = seen().aggregator(committed=0, term=1).ready(*range(0, clients, clients // 4))
        job, step = settled(job, observed)
        job, step = settled(job, answered(observed, step).round(1))
        assert len(of_type(step, StartTask)) == 4
        return len(job.status.model_dump_json())

    assert size(10_000) < size(1000) + 150, "one more digit for each participant"
