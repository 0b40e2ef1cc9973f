"""The environment of a program, after the kubelet has expanded it."""

import json

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from fedjob_operator._build.network import aggregator_service
from fedjob_operator._build.pods import build_pod
from tests.support.expansion import expand
from tests.unit.operator.build.test_pods import ALL, CLIENT, EVALUATOR, SETTINGS, a_job, container_of


def arrived(job, action):
    values = {}
    for item in container_of(build_pod(job, action, SETTINGS))["env"]:
        values[item["name"]] = expand(item.get("value", ""), values)
    return values


@given(st.lists(st.sampled_from(["$", "(", ")", "HOME", "$(HOME)", "\\", '"'])).map("".join))
@example("pa$$word in $(HOME), $$(HOME) and $(UNSET$$)")
def test_parameters_arrive_unchanged(text):
    parameters = {f"key{text}": text}
    job = a_job(group={"trainer": "own:Trainer"}, model={"name": "own", "parameters": parameters})
    for action in (CLIENT, EVALUATOR):
        assert json.loads(arrived(job, action)["FEDJOB_CONFIG"])["model"]["parameters"] == parameters


def test_a_template_can_refer_to_variables():
    container = {"name": "client", "env": [{"name": "SHARD", "value": "$(HOME)/$(FEDJOB_CLIENT_INDEX) $$ $(UNSET)"}]}
    job = a_job(group={"template": {"spec": {"containers": [container]}}})
    assert arrived(job, CLIENT)["SHARD"] == "/home/fedjob/1 $ $(UNSET)"


@pytest.mark.parametrize("action", ALL)
def test_a_pod_learns_its_addresses_and_keeps_the_host_that_released_images_know(action):
    variables = container_of(build_pod(a_job(), action, SETTINGS))["env"]
    assert {"name": "FEDJOB_HOST", "value": "0.0.0.0"} in variables
    assert {"name": "FEDJOB_POD_IPS", "valueFrom": {"fieldRef": {"fieldPath": "status.podIPs"}}} in variables


def test_the_service_of_the_aggregator_has_all_families_of_the_cluster():
    assert aggregator_service(a_job())["spec"]["ipFamilyPolicy"] == "PreferDualStack"
