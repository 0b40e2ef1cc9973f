"""`spec.privacy` on a real API server: its rules, and a CRD that does not know it."""

import itertools
import json
from contextlib import closing

import pytest
import yaml

import fedjob
from fedjob._cluster import client
from fedjob._cluster.doctor import check_cluster
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._validation.privacy import dropped_privacy
from tests.api.test_crd_every_field import SCHEMA, disagreements, field_paths, full, with_another, without
from tests.api.test_crd_install import JOBS, definition, schema_of, without_rules
from tests.api.test_crd_rules import DRY_RUN, contradicting_fields, refused_fields
from tests.support.cluster.apiserver import ApiServer, find_assets
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.operators import Operators
from tests.support.repository import ROOT
from tests.support.waiting import wait_until
from tests.support.weighting import NEEDS_STATEMENT, masked
from tests.unit.operator.api_samples import document

SUMS = {"secureAggregation": {}}


def test_both_reject_the_same_fields(api_server):
    noise = [{"differential": {"unit": unit, "noiseMultiplier": 1, "maxEpsilon": 8}} for unit in ("Record", "Client")]
    for kind, other, rest in itertools.product(
        [{}, SUMS, *noise],
        [{}, {"tls": False}, {"tls": True, "columns": [{"name": "age"}]}],
        [
            {},
            {"strategy": {"weighting": "Examples"}},
            {"clientPods": "PerRound", "strategy": {"weighting": "Uniform"}},
            {"clientPods": "PerRound", "strategy": {"maxWeightRatio": 5}},
        ],
    ):
        spec = {"privacy": kind | other, **rest}
        assert refused_fields(api_server, spec) == contradicting_fields(spec), spec


@pytest.mark.parametrize(("changes", "is_refused"), NEEDS_STATEMENT.values(), ids=NEEDS_STATEMENT)
def test_masks_need_a_stated_weighting(api_server, changes, is_refused):
    answer = api_server.request("POST", DRY_RUN, masked(**changes))
    assert answer.status == (422 if is_refused else 201), answer.message
    assert not is_refused or "spec.strategy.weighting: Required value: under secure aggregation" in answer.message


def test_no_part_of_it_can_be_changed_removed_or_added(api_server):
    whole = full(yaml.safe_load((ROOT / "tests/data/manifests/valid/privacy.yaml").read_text(encoding="utf-8"))["spec"])
    whole["suspend"] = True
    fields = [(path, field) for path, field in field_paths(SCHEMA, whole) if path[0] == "privacy"]
    changes = [(path, with_another(whole, path, field)) for path, field in fields if "properties" not in field]
    changes += [(path, without(whole, path)) for path, _ in fields]
    assert len(changes) > 25
    assert list(disagreements(api_server, whole, [*changes, ("rounds", {**whole, "rounds": 9})])) == []
    assert list(disagreements(api_server, without(whole, ("privacy",)), [("privacy", whole)])) == []


def test_a_private_job_is_submitted_and_replaced(api_server, namespace, tmp_path):
    job = fedjob.Job.from_dict(document(privacy=SUMS, managedBy="example.com/nobody"))
    where = {"kubeconfig": api_server.kubeconfig(tmp_path / "config", namespace=namespace)}
    job.submit(**where)
    assert job.submit(replace=True, **where).privacy() == fedjob.Privacy(tls=True, min_parties=3)


@pytest.mark.parametrize("verb", ["apply", "create", "apply --server-side"])
@pytest.mark.parametrize(("other", "name"), [({"tls": True}, "secureAggregation"), (SUMS, "differential")])
def test_the_operator_can_tell_that_a_protection_has_no_value(api_server, namespace, tmp_path, verb, other, name):
    given = document(privacy={**other, name: None}, managedBy="example.com/nobody")
    (file := tmp_path / "job.json").write_text(json.dumps(given), encoding="utf-8")
    stored = json.loads(api_server.kubectl(*verb.split(), "-n", namespace, "-f", file, "-o", "json").stdout)
    (problem,) = dropped_privacy(FederatedJob.from_document(stored))
    assert f"{name}: has no value" in str(problem)


@pytest.fixture(scope="module")
def old_server(tmp_path_factory):
    """A server of its own, with a CRD that lacks the field."""
    folder = tmp_path_factory.mktemp("old-crd")
    crd = json.loads(json.dumps(definition()), object_hook=without_rules)
    del schema_of(crd)["properties"]["spec"]["properties"]["privacy"]
    (folder / "old.yaml").write_text(yaml.safe_dump(crd), encoding="utf-8")
    with ApiServer.start(tmp_path_factory.mktemp("old-server"), find_assets()) as server:
        server.apply(folder)
        yield server


@pytest.mark.parametrize("validation", ["Strict", "Ignore"])
def test_submit_creates_no_job_under_an_older_crd(old_server, tmp_path, monkeypatch, validation):
    # The second case is a proxy that does not pass the parameter on.
    request = client.Cluster.request
    monkeypatch.setattr(
        "fedjob._cluster.client.Cluster.request",
        lambda *arguments, **query: request(*arguments, **{**query, "fieldValidation": validation}),
    )
    with pytest.raises(fedjob.ClusterError, match=r"spec\.privacy.*upgrade the chart with its CRD"):
        fedjob.Job.from_dict(document(privacy=SUMS)).submit(kubeconfig=old_server.kubeconfig(tmp_path / "config"))
    assert old_server.request("GET", JOBS).ok()["items"] == []


def test_the_operator_waits_for_the_new_crd_and_then_starts_no_pod_for_a_job_that_lost_it(old_server, tmp_path):
    old_server.create_namespace("lost")
    (file := tmp_path / "job.json").write_text(json.dumps(document(privacy=SUMS)), encoding="utf-8")
    assert 'unknown field "spec.privacy"' in old_server.kubectl("apply", "-n", "lost", "-f", file).stderr
    assert old_server.kubectl("apply", "-n", "lost", "--validate=false", "-f", file).returncode == 0
    findings = check_cluster(client.Cluster(kubeconfig=str(old_server.kubeconfig(tmp_path / "config"))))
    assert any(finding.found.endswith("would drop spec.privacy") and finding.remedy for finding in findings)
    with closing(Cluster(old_server, tmp_path)) as cluster, closing(Operators(cluster, tmp_path)) as operators:
        assert "privacy" not in cluster.job("lost", "job")["spec"]
        operator = operators.start("lost", wait=False)
        wait_until(lambda: "would drop spec.privacy; upgrade the chart" in operator.log(), operator.log)
        status, answer = operator.probe("/readyz")
        assert (status, "kubectl apply" in answer["message"]) == (500, True)
        assert "status" not in cluster.job("lost", "job")

        old_server.apply(ROOT / "crds")
        operator.until_ready()
        cluster.until_reason("lost", "job", "InvalidSpec")
        assert "the cluster dropped it" in cluster.status("lost", "job")["message"]
        assert cluster.pods("lost", "job") == []
