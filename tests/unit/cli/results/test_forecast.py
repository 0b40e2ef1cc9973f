"""`fedjob validate` tells what a job would spend, and what its secure sums leak."""

import json
import logging
import re

import pytest

from fedjob import FedjobWarning, Job
from fedjob._manifest.privacy_warnings import privacy_warnings
from fedjob_protocol._privacy.accountant import record_steps, spent
from tests.integration.steering import invoke

DIGITS = {"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 0.5}}


def a_job(unit="Client", *, noise=3, budget=20, **fields):
    privacy = {"differential": {"unit": unit, "noiseMultiplier": noise, "maxEpsilon": budget}}
    usual = {"rounds": 36, "model": {"name": "softmax"}, "data": DIGITS, "strategy": {"weighting": "Uniform"}}
    clients = {} if "client_groups" in fields else {"clients": 3}
    return Job(**{**usual, **clients, "privacy": privacy, "evaluation": {"modes": []}, **fields})


def validate(job, folder, *arguments):
    job.to_yaml(folder / "job.yaml")
    done = invoke("validate", "job.yaml", *arguments, cwd=folder)
    assert done.exit_code == 0, done.output
    return done


def test_validate_tells_epsilon_and_noise_and_warns_of_an_early_end(tmp_path):
    done = validate(a_job(budget=8), tmp_path)
    assert done.stdout.splitlines() == [
        "differential privacy for clients: noiseMultiplier 3, maxEpsilon 8, delta 1e-05",
        "  36 rounds spend epsilon 10.81 for a client that trains in 36 of these rounds",
        "  maxEpsilon needs noiseMultiplier 3.83",
        "job.yaml: job is valid",
    ]
    assert "the privacy budget ends the job after 22 of 36 rounds" in done.stderr
    assert validate(a_job(budget=8, noise=3.83), tmp_path).stderr == ""
    assert validate(a_job(budget=10.81), tmp_path).stderr == ""


def test_json_has_the_figures(tmp_path):
    known = json.loads(validate(a_job(), tmp_path, "-o", "json").stdout)["budget"]["known"]
    assert (known["epsilon"], known["rounds"]) == (spent(1, 3, 36, 1e-5), 36)


def test_python_logs_the_same_and_warns(caplog):
    with caplog.at_level(logging.INFO, "fedjob"), pytest.warns(FedjobWarning, match="first round.*raise maxEpsilon"):
        assert a_job(budget=0.001).validate() == []
    assert "spend epsilon 10.81" in caplog.text
    assert a_job(privacy=None).budget() is None


def test_a_client_pays_only_for_the_rounds_that_select_it():
    known = a_job(clients=1000, clients_per_round=100, rounds=200).budget().known
    assert 25 < known.trainings < 45
    assert known.epsilon == spent(1, 3, known.trainings, 1e-5)


@pytest.mark.parametrize("seed", range(5))
def test_the_needed_noise_lasts_for_all_rounds_though_the_busiest_client_is_done_earlier(seed):
    sampled = {"clients": 30, "clients_per_round": 3, "seed": seed, "budget": 4}
    needed = a_job(**sampled).budget().known.needed_noise
    assert a_job(noise=needed / 1.01, **sampled).budget().known.rounds < 36
    assert a_job(noise=needed, **sampled).budget().known.rounds == 36


@pytest.mark.slow
def test_records_are_counted_and_the_smallest_client_spends_most():
    job = a_job("Record", training={"batchSize": 32, "epochs": 2})
    smallest, found = min(row["examples"] for row in job.partition()), job.budget()
    rate, steps = record_steps(smallest, 32, 2)
    assert (found.known.examples, found.assumed) == (smallest, ())
    assert found.known.epsilon == spent(rate, 3, 36 * steps, 1e-5)


@pytest.mark.parametrize(
    "fields",
    [
        {"client_groups": [{"name": "sites", "external": {"minClients": 3}}]},
        {"data": {"name": "npz", "path": "only/on/the/cluster"}},
    ],
    ids=["members", "missing data"],
)
def test_data_that_are_elsewhere_get_a_table(fields):
    found = a_job("Record", budget=4, training={"batchSize": 50, "epochs": 1}, **fields).budget()
    assert found.known is None
    assert (found.assumed[1].examples, found.assumed[1].epsilon) == (1000, spent(0.05, 3, 36 * 20, 1e-5))
    assert re.search(r"\n +1000 +2\.\d{3} +36 +1\.\d+\n", repr(found))


SECURE = {"privacy": {"secureAggregation": {}}, "clients": 5}


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        ({**SECURE, "clients_per_round": 4}, "remove spec.roundPolicy.clientsPerRound"),
        ({**SECURE, "round_policy": {"minReports": 3}}, "remove spec.roundPolicy.minReports"),
        ({**SECURE, "min_clients": 4, "round_policy": {"minReports": 4}}, "minReports, spec.minClients"),
        ({**SECURE, "strategy": {"weighting": "Examples"}}, "set spec.strategy.weighting to Uniform"),
        ({"model": {"name": "softmax", "initFrom": {"file": "before.safetensors"}}}, "budget starts anew"),
    ],
)
def test_each_leak_names_its_setting(fields, advice, tmp_path):
    assert [advice in line for line in validate(a_job(**fields), tmp_path).stderr.splitlines()] == [True]


@pytest.mark.parametrize("fields", [SECURE, {"privacy": None, "clients_per_round": 2, "strategy": None}])
def test_a_fixed_roster_with_equal_weights_or_a_plain_job_gets_no_warning(fields):
    assert list(privacy_warnings(a_job(**fields).spec)) == []
