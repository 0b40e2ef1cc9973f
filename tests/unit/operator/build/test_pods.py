"""A job's pods and the fields that templates may override."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedjob_operator._api.resolve import layout
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.access import (
    CLIENTS_PER_SECRET,
    READER_SECRET,
    REGISTRATION_SECRET,
    pod_secret,
    token_secret,
)
from fedjob_operator._build.claims import aggregator_claim, client_claims
from fedjob_operator._build.network import aggregator_service
from fedjob_operator._build.pods import build_pod
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._privacy.credentials import pod_environment
from fedjob_protocol.config import ClientConfig

UID = "0c5f3d1e-aaaa-bbbb-cccc-0123456789ab"
SETTINGS = JobSettings.model_validate({"client": {"image": "client:1"}, "aggregator": {"image": "aggregator:1"}})
AGGREGATOR = CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=0)
CLIENT = CreatePod(role=PodRole.CLIENT, index=1, ordinal=2)
EVALUATOR = CreatePod(role=PodRole.EVALUATOR, index=0, ordinal=0)
ALL = (AGGREGATOR, CLIENT, EVALUATOR)


def a_job(*, group=None, name="mnist", images=None, **spec):
    job = FederatedJob.from_document(
        {
            "apiVersion": "fedjob.dev/v1alpha1",
            "kind": "FederatedJob",
            "metadata": {"name": name, "namespace": "lab", "uid": UID},
            "spec": {
                "rounds": 2,
                "model": {"name": "mlp"},
                "data": {"name": "digits", "partition": {"scheme": "IID"}},
                "clientGroups": [{"name": "clients", "replicas": 3, **(group or {})}],
                **spec,
            },
        }
    )
    return job.model_copy(update={"status": FederatedJobStatus(layout=layout(job.spec), images=images)})


def container_of(pod):
    return pod["spec"]["containers"][0]


def environment(pod):
    return {item["name"]: item.get("value") for item in container_of(pod)["env"]}


def test_each_aggregator_replica_has_its_own_name_volume_and_preferably_node():
    job = a_job(aggregator={"replicas": 3})
    for index in range(3):
        pod = build_pod(job, CreatePod(role=PodRole.AGGREGATOR, index=index, ordinal=0), SETTINGS)
        assert pod["metadata"]["name"] == f"mnist-aggregator-{index}-0"
        assert environment(pod)["FEDJOB_REPLICA"] == f"aggregator-{index}"
        (volume,) = [item for item in pod["spec"]["volumes"] if item["name"] == "data"]
        claim = aggregator_claim(job, index)["metadata"]["name"]
        assert volume["persistentVolumeClaim"]["claimName"] == claim == f"mnist-0c5f3d1e-aggregator-{index}"
        ((_, rules),) = pod["spec"]["affinity"].items()
        terms = [each["podAffinityTerm"] for each in rules["preferredDuringSchedulingIgnoredDuringExecution"]]
        assert [term["topologyKey"] for term in terms] == ["kubernetes.io/hostname", "topology.kubernetes.io/zone"]
        assert all(term["labelSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items() for term in terms)


@pytest.mark.parametrize(
    ("spec", "is_spread"),
    [
        ({"affinity": {"nodeAffinity": {}}}, True),
        ({"affinity": {"podAntiAffinity": {}}}, False),
        ({"affinity": None}, False),
        ({"topologySpreadConstraints": [{"topologyKey": "rack"}]}, False),
    ],
)
def test_a_template_that_spreads_standbys_replaces_the_default(spec, is_spread):
    own = build_pod(a_job(aggregator={"replicas": 3, "template": {"spec": spec}}), AGGREGATOR, SETTINGS)
    chart = SETTINGS.model_copy(update={"template": {"spec": spec}})
    for pod in (own, build_pod(a_job(aggregator={"replicas": 3}), AGGREGATOR, chart)):
        assert ("preferredDuring" in json.dumps(pod)) is is_spread


def test_all_names_fit_a_label_for_the_longest_job_name():
    job = a_job(name="a" * 40)
    last = CreatePod(role=PodRole.AGGREGATOR, index=9_999, ordinal=10_000)
    names = [
        build_pod(job, last, SETTINGS)["metadata"]["name"],
        aggregator_claim(job)["metadata"]["name"],
        aggregator_service(job)["metadata"]["name"],
        pod_secret(job, "k", "client", 9_999)["metadata"]["name"],
        token_secret(job, "k", REGISTRATION_SECRET)["metadata"]["name"],
    ]
    assert all(len(name) <= 63 for name in names), names


@pytest.mark.parametrize("action", ALL, ids=lambda action: action.role)
def test_pods_meet_the_restricted_profile(action):
    spec = build_pod(a_job(), action, SETTINGS)["spec"]
    assert spec["securityContext"]["runAsNonRoot"] is True
    assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
    assert spec["automountServiceAccountToken"] is False
    for container in spec["containers"]:
        context = container["securityContext"]
        assert context["allowPrivilegeEscalation"] is False
        assert context["readOnlyRootFilesystem"] is True
        assert context["capabilities"] == {"drop": ["ALL"]}


def test_resources_come_from_the_chart_and_gpus_are_added():
    chart = {"client": {"image": "c", "resources": {"requests": {"cpu": "1"}}}}
    settings = JobSettings.model_validate(chart)
    assert container_of(build_pod(a_job(), CLIENT, settings))["resources"] == {"requests": {"cpu": "1"}}
    assert container_of(build_pod(a_job(), AGGREGATOR, settings))["resources"] == {}
    resources = container_of(build_pod(a_job(group={"gpus": 1}), CLIENT, settings))["resources"]
    gpu = {"nvidia.com/gpu": "1"}
    assert resources == {"requests": {"cpu": "2", "memory": "8Gi", **gpu}, "limits": gpu}


def test_the_image_sets_the_user_and_the_chart_sets_the_volume_owner():
    context = build_pod(a_job(), CLIENT, SETTINGS)["spec"]["securityContext"]
    assert context == {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    context = build_pod(a_job(), CLIENT, JobSettings(fs_group=10001))["spec"]["securityContext"]
    assert (context["fsGroup"], context["fsGroupChangePolicy"]) == (10001, "OnRootMismatch")


def test_the_job_template_overrides_the_chart_template():
    proxy = {"name": "client", "env": [{"name": "PROXY", "value": "chart"}, {"name": "CA", "value": "chart"}]}
    settings = JobSettings(
        template={
            "metadata": {"labels": {"cost": "a", "fedjob.dev/job-uid": "x"}},
            "spec": {"nodeSelector": {"pool": "a"}, "containers": [proxy]},
        }
    )
    own = {"spec": {"containers": [{"name": "client", "env": [{"name": "PROXY", "value": "job"}]}]}}
    client = build_pod(a_job(group={"template": own}), CLIENT, settings)
    assert (environment(client)["PROXY"], environment(client)["CA"]) == ("job", "chart")
    aggregator = build_pod(a_job(), AGGREGATOR, settings)
    assert [container["name"] for container in aggregator["spec"]["containers"]] == ["aggregator"]
    for pod in (client, aggregator):
        assert pod["spec"]["nodeSelector"] == {"pool": "a"}
        assert pod["metadata"]["labels"]["cost"] == "a"
        assert pod["metadata"]["labels"]["fedjob.dev/job-uid"] == UID


@pytest.mark.parametrize("action", ALL, ids=lambda action: action.role)
def test_a_pod_gets_its_own_credentials_from_a_secret(action):
    job = a_job()
    pod = build_pod(job, action, SETTINGS)
    secret = pod_secret(job, "very-secret", action.role, action.index)
    sources = {
        item["name"]: item["valueFrom"]["secretKeyRef"]
        for item in container_of(pod)["env"]
        if "secretKeyRef" in item.get("valueFrom", {})
    }
    assert {source["name"] for source in sources.values()} == {secret["metadata"]["name"]}
    values = {name: secret["stringData"][source["key"]] for name, source in sources.items()}
    expected = pod_environment("very-secret", action.role, action.index)
    assert values == expected | {name: values[name] for name in ("FEDJOB_TLS_AUTHORITY", "FEDJOB_TLS_POD")}
    assert not any(value in json.dumps(pod) for value in ("very-secret", *values.values()))


def test_secrets_of_ten_thousand_clients_are_small_enough_and_each_client_is_in_one():
    job = a_job(group={"replicas": 10_000})
    names, found = set(), set()
    for first in range(0, 10_000, CLIENTS_PER_SECRET):
        secret = pod_secret(job, "k", "client", first)
        names.add(secret["metadata"]["name"])
        found |= {key for key in secret["stringData"] if key.startswith("client-")}
        assert sum(len(key) + len(value) for key, value in secret["stringData"].items()) < 1 << 20
    assert (len(names), len(found)) == (10, 30_000)


def test_images_are_pinned_for_the_life_of_a_job():
    job = a_job(images=Images(client="client:0", aggregator="aggregator:0"))
    assert container_of(build_pod(job, CLIENT, SETTINGS))["image"] == "client:0"
    assert container_of(build_pod(job, AGGREGATOR, SETTINGS))["image"] == "aggregator:0"
    own = a_job(group={"image": "mine:3"}, images=Images(client="client:0"))
    assert container_of(build_pod(own, CLIENT, SETTINGS))["image"] == "mine:3"
    assert container_of(build_pod(own, EVALUATOR, SETTINGS))["image"] == "mine:3"


def test_a_template_cannot_detach_a_pod_from_its_job():
    template = {
        "metadata": {
            "name": "x",
            "namespace": "kube-system",
            "labels": {"fedjob.dev/job-uid": "y"},
            "ownerReferences": [],
        },
        "spec": {"restartPolicy": "Always"},
    }
    pod = build_pod(a_job(group={"template": template}), CLIENT, SETTINGS)
    assert (pod["metadata"]["name"], pod["metadata"]["namespace"]) == ("mnist-client-1-2", "lab")
    labels = {
        "fedjob.dev/job-uid": UID,
        "fedjob.dev/role": "client",
        "fedjob.dev/index": "1",
        "fedjob.dev/ordinal": "2",
    }
    assert (labels | {"fedjob.dev/group": "clients"}).items() <= pod["metadata"]["labels"].items()
    assert pod["metadata"]["ownerReferences"][0]["uid"] == UID
    assert pod["spec"]["restartPolicy"] == "Never"


json_values = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(-3, 3), st.text(max_size=4)),
    lambda inner: st.one_of(
        st.lists(inner, max_size=3),
        st.dictionaries(
            st.sampled_from(["spec", "metadata", "labels", "containers", "name", "env", "resources", "limits"]),
            inner,
            max_size=3,
        ),
    ),
    max_leaves=15,
)


@settings(max_examples=200)
@given(st.dictionaries(st.sampled_from(["spec", "metadata"]), json_values))
def test_any_template_yields_the_jobs_own_pod_or_a_value_error(template):
    job = a_job(group={"template": template})
    try:
        pod = build_pod(job, CLIENT, SETTINGS)
    except ValueError:
        return
    assert pod["metadata"]["labels"]["fedjob.dev/job-uid"] == UID
    assert pod["metadata"]["name"] == "mnist-client-1-2"


def test_a_volume_with_rounds_outlives_its_job_unless_it_is_to_be_deleted():
    kept = aggregator_claim(a_job(), has_rounds=True)
    assert kept["metadata"]["name"] == "mnist-0c5f3d1e-aggregator-0"
    assert "ownerReferences" not in kept["metadata"]
    assert aggregator_claim(a_job())["metadata"]["ownerReferences"][0]["uid"] == UID
    storage = {"storage": {"size": "2Gi", "retentionPolicy": {"whenDeleted": "Delete"}, "storageClassName": "fast"}}
    gone = aggregator_claim(a_job(aggregator=storage), has_rounds=True)
    assert gone["metadata"]["ownerReferences"][0]["uid"] == UID
    assert gone["spec"]["storageClassName"] == "fast"
    assert gone["spec"]["resources"]["requests"]["storage"] == "2Gi"


def test_an_existing_volume_is_used():
    job = a_job(aggregator={"storage": {"claimName": "mine"}})
    assert aggregator_claim(job) is None
    volumes = build_pod(job, AGGREGATOR, SETTINGS)["spec"]["volumes"]
    assert {"name": "data", "persistentVolumeClaim": {"claimName": "mine"}} in volumes


def test_each_client_keeps_its_own_claims():
    claim = {"metadata": {"name": "cache", "labels": {"a": "b"}}, "spec": {"accessModes": ["ReadWriteOnce"]}}
    job = a_job(group={"volumeClaimTemplates": [claim]})
    (made,) = client_claims(job, 1).values()
    assert made["metadata"]["name"] == "mnist-0c5f3d1e-cache-1"
    assert made["metadata"]["labels"]["a"] == "b"
    assert made["spec"] == {"accessModes": ["ReadWriteOnce"]}
    volumes = build_pod(job, CLIENT, SETTINGS)["spec"]["volumes"]
    assert {"name": "cache", "persistentVolumeClaim": {"claimName": "mnist-0c5f3d1e-cache-1"}} in volumes


def test_the_initial_model_is_read_from_its_volume():
    job = a_job(model={"name": "mlp", "initFrom": {"claim": {"name": "models", "path": "runs/7.safetensors"}}})
    pod = build_pod(job, CLIENT, SETTINGS)
    config = ClientConfig.model_validate_json(environment(pod)["FEDJOB_CONFIG"])
    assert config.model_file == "/init/runs/7.safetensors"
    mounts = container_of(pod)["volumeMounts"]
    assert {"name": "init", "mountPath": "/init", "readOnly": True} in mounts


def test_a_recreated_job_shares_neither_secret_nor_volume_with_the_old_one():
    old = a_job()
    metadata = old.metadata.model_copy(update={"uid": "ffffffff-aaaa-bbbb-cccc-0123456789ab"})
    new = old.model_copy(update={"metadata": metadata})
    for make in (lambda job: token_secret(job, "k", READER_SECRET), aggregator_claim):
        assert make(old)["metadata"]["name"] != make(new)["metadata"]["name"]


def test_logs_in_json_have_job_role_and_index():
    settings = SETTINGS.model_copy(update={"log_format": "json"})
    (container,) = build_pod(a_job(), CLIENT, settings)["spec"]["containers"]
    variables = {item["name"]: item.get("value") for item in container["env"]}
    assert variables["FEDJOB_LOG_FORMAT"] == "json"
    assert json.loads(variables["FEDJOB_LOG_FIELDS"]) == {"job": "lab/mnist", "role": "client", "index": 1}
    (plain,) = build_pod(a_job(), CLIENT, SETTINGS)["spec"]["containers"]
    assert "FEDJOB_LOG_FORMAT" not in {item["name"] for item in plain["env"]}
