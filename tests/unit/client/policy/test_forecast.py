"""A site and the coordinator's forecast apply the same rules, and a site refuses what no workload answers for."""

import subprocess
import sys

import pytest

from fedjob._federation.policy_checks import refusals
from fedjob_agent._offer.catalogue import stated_offer
from fedjob_client._policy.admission import permitted, permitted_model
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.offered_terms import offered_terms
from fedjob_protocol._policy.rules import objections
from fedjob_protocol._registry.builtin import WORKLOAD_PARTS
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.config import ClientConfig, ModelConfig
from fedjob_workloads._trees.policy import TreePolicy
from tests.unit.client.policy.strict_member import ACCEPTED, Member, study, training
from tests.unit.client.policy.test_site import wanted

OFFER = {"offer": {"age": {"kind": "Number"}, "arm": {}, "ill": {"categories": [0, 1]}}}
BOOSTING = ClientConfig.naming(StrategySettings(name="Boosting"))
TREES = training("trees", label="ill").model_copy(update=BOOSTING)
TUNING = wanted(model={"name": "image-classifier", "parameters": {"base": "lab/tiny"}})
LOGISTIC = training(label="ill")
TRAINERS = ["builtin:trees", "builtin:logistic", "builtin:cox", "builtin:image-classifier"]
SMALL_GROUPS = {"allowSmallGroups": True}


def a_member(folder, **policy):
    return Member(folder, entry=OFFER, **{"trainers": TRAINERS} | policy)


def forecast(member, job):
    sent = stated_offer(member.site, {"patients": 150}).model_dump_json(by_alias=True)
    return list(refusals(job, SiteOffer.model_validate_json(sent), (), can_hide=True))


@pytest.mark.parametrize(
    ("policy", "job", "rule"),
    [
        ({"statistics": SMALL_GROUPS | {"allowQuantiles": False}}, TREES, "statistics.allowQuantiles"),
        ({}, TREES, "statistics.allowSmallGroups"),
        ({"trainers": []}, TREES, "trainers"),
        ({"trainers": []}, LOGISTIC, "trainers"),
        ({"algorithms": ["Newton"]}, LOGISTIC, "algorithms"),
        ({"require": {"recordPrivacy": {"patients": {"epsilon": 1}}}}, LOGISTIC, "require.recordPrivacy"),
        ({}, wanted(model={"name": "logistic"}, data={"name": "cases"}), "data: 'cases'"),
        ({}, TUNING, "bases"),
        ({"bases": ["lab/tiny"]}, TUNING, "data: the model image-classifier"),
        ({}, study("age ~ arm"), "trainers: 'builtin:linear'"),
        ({}, study("age ~ arm", model="poisson"), "trainers: 'builtin:poisson'"),
        ({}, study("Surv(age, ill) ~ arm"), "a Cox model across sites"),
        (
            {"statistics": {"allowSiteEstimates": False}},
            study("ill ~ age + age:.site"),
            "statistics.allowSiteEstimates",
        ),
    ],
)
def test_the_forecast_begins_with_the_refusal_of_the_site(tmp_path, policy, job, rule):
    member = a_member(tmp_path, **policy)
    refusal = member.answer(job)
    assert refusal.startswith(rule)
    assert forecast(member, job)[0].startswith(refusal)


@pytest.mark.parametrize("job", [TREES, LOGISTIC, study("ill ~ age"), study("Surv(age, ill) ~ arm + strata(.site)")])
def test_the_forecast_passes_what_the_site_accepts(tmp_path, job):
    member = a_member(tmp_path, statistics=SMALL_GROUPS)
    assert member.answer(job) == ACCEPTED
    assert forecast(member, job) == []


@pytest.mark.parametrize("job", [study("ill ~ age"), LOGISTIC.model_copy(update={"local_steps": 5})])
def test_facts_that_an_offer_lacks_refuse_nothing(job):
    data = {"patients": {"format": "table"}}
    offer = SiteOffer(data=data, trainers=TRAINERS, algorithms=["FedAvg", "Study"], consents=["allowQuantiles"])
    assert list(objections(job, offered_terms(offer))) == []


@pytest.mark.parametrize("check", [permitted, permitted_model])
def test_a_workload_without_a_policy_is_refused(tmp_path, monkeypatch, check):
    site = a_member(tmp_path, statistics=SMALL_GROUPS).site
    check(site, TREES)
    monkeypatch.delitem(WORKLOAD_PARTS["trees"], "policy")
    with pytest.raises(RefusedError, match="the workload trees does not say what leaves a site"):
        check(site, TREES)


def test_a_job_with_two_workloads_is_held_to_both(tmp_path):
    member = a_member(tmp_path, statistics=SMALL_GROUPS)
    job = study("ill ~ age").model_copy(update={"model": ModelConfig(name="trees")})
    of_study, of_trees = forecast(member, job)
    assert of_study.startswith("trainers: a study has the model none")
    assert of_trees.startswith("algorithms: the model trees runs only with Boosting")
    assert member.answer(job) == of_study


def test_a_job_with_two_workloads_is_refused_although_neither_objects(tmp_path, monkeypatch):
    monkeypatch.setattr(TreePolicy, "objections", lambda *_: ())
    with pytest.raises(RefusedError, match="Boosting does not run with the model image-classifier"):
        permitted(a_member(tmp_path, bases=["lab/tiny"]).site, TUNING.model_copy(update=BOOSTING))


@pytest.mark.costly
def test_the_policies_of_workloads_import_neither_a_program_nor_numpy():
    program = "import sys, fedjob_protocol._policy.workload as parts; parts.all_policies(); print(*sys.modules)"
    modules = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert not {"numpy", "fedjob", "fedjob_client", "fedjob_operator"}.intersection(modules)
