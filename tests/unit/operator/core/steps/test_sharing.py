"""Decisions about workers that share the clients of a stateless group."""

import pytest

from fedjob_operator._api.stateless import is_stateless
from fedjob_operator._api.status_pods import Clients
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.actions import OpenRound, StartTask
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.stateless import stateless_problems
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.host_api import ClientCount
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import FailedClient
from tests.support.builders import a_job, at, of_type, only, seen, settled

JOB = a_job().clients(12, clientsPerPod=4).policy(minReports=1)
OPENING = {"state": "Provisioning", "deadline": None}


def observed(*, old=(), examples=None, on_gpu=()):
    """Return three ready workers that have counted their clients. The ``old`` ones take no guests."""
    found = seen().aggregator(committed=0, term=1).ready(0, 4, 8)
    counts = {index: ClientCount(examples=(examples or {}).get(index, 100)) for index in range(12)}
    infos = {
        key: info.model_copy(
            update={
                "takes_guests": info.index not in old,
                "backend": "gpu" if info.index in on_gpu else "cpu",
            }
        )
        for key, info in found.observed.infos.items()
    }
    return found.with_observed(infos=infos, counts=dict.fromkeys(infos, counts))


def opened(job=JOB, selected=(0, 1, 2), **world):
    """Return a job whose round 1 has just been dealt, and the request that opens it."""
    built, step = settled(job.in_round(1, *selected, **OPENING), observed(**world))
    return built, only(step, OpenRound).spec


def shares(job, now_seen):
    _, step = settled(job, now_seen)
    return {action.pod.index: list(action.task.clients) for action in of_type(step, StartTask)}


def test_the_deal_is_in_the_status_before_the_round_opens():
    job, request = opened()
    tasks = of_type(settled(job, observed().round(1))[1], StartTask)
    assert request.shared_ranges == ("0-11",)
    assert sorted(len(action.task.clients) for action in tasks) == [1, 1, 1]
    for action in tasks:
        (client,) = action.task.clients
        assert action.task.guests == ({} if action.pod.index == 0 else {client: 100})
        assert action.task.sum_url.endswith(f"/sums/{action.pod.index}-{action.pod.index + 3}")


def test_an_operator_that_knows_no_counts_sends_the_same_tasks():
    examples = {1: 500, 2: 200, 3: 300}
    job, _ = opened(selected=(1, 2, 3), examples=examples)
    assert shares(job, observed().with_observed(counts={}).round(1)) == shares(
        job, observed(examples=examples).round(1)
    )


def test_work_is_counted_in_examples_unless_all_take_the_same_steps():
    world = {"selected": (1, 2, 3, 5, 6, 7), "examples": {1: 900}}
    by_examples, _ = opened(**world)
    by_steps, _ = opened(JOB.having(training={"localSteps": 5}), **world)
    assert [1] in shares(by_examples, observed().round(1)).values()
    assert [*map(len, shares(by_steps, observed().round(1)).values())] == [2, 2, 2]


def test_a_worker_that_takes_no_guests_keeps_its_clients():
    job, _ = opened(selected=(0, 1, 2, 3, 4, 5, 6), old=(4,))
    tasks = {
        action.pod.index: action.task for action in of_type(settled(job, observed(old=(4,)).round(1))[1], StartTask)
    }
    assert (tasks[4].clients, len(tasks[0].clients), len(tasks[8].clients)) == ((4, 5, 6), 2, 2)
    assert tasks[4].guests is None


def test_a_round_that_an_earlier_operator_has_opened_stays_as_it_is():
    assert shares(JOB.in_round(1, 0, 1, 2), observed().round(1)) == {0: [0, 1, 2]}


def test_workers_share_only_within_their_group_and_their_kind_of_device():
    groups = [{"name": "a", "replicas": 8, "clientsPerPod": 4}, {"name": "b", "replicas": 4, "clientsPerPod": 4}]
    job, request = opened(JOB.having(clientGroups=groups))
    assert (request.shared_ranges, set(shares(job, observed().round(1)))) == (("0-7",), {0, 4})
    job, _ = opened(on_gpu=(4,))
    assert set(shares(job, observed(on_gpu=(4,)).round(1))) == {0, 8}


def test_a_worker_that_has_missed_a_deadline_gets_no_guests():
    job, _ = opened(JOB.committed(0).with_status(clients=Clients(overdue=(4,))))
    assert set(shares(job, observed().round(1))) == {0, 8}


def test_a_missed_deadline_counts_against_the_worker_that_had_the_client():
    job, _ = opened()
    (guest,) = shares(job, observed().round(1))[8]
    late = FailedClient(client=guest, reason=Reason.DEADLINE_EXCEEDED, message="late")
    following, _ = settled(job, observed().round(1, state=RoundState.ABANDONED, failed=[late]), now=at(1))
    assert following.status.clients.overdue == (8,)


def test_guests_return_when_their_worker_goes_and_stay_when_it_is_back():
    job, _ = opened()
    sent = observed().round(1)
    before = shares(job, sent)
    for action in of_type(settled(job, sent)[1], StartTask):
        sent = sent.acknowledged(action)
    recalled, _ = settled(job, sent.exited(index=8))
    assert shares(recalled, sent.exited(index=8))[0] == sorted(before[0] + before[8])
    assert shares(recalled, observed().round(1)) == {0: sorted(before[0] + before[8]), 4: before[4]}


def test_a_restarted_operator_recalls_nobody_before_it_has_asked_the_workers():
    job, _ = opened()
    unasked = observed().with_observed(infos={}).round(1)
    assert settled(job, unasked)[0].status.current_round.guests == job.status.current_round.guests


def one_group(group=None, **fields):
    spec = a_job().clients(12, clientsPerPod=4, **group or {}).having(**fields).build().spec
    return spec, spec.client_groups[0]


@pytest.mark.parametrize(
    "group",
    [
        {"stateless": False},
        {"trainer": "own:Trainer"},
        {"volumeClaimTemplates": [{"metadata": {"name": "data"}}]},
        {"template": {"spec": {"volumes": [{"name": "data", "hostPath": {"path": "/data"}}]}}},
        {"template": {"spec": {"initContainers": [{"name": "download"}]}}},
    ],
    ids=str,
)
def test_a_group_that_may_have_state_or_files_of_its_own_is_not_stateless_by_default(group):
    assert is_stateless(*one_group())
    assert not is_stateless(*one_group(group))


@pytest.mark.parametrize(
    "fields",
    [
        {"strategy": {"name": "Scaffold"}},
        {"strategy": {"name": "Newton"}},
        {"strategy": {"name": "own:Asking", "traits": {"hasQueries": True}}},
        {"strategy": {"name": "own:WithSiteCode", "traits": {}}},
        {"model": {"name": "mlp", "exclude": ["w2"]}},
        {"training": {"localBaseline": True}},
        {"clientPods": "PerRound"},
        {"privacy": {"secureAggregation": {}}},
        {"privacy": {"differential": {"unit": "Record", "noiseMultiplier": 1, "maxEpsilon": 8}}},
    ],
    ids=str,
)
def test_a_job_that_ties_clients_to_their_pods_shares_nothing(fields):
    assert not is_stateless(*one_group(**fields))


def test_a_strategy_with_memory_refuses_the_declaration():
    spec, _ = one_group({"stateless": True}, strategy={"name": "Scaffold"})
    (problem,) = stateless_problems(spec)
    assert (problem.path, "keep arrays between rounds" in problem.message) == ("spec.strategy.name", True)


@pytest.mark.parametrize(("group", "is_told"), [({}, False), ({"trainer": "own:Trainer", "stateless": True}, True)])
def test_only_a_declaration_about_own_code_reaches_the_config_which_older_clients_refuse(group, is_told):
    job = a_job().clients(12, clientsPerPod=4, **group).accepted().build()
    config = client_config(job, role=PodRole.CLIENT, index=4, as_host=True)
    assert ("stateless" in config.model_dump(), config.takes_guests) == (is_told, True)
