"""Drafts with ``localBaseline``."""

import pytest
import yaml

from fedjob._errors import FedjobError
from fedjob._manifest.baseline import baseline_comment, with_baseline
from fedjob._manifest.reading import check_document
from fedjob._manifest.template import TEMPLATE, WITH_BASELINE
from fedjob_operator._build.claims import client_claims
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.state.context import Platform
from fedjob_operator._validation.rules import local_problems
from tests.support.runs import manifest

SECURE = {"secureAggregation": {}}


def draft(**spec):
    usual = {"model": {"name": "mlp"}, "data": {"name": "digits"}, "evaluation": {"modes": ["Clients"]}}
    return manifest("job", rounds=2, **usual | {"clientGroups": [{"name": "c", "replicas": 3}]} | spec)


def test_the_template_mentions_the_setting_and_runs_with_it():
    assert "# localBaseline: true" in TEMPLATE
    job = check_document(yaml.safe_load(WITH_BASELINE))
    assert (job.spec.training.local_baseline, local_problems(job)) == (True, [])


def test_a_draft_mentions_it_only_if_its_job_can_have_it():
    assert "set spec.training.localBaseline" in baseline_comment(with_baseline(draft(), is_wanted=False))[0]
    assert "also trains alone" in baseline_comment(with_baseline(draft(), is_wanted=True))[0]
    assert baseline_comment(draft(privacy=SECURE)) == []


def test_a_large_model_gets_large_claims():
    job = check_document(with_baseline(draft(aggregator={"storage": {"size": "3Gi"}}), is_wanted=True))
    (claim,) = client_claims(as_accepted(job, Platform()), 0).values()
    assert claim["spec"]["resources"]["requests"]["storage"] == "3Gi"


def test_the_secure_sums_of_a_federation_are_not_dropped_for_it():
    sites = [{"name": "sites", "external": {"federation": "heart"}}]
    document = with_baseline(draft(privacy=SECURE, clientGroups=sites), is_wanted=True)
    assert (document["spec"]["privacy"], document["spec"]["training"]) == (SECURE, {"localBaseline": True})
    assert "only that site sees" in baseline_comment(document)[0]
    with pytest.raises(FedjobError, match="each site's own figures"):
        with_baseline(draft(privacy=SECURE), is_wanted=True)
