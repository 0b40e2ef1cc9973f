"""The values for each group's training that `fedjob describe` proposes, and the commands that follow such values."""

import pytest
import yaml

import fedjob
from fedjob._engine.sessions import session_job, session_summary
from fedjob._federation.checks import CatalogueComparison
from fedjob._manifest.privacy_warnings import privacy_warnings
from fedjob._manifest.reading import check_document
from fedjob._results.pacing import proposal
from fedjob_operator._api.types import dump
from fedjob_protocol._messages.registration import TrainingRequest
from fedjob_protocol._privacy.accountant import spent
from tests.support.builders import a_job, contribution, record
from tests.unit.cli.federation.test_catalogue import OFFERS, drafted, offer
from tests.unit.cli.results.test_forecast import a_job as a_private_job

RECORDS = {"differential": {"unit": "Record", "noiseMultiplier": 3, "maxEpsilon": 4}}


def groups(*fields):
    return [{"name": name, "replicas": 1, **own} for name, own in zip("abcd", fields, strict=False)]


def proposed(seconds, own=None, *, rounds=(2, 3), unread=None, **spec):
    """Return the proposal for clients that have needed these times; ``None`` is a client that never counts."""
    job = a_job().having(clientGroups=groups(*own or [{}] * len(seconds)), **spec).accepted().build()
    updates = [
        contribution(client).model_copy(update={"train_seconds": time, "unread": unread})
        for client, time in enumerate(seconds)
        if time is not None
    ]
    return proposal(job, [record(number, contributors=updates) for number in rounds])


def test_faster_groups_get_steps_in_proportion_to_their_speed():
    found = proposed([8, 4, 2, 1], [{}, {}, {}, {"training": {"batchSize": 64}}], training={"localSteps": 20})
    assert found.training == {
        "b": {"localSteps": 40},
        "c": {"localSteps": 80},
        "d": {"localSteps": 160, "batchSize": 64},
    }
    snippet = yaml.safe_load("\n".join(line for line in found.lines() if line.startswith("  ")))
    assert {group["name"]: group["training"] for group in snippet["clientGroups"]} == found.training


def test_epochs_are_rounded_so_that_the_round_hardly_grows_and_the_factor_is_limited():
    assert proposed([8, 4.1, 3, 0.1]).training == {"b": {"epochs": 2}, "c": {"epochs": 2}, "d": {"epochs": 8}}


def test_the_clients_of_a_host_train_one_after_the_other():
    assert proposed([1, 1, 1, 1, 1], [{"replicas": 4, "clientsPerPod": 4}, {}]).training == {"b": {"epochs": 4}}


def test_the_conditions_of_custom_trainers_and_of_sites_are_named():
    site = {"replicas": None, "external": {}, "trainer": "own:Trainer"}
    _, trainer, sites = proposed([4, 4, 1], [{}, {}, site], privacy={"secureAggregation": {}}).conditions
    assert ("config.epochs" in trainer, "UnequalTraining" in sites) == (True, True)


@pytest.mark.parametrize(
    ("seconds", "fields"),
    [
        pytest.param([8, 7], {"training": {"localSteps": 20}}, id="little gain"),
        pytest.param([8, 5], {}, id="no whole epoch fits"),
        pytest.param([0.4, 0.1], {}, id="short rounds"),
        pytest.param([8, 1], {"rounds": (1, 2)}, id="only one round after the first"),
        pytest.param([None, 4, 1], {}, id="a group is not measured"),
        pytest.param([8, 1], {"own": [{"replicas": 2}]}, id="one group"),
        pytest.param([8, 1], {"unread": ("epochs",)}, id="the trainer ignores them"),
        pytest.param([8, 1], {"privacy": RECORDS}, id="steps cost epsilon"),
        pytest.param([8, 1], {"clientPods": "PerRound"}, id="pods do not wait"),
        pytest.param([8, 1], {"model": {"name": "trees"}}, id="no optimizer"),
    ],
)
def test_nothing_is_proposed_without_a_real_gain(seconds, fields):
    assert proposed(seconds, **fields) is None


def test_the_forecast_of_epsilon_follows_the_group_that_spends_most():
    own = [{"external": {}}, {"external": {}, "training": {"epochs": 3, "batch_size": 100}}]
    sites = [{"name": name, **fields} for name, fields in zip("ab", own, strict=True)]
    found = a_private_job("Record", training={"batchSize": 50, "epochs": 1}, client_groups=sites).budget()
    assert (found.assumed[1].examples, found.assumed[1].epsilon) == (1000, spent(0.1, 3, 36 * 30, 1e-5))


@pytest.mark.parametrize("epochs", [1, 2])
def test_unequal_values_under_masks_get_a_warning(epochs):
    job = a_job().having(clientGroups=groups({}, {}, {"training": {"epochs": epochs}}))
    spec = job.having(privacy={"secureAggregation": {}}, strategy={"weighting": "Uniform"}).build().spec
    assert ["UnequalTraining" in warning for warning in privacy_warnings(spec)] == [True] * (epochs == 2)


def test_the_coordinator_foresees_that_sites_refuse_unequal_values():
    document = drafted(label="ill").document
    document["spec"] |= {"strategy": {"weighting": "Uniform"}}
    document["spec"]["clientGroups"].append({"name": "own", "replicas": 1, "training": {"epochs": 7}})
    job = check_document(document)
    with pytest.raises(fedjob.ManifestError, match=r"allow: \[UnequalTraining\]"):
        CatalogueComparison(job, OFFERS).check()
    assert CatalogueComparison(job, dict.fromkeys(OFFERS, offer(allow=["UnequalTraining"]))).check() == []


def test_a_request_to_a_server_replaces_the_values_of_its_group():
    template = a_job().having(
        clientGroups=[{"name": "a", "external": {}, "training": {"localSteps": 3, "batchSize": 8}}]
    )
    job = session_job(template.build(), TrainingRequest(epochs=5), places=1, model=None)
    assert dump(job.spec.client_groups[0].training) == {"epochs": 5, "batchSize": 8}
    assert session_summary(1, job, None).batch_size == 8
