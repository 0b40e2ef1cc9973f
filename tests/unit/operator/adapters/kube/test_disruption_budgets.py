"""The PodDisruptionBudgets that a job has at each stage."""

import pytest

from fedjob_operator._adapters.kube.disruption_budgets import DisruptionBudgets
from fedjob_operator._adapters.kube.documents import DISRUPTION_BUDGETS, JobKey
from fedjob_operator._api.types import ConditionType
from fedjob_operator._build.disruption import disruption_budgets
from fedjob_operator._core.state.conditions import set_condition
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import EPOCH
from tests.unit.operator.adapters.kube.fake_api import FakeApi, refused, unavailable
from tests.unit.operator.adapters.kube.test_pods import NEW, SETTINGS, job

JOB = job(aggregator={"replicas": 3})
OURS = "job-22222222-aggregator"


def keeper(api):
    return DisruptionBudgets(api, JobKey(namespace="lab", name="job", uid=NEW), SETTINGS, lambda: EPOCH)


def stored(api, plural="poddisruptionbudgets"):
    return {name: value for (kind, _, name), value in api.objects.items() if kind == plural}


@pytest.mark.parametrize(
    ("replicas", "ack", "least"),
    [
        (1, "Majority", []),
        (2, "Majority", []),
        (3, "Majority", [2]),
        (4, "Majority", [3]),
        (1, "None", []),
        (2, "None", [1]),
    ],
)
def test_a_budget_keeps_the_aggregators_that_a_round_needs_unless_those_are_all(replicas, ack, least):
    budgets = disruption_budgets(job(aggregator={"replicas": replicas, "replication": {"ack": ack}}))
    assert [budget["spec"]["minAvailable"] for budget in budgets.values()] == least


@pytest.mark.parametrize("kind", [ConditionType.SUSPENDED, ConditionType.COMPLETE, ConditionType.FAILED])
async def test_the_budget_goes_when_training_ends_also_with_another_operator(kind):
    await keeper(api := FakeApi()).keep(JOB)
    assert [*stored(api)] == [OURS]
    await keeper(api).keep(
        JOB.model_copy(update={"status": set_condition(JOB.status, kind, Reason.STOPPED, now=EPOCH)})
    )
    assert stored(api) == {}


async def test_a_job_with_one_aggregator_makes_no_request():
    await keeper(api := FakeApi()).keep(job())
    assert api.calls == []


@pytest.mark.parametrize(
    ("selector", "names"),
    [
        ({}, ["own"]),
        ({"matchLabels": {"fedjob.dev/job": "job", "fedjob.dev/role": "aggregator"}}, ["own"]),
        ({"matchExpressions": [{"key": "fedjob.dev/role", "operator": "In", "values": ["aggregator"]}]}, ["own"]),
        ({"matchExpressions": [{"key": "team", "operator": "NotIn", "values": ["a"]}]}, ["own"]),
        ({"matchExpressions": [{"key": "team", "operator": "Exists"}]}, [OURS, "own"]),
        ({"matchLabels": {"fedjob.dev/role": "client"}}, [OURS, "own"]),
        (None, [OURS, "own"]),
    ],
)
async def test_a_budget_of_the_user_takes_the_place_of_ours(selector, names):
    budgets = keeper(api := FakeApi())
    await budgets.keep(JOB)
    api.put(DISRUPTION_BUDGETS, {"metadata": {"name": "own", "namespace": "lab"}, "spec": {"selector": selector}})
    await budgets.keep(JOB)
    assert [*stored(api)] == names


async def test_without_the_permission_there_is_one_warning_and_a_budget_once_it_is_granted(caplog):
    budgets = keeper(api := FakeApi())
    api.fail("list", refused("poddisruptionbudgets.policy is forbidden"), times=2)
    api.fail("list", unavailable())
    assert [await budgets.keep(JOB) for _ in range(4)] == [True, True, False, True]
    (event,) = stored(api, "events").values()
    assert (event["type"], event["reason"], [*stored(api)]) == ("Warning", "NoDisruptionBudget", [OURS])
    assert caplog.text.count("is forbidden") == 1
