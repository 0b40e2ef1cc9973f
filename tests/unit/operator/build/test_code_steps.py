"""The pods of a job with code from Git, requirements, or data on a claim."""

import json

import pytest

from fedjob_operator._api.settings import CodeSettings, JobSettings, NetworkSettings
from fedjob_operator._api.status_models import Serving
from fedjob_operator._api.status_pods import CodeStatus
from fedjob_operator._build.network import network_policy, preparation_policy
from fedjob_operator._build.pod_security import violations
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.conditions import finish
from fedjob_operator._core.state.context import Platform
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.rules import unsupported_on_cluster
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, EPOCH, a_job, chain_digest

GIT = {"url": "https://example.org/team", "commit": "a" * 40, "path": "$(HOME)", "secretName": "deploy-key"}
CODE = {"git": GIT, "requirements": "needs.txt"}
GROUP = {"name": "north", "replicas": 1, "gpus": 2, "trainer": "train.py", "data": {"claimName": "scans"}}
SETTINGS = JobSettings.model_validate({"clientTorch": {"image": "torch:1"}, "clientTorchCpu": {"image": "cpu:1"}})
PREPARED = CodeStatus(is_prepared=True, lock="tool==1.0\n", inputs_digest=chain_digest(0))


def accepted(group=None, settings=SETTINGS, **spec):
    builder = a_job().having(**{"code": CODE, "clientGroups": [GROUP | (group or {})], **spec})
    return as_accepted(builder.with_status(code=PREPARED).build(), Platform(images=CLUSTER.images, jobs=settings))


def built(job, role=PodRole.CLIENT, settings=SETTINGS):
    return build_pod(job, CreatePod(role=role, index=0, ordinal=0), settings)


def containers(pod):
    return {item["name"]: item for item in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"])}


def variables(container):
    return {item["name"]: item.get("value") for item in container["env"]}


def mounts(container, *, writable=False):
    return {item["name"] for item in container["volumeMounts"] if not (writable and item.get("readOnly"))}


@pytest.mark.parametrize("role", [PodRole.CLIENT, PodRole.EVALUATOR, PodRole.CODE])
def test_only_the_container_that_fetches_has_the_secret_and_no_other_can_write_to_it(role):
    pod = built(accepted(), role)
    fetch, *others = containers(pod).values()
    (secret,) = (volume["name"] for volume in pod["spec"]["volumes"] if "deploy-key" in json.dumps(volume))
    assert secret in mounts(fetch)
    for other in others:
        assert secret not in mounts(other)
        assert mounts(fetch).isdisjoint(mounts(other, writable=True))
        assert "deploy-key" not in json.dumps(other)
    assert list(violations(pod)) == []


def test_each_pod_installs_the_stored_lock_in_its_own_image_from_the_administrators_index():
    settings = SETTINGS.model_copy(update={"code": CodeSettings(image="code:1", index_url="https://index.example.org")})
    own = {"template": {"spec": {"containers": [{"name": "client", "image": "own:1"}]}}}
    fetch, install, client = containers(built(accepted(own, settings), settings=settings)).values()
    task = json.loads(variables(install)["FEDJOB_CODE_TASK"])
    assert (task["lock"], task["indexUrl"]) == (PREPARED.lock, "https://index.example.org")
    assert [item["image"] for item in (fetch, install, client)] == ["code:1", "own:1", "own:1"]
    assert '"path":"$$(HOME)"' in variables(fetch)["FEDJOB_CODE_TASK"]


def test_the_evaluator_has_the_image_for_which_the_lock_was_made():
    assert containers(built(accepted(), PodRole.EVALUATOR))["client"]["image"] == "torch:1"
    assert containers(built(accepted(code={"git": GIT}), PodRole.EVALUATOR))["client"]["image"] == "cpu:1"
    assert {item["image"] for item in containers(built(accepted({"gpus": 0}), PodRole.CODE)).values()} >= {"cpu:1"}


def test_the_preparing_pod_runs_where_the_first_client_will_but_has_no_gpu_data_or_credential():
    program = {"name": "client", "resources": {"limits": {"memory": "4Gi"}}, "securityContext": {"runAsUser": 7}}
    template = {"nodeSelector": {"pool": "gpu"}, "containers": [program, {"name": "sidecar", "image": "side:1"}]}
    template["containers"][1]["securityContext"] = {
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
    }
    pod = built(accepted({"template": {"spec": template}}), PodRole.CODE)
    assert list(containers(pod)) == ["fedjob-fetch", "code"]
    assert pod["spec"]["nodeSelector"] == {"pool": "gpu"}
    assert pod["spec"]["tolerations"] == [{"key": "nvidia.com/gpu", "operator": "Exists", "effect": "NoSchedule"}]
    for container in containers(pod).values():
        assert container["resources"]["limits"] == {"memory": "4Gi"}
        assert container["securityContext"]["runAsUser"] == 7
    assert not any(word in json.dumps(pod) for word in ("persistentVolumeClaim", "secretKeyRef"))


def test_the_steps_get_the_proxy_and_the_certificates_of_the_chart_but_not_its_caches():
    client = {
        "name": "client",
        "env": [{"name": "HTTPS_PROXY", "value": "http://proxy"}],
        "volumeMounts": [{"name": "ca", "mountPath": "/ca"}, {"name": "cache", "mountPath": "/cache"}],
    }
    volumes = [{"name": "ca", "configMap": {"name": "ca"}}, {"name": "cache", "emptyDir": {}}]
    install = {"name": "fedjob-install", "env": [{"name": "NETRC", "value": "/netrc"}]}
    template = {"spec": {"containers": [client], "initContainers": [install], "volumes": volumes}}
    settings = SETTINGS.model_copy(update={"template": template})
    fetch, install, client = containers(built(accepted(), settings=settings)).values()
    for step in (fetch, install):
        assert variables(step)["HTTPS_PROXY"] == "http://proxy"
        assert mounts(step) & {"ca", "cache"} == {"ca"}
    assert ["NETRC" in variables(item) for item in (fetch, install, client)] == [False, True, False]
    assert list(containers(built(accepted(), PodRole.AGGREGATOR, settings))) == ["aggregator"]


@pytest.mark.parametrize("egress", [None, (), ({"ipBlock": {"cidr": "10.0.0.0/8"}},)])
def test_the_preparing_pod_may_call_what_the_other_pods_may(egress):
    network = NetworkSettings(operator={}, monitoring={}, egress=egress)
    ours, usual = (build(accepted(), network)["spec"] for build in (preparation_policy, network_policy))
    assert (ours.get("egress"), ours["policyTypes"], ours["ingress"]) == (usual.get("egress"), usual["policyTypes"], [])


def test_an_aggregator_fetches_an_algorithm_but_serves_its_model_without_the_repository():
    job = accepted(strategy={"name": "own:Own"})
    assert list(containers(built(job, PodRole.AGGREGATOR))) == ["fedjob-fetch", "fedjob-install", "aggregator"]
    status = finish(job.status, failed=False, reason=Reason.ROUNDS_COMPLETED, message="", now=EPOCH)
    assert list(containers(built(job.model_copy(update={"status": status}), PodRole.AGGREGATOR))) == ["aggregator"]


def test_a_model_server_gets_code_and_packages_but_no_data():
    job = accepted({"trainer": "own:Own"})
    serving = Serving.model_validate({"replicas": 1, "service": "s", "model": {"round": 1, "digest": chain_digest(1)}})
    pod = server_deployment(job, serving, SETTINGS)["spec"]["template"]
    assert mounts(containers(pod)["client"]) & {"fedjob-code", "fedjob-packages", "fedjob-data"} == {
        "fedjob-code",
        "fedjob-packages",
    }


def data_of(pod):
    return json.loads(variables(containers(pod)["client"])["FEDJOB_CONFIG"])["data"]


def test_a_claim_is_mounted_read_only_and_the_trainer_gets_its_path():
    pod = built(accepted())
    assert {"name": "fedjob-data", "persistentVolumeClaim": {"claimName": "scans", "readOnly": True}} in pod["spec"][
        "volumes"
    ]
    assert {"name": "fedjob-data", "mountPath": "/fedjob-data", "readOnly": True} in containers(pod)["client"][
        "volumeMounts"
    ]
    assert data_of(pod)["path"] == "/fedjob-data"
    assert "claimName" not in data_of(pod)


def test_an_evaluator_holds_out_all_rows_of_its_own_claim_although_its_file_has_the_same_name():
    data = {"name": "table", "path": "rows.csv", "parameters": {"label": "y"}}
    evaluation = {"modes": ["Evaluator"], "data": {"claimName": "held-out"}}
    job = accepted({"trainer": None}, code=None, data=data, evaluation=evaluation)
    assert data_of(built(job, PodRole.EVALUATOR))["parameters"]["testPath"] == "/fedjob-data/rows.csv"
    assert "testPath" not in data_of(built(job))["parameters"]


EXTERNAL = {"name": "sites", "external": {"federation": "all"}, "trainer": "train.py"}


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"clientGroups": [EXTERNAL]}, "spec.code.git"),
        ({"clientGroups": [GROUP, EXTERNAL]}, "spec.code.git"),
        (
            {"clientGroups": [EXTERNAL], "code": {"requirements": "a", "configMap": "a", "digest": chain_digest(0)}},
            "spec.code.requirements",
        ),
        (
            {"clientGroups": [EXTERNAL], "code": None, "data": {"name": "a", "claimName": "a"}},
            "spec.clientGroups[0].data.claimName",
        ),
        ({"evaluation": {}, "data": None}, "spec.evaluation.data"),
        ({"code": {"requirements": "needs.txt"}}, "spec.code.requirements"),
        ({"code": {"git": GIT | {"url": "file:///team"}}}, "spec.code.git.url"),
        ({"clientGroups": [GROUP | {"trainer": None}]}, "spec.code.git"),
        ({"data": {"name": "a", "path": "s3://bucket/a"}}, "spec.clientGroups[0].data.path"),
        ({"data": {"name": "a", "path": "../a"}}, "spec.clientGroups[0].data.path"),
    ],
)
def test_what_no_pod_could_follow_is_refused(spec, field):
    assert {problem.path for problem in unsupported_on_cluster(accepted(**spec).spec)} == {field}
