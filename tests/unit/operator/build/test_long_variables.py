"""A spec that is too large for one variable reaches its programs."""

import json
import random
import shutil
import subprocess

import pytest

from fedjob_client.errors import SettingsError
from fedjob_client.settings import read_config
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_protocol._messages.registration import ExternalGroups
from fedjob_protocol._runtime.long_variables import MAX_BYTES, as_variables, long_variable
from tests.support.expansion import expand
from tests.unit.operator.build.test_pods import AGGREGATOR, CLIENT, EVALUATOR, SETTINGS, a_job, environment
from tests.unit.operator.build.test_serving import SERVING

MODEL = {"name": "own", "parameters": {"words": f"$$ $(HOME) ü {random.Random(0).randbytes(100_000).hex()}"}}


def start_with(variables):
    subprocess.run([shutil.which("true")], env=variables, check=True)


def started(pod):
    """Return the variables of a pod's program, after the kernel has accepted them."""
    start_with(variables := {name: expand(value, {}) for name, value in environment(pod).items() if value})
    return variables


def test_all_clients_get_large_parameters():
    job = a_job(model=MODEL, group={"trainer": "own:Trainer"})
    pods = [build_pod(job, action, SETTINGS) for action in (CLIENT, EVALUATOR)]
    for pod in (*pods, server_deployment(job, SERVING, SETTINGS)["spec"]["template"]):
        assert read_config(started(pod)).model.parameters == MODEL["parameters"]


def test_an_aggregator_gets_many_members():
    lists = {group: [f"{group * 35}-{number}" for number in range(1000)] for group in "abcd"}
    groups = [{"name": name, "external": {"members": members}} for name, members in lists.items()]
    variables = started(build_pod(a_job(clientGroups=groups), AGGREGATOR, SETTINGS))
    found = ExternalGroups.model_validate_json(long_variable(variables, "FEDJOB_EXTERNAL_GROUPS"))
    assert "FEDJOB_EXTERNAL_GROUPS_PART_0" in variables
    assert {group.group: [*group.members] for group in found.groups} == lists


@pytest.mark.parametrize("extra", [0, 1])
def test_a_text_stays_as_it_is_while_a_program_can_start_with_it(extra):
    text = "ü" + "a" * (MAX_BYTES - len("NAME=ü".encode()) + extra)
    start_with(variables := as_variables("NAME", text))
    assert (variables == {"NAME": text}, long_variable(variables, "NAME")) == (not extra, text)


@pytest.mark.parametrize("part", [None, "AAAA"])
def test_a_missing_or_damaged_part_is_refused(part):
    variables = as_variables("FEDJOB_CONFIG", json.dumps(MODEL)) | {"FEDJOB_CONFIG_PART_1": part}
    with pytest.raises(SettingsError, match="incomplete or damaged"):
        read_config({name: value for name, value in variables.items() if value})


def test_parameters_that_no_member_would_accept_are_refused():
    groups = [{"name": "a", "trainer": "own:Trainer", "external": {"members": ["a"]}}]
    (problem,) = spec_problems(a_job(model=MODEL, clientGroups=groups).spec)
    assert (problem.path, "accepts 65536" in problem.message) == ("spec.model.parameters", True)
