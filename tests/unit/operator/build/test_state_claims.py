"""The claims for the state of clients."""

from dataclasses import replace

import pytest

from fedjob_operator._adapters.kube.hold_ups import unprovisioned
from fedjob_operator._api.stateless import STATE_VOLUME
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.claims import client_claims
from fedjob_operator._build.pods import build_pod
from fedjob_operator._validation.stateless import stateless_problems
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from tests.unit.operator.build.test_pods import ALL, CLIENT, SETTINGS, a_job, container_of, environment

PERSONAL = {"model": {"name": "mlp", "exclude": ["w2"]}}
OWN = {"group": {"trainer": "net:Net"}}


def mounts(pod):
    return {item["name"]: item["mountPath"] for item in container_of(pod)["volumeMounts"]}


@pytest.mark.parametrize(
    "spec",
    [
        OWN,
        {"group": {"trainer": "train.py"}, "clientPods": "PerRound"},
        PERSONAL,
        PERSONAL | {"aggregator": {"storage": {"claimName": "a"}}},
        PERSONAL | {"clientPods": "PerRound"},
        {"strategy": {"name": "Scaffold"}},
        {"clientState": {"persistent": True}},
        {
            "clientState": {"persistent": False},
            "privacy": {"differential": {"unit": "Record", "noiseMultiplier": 1, "maxEpsilon": 4}},
        },
    ],
)
def test_a_job_with_state_has_its_state_folder_on_a_claim(spec):
    job = a_job(**spec)
    pod, name = build_pod(job, CLIENT, SETTINGS), client_claims(job, 1)[STATE_VOLUME]["metadata"]["name"]
    assert pod["spec"]["volumes"].count({"name": STATE_VOLUME, "persistentVolumeClaim": {"claimName": name}}) == 1
    assert mounts(pod)[STATE_VOLUME] == environment(pod)["FEDJOB_STATE_DIR"]
    assert TEMPORARY_STATE_VARIABLE not in environment(pod)


@pytest.mark.parametrize(
    "spec",
    [{}, OWN | {"clientState": {"persistent": False}}, {"group": {"trainer": "net:Net", "stateless": True}}],
)
def test_a_client_without_a_claim_is_told_so(spec):
    assert client_claims(a_job(**spec), 1) == {}
    assert environment(build_pod(a_job(**spec), CLIENT, SETTINGS))[TEMPORARY_STATE_VARIABLE] == "1"


@pytest.mark.parametrize(
    ("path", "variables"),
    [("/home/fedjob/state/", []), ("/home/fedjob", []), ("/own", [{"name": "FEDJOB_STATE_DIR", "value": "/own/a"}])],
)
def test_a_volume_of_the_template_keeps_the_state_that_it_has(path, variables):
    container = {"name": "client", "env": variables, "volumeMounts": [{"name": "own", "mountPath": path}]}
    group = {"volumeClaimTemplates": [{"metadata": {"name": "own"}}], "template": {"spec": {"containers": [container]}}}
    pod = build_pod(a_job(group=group, **PERSONAL), CLIENT, SETTINGS)
    assert STATE_VOLUME not in [*mounts(pod), *(volume["name"] for volume in pod["spec"]["volumes"])]
    assert TEMPORARY_STATE_VARIABLE not in environment(pod)


@pytest.mark.parametrize(("own", "kind"), [({}, "slow"), ({"storageClassName": "fast"}, "fast")])
def test_the_claim_has_the_aggregators_class_by_default_and_names_its_setting_while_it_waits(own, kind):
    job = a_job(clientState={"size": "5Gi", **own}, aggregator={"storage": {"storageClassName": "slow"}})
    claim = client_claims(job, 1)[STATE_VOLUME]
    assert (claim["spec"]["storageClassName"], claim["spec"]["resources"]["requests"]["storage"]) == (kind, "5Gi")
    assert "spec.clientState" in unprovisioned(claim, []).message


def test_a_claim_without_a_class_says_that_nothing_provisions_it():
    claim = client_claims(a_job(clientState={}), 1)[STATE_VOLUME]
    assert "it has no StorageClass" in unprovisioned(claim, []).message
    assert "being provisioned" in unprovisioned({**claim, "spec": {"storageClassName": "a"}}, []).message


SECURE = {"privacy": {"secureAggregation": {}}}


@pytest.mark.parametrize("group", [{}, {"replicas": 12, "clientsPerPod": 4}], ids=["single", "hosts"])
def test_a_job_with_secure_aggregation_keeps_sealed_updates_on_claims(group):
    pod = build_pod(a_job(**SECURE, group=group), replace(CLIENT, index=0), SETTINGS)
    assert mounts(pod)[STATE_VOLUME] == environment(pod)["FEDJOB_STATE_DIR"]


@pytest.mark.parametrize(("models", "states"), [("100Mi", "1Gi"), ("20Gi", "20Gi")])
def test_the_default_claim_grows_with_that_of_the_aggregator(models, states):
    claim = client_claims(a_job(**OWN, aggregator={"storage": {"size": models}}), 1)[STATE_VOLUME]
    assert claim["spec"]["resources"]["requests"]["storage"] == states


@pytest.mark.parametrize(
    ("policy", "has_rounds", "is_owned"), [("Retain", True, False), ("Retain", False, True), ("Delete", True, True)]
)
def test_the_claims_of_a_client_are_retained_like_the_model(policy, has_rounds, is_owned):
    group = {"trainer": "net:Net", "volumeClaimTemplates": [{"metadata": {"name": "cache"}}]}
    job = a_job(group=group, aggregator={"storage": {"retentionPolicy": {"whenDeleted": policy}}})
    claims = client_claims(job, 1, has_rounds=has_rounds).values()
    assert ["ownerReferences" in claim["metadata"] for claim in claims] == [is_owned, is_owned]


@pytest.mark.parametrize(
    ("spec", "kept"),
    [(PERSONAL, "personal layers"), ({"strategy": {"name": "Scaffold"}}, "arrays"), (SECURE, "secure sum")],
)
def test_a_known_state_without_a_volume_is_refused(spec, kept):
    (problem,) = stateless_problems(a_job(**spec, clientState={"persistent": False}).spec)
    assert "spec.clientState.persistent" in str(problem)
    assert kept in str(problem)
    own_volume = {"volumeClaimTemplates": [{"metadata": {"name": STATE_VOLUME}}]}
    assert not [*stateless_problems(a_job(**spec, clientState={"persistent": False}, group=own_volume).spec)]


def test_a_job_that_release_0_5_accepted_without_claims_gets_them_with_its_new_pods():
    document = a_job(**OWN).model_dump(mode="json", by_alias=True)
    reasons = ["StateNotKept", "StateNotStorable", "StateLost"]
    warnings = [{"reason": reason, "round": 1, "message": "at risk"} for reason in reasons]
    document["status"] |= {"keepsSealedUpdates": False, "warnings": warnings}
    job = FederatedJob.model_validate(document)
    assert [warning.reason for warning in job.status.warnings] == reasons
    assert STATE_VOLUME in client_claims(job, 1)


def test_all_pods_have_one_hash_seed():
    assert {environment(build_pod(a_job(), action, SETTINGS))["PYTHONHASHSEED"] for action in ALL} == {"0"}
