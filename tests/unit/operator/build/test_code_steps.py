"""The pods of a job with code from Git, requirements, or data on a claim."""

import json

import pytest

from fedjob_operator._api.settings import CodeSettings, JobSettings, NetworkSettings
from fedjob_operator._api.status_models import Serving
from fedjob_operator._api.status_pods import CodeStatus
from fedjob_operator._build.claims import aggregator_claim
from fedjob_operator._build.network import pod_selector, preparation_policy
from fedjob_operator._build.pod_security import violations
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.conditions import finish
from fedjob_operator._core.state.context import Platform
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.rules import unsupported_on_cluster
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.settings import installed_variables
from tests.support.builders import CLUSTER, EPOCH, UID, a_job, chain_digest

GIT = {"url": "https://example.org/team", "commit": "a" * 40, "path": "$(HOME)", "secretName": "deploy-key"}
CODE = {"git": GIT, "requirements": "needs.txt"}
GROUP = {"name": "north", "replicas": 1, "gpus": 2, "trainer": "train.py", "data": {"claimName": "scans"}}
SETTINGS = JobSettings.model_validate({"clientTorch": {"image": "torch:1"}, "clientTorchCpu": {"image": "cpu:1"}})
PREPARED = CodeStatus(
    is_prepared=True,
    lock="tool==1.0\n",
    inputs_digest=chain_digest(0),
    digest=chain_digest(1),
    bytes=7,
    architecture="arm64",
)
ARM = {"kubernetes.io/arch": "arm64"}


def accepted(group=None, settings=SETTINGS, prepared=PREPARED, **spec):
    builder = a_job().having(**{"code": CODE, "clientGroups": [GROUP | (group or {})], **spec})
    return as_accepted(builder.with_status(code=prepared).build(), Platform(images=CLUSTER.images, jobs=settings))


def built(job, role=PodRole.CLIENT, settings=SETTINGS):
    return build_pod(job, CreatePod(role=role, index=0, ordinal=0), settings)


def containers(pod):
    return {item["name"]: item for item in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"])}


def variables(container):
    return {item["name"]: item.get("value") for item in container["env"]}


def mounts(container, *, writable=False):
    return {item["name"] for item in container["volumeMounts"] if not (writable and item.get("readOnly"))}


def task_of(container):
    return json.loads(variables(container)["FEDJOB_CODE_TASK"])


def test_only_the_container_that_fetches_has_the_secret_and_no_other_can_write_to_it():
    pod = built(accepted(), PodRole.CODE)
    fetch, build, server = containers(pod).values()
    (secret,) = (volume["name"] for volume in pod["spec"]["volumes"] if "deploy-key" in json.dumps(volume))
    assert secret in mounts(fetch)
    for other in (build, server):
        assert secret not in mounts(other)
        assert mounts(fetch).isdisjoint(mounts(other, writable=True))
        assert "deploy-key" not in json.dumps(other)
    assert "secretKeyRef" not in json.dumps(build)
    assert "persistentVolumeClaim" not in json.dumps(pod)
    assert list(violations(pod)) == []


@pytest.mark.parametrize("code", [CODE, {"configMap": "archive", "digest": chain_digest(0)}])
@pytest.mark.parametrize("role", [PodRole.CLIENT, PodRole.EVALUATOR, PodRole.AGGREGATOR])
def test_all_other_pods_only_download_the_bundle(role, code):
    fetching = {"template": {"spec": {"initContainers": [{"name": "fedjob-fetch", "env": []}]}}}
    action = CreatePod(role=role, index=0, ordinal=0, bundle_url="https://near")
    pod = build_pod(accepted(fetching, code=code), action, SETTINGS)
    install, program = containers(pod).values()
    download = task_of(install)["download"]
    assert (download["digest"], install["image"]) == (PREPARED.digest, program["image"])
    assert download["urls"] == ["https://near", "https://aggregator@job-aggregator.default.svc:9000"]
    assert not any(word in json.dumps(pod) for word in ("deploy-key", "example.org", "configMap"))
    assert list(violations(pod)) == []


def test_the_bundle_is_made_in_the_groups_image_from_the_administrators_index_and_an_earlier_lock():
    settings = SETTINGS.model_copy(update={"code": CodeSettings(image="code:1", index_url="https://index.example.org")})
    own = {"template": {"spec": {"containers": [{"name": "client", "image": "own:1"}]}}}
    job = accepted(own, settings)
    fetch, build, server = containers(built(job, PodRole.CODE, settings)).values()
    recipe = task_of(build)["recipe"]
    assert (recipe["pins"], recipe["indexUrl"]) == (PREPARED.lock, "https://index.example.org")
    assert task_of(fetch)["recipe"]["pins"] == PREPARED.lock  # it has the commits of Git requirements
    assert [item["image"] for item in (fetch, build, server)] == ["code:1", "own:1", job.status.images.aggregator]
    assert '"path":"$$(HOME)"' in variables(fetch)["FEDJOB_CODE_TASK"]


@pytest.mark.parametrize(
    ("code", "other", "checked"),
    [
        ({"git": GIT}, {}, ["train.py", "own"]),
        ({"git": GIT}, {"image": "other:1"}, ["train.py"]),
        (CODE, {"image": "other:1"}, ["train.py", "own"]),
        ({"configMap": "a", "digest": chain_digest(0), "fallback": True}, {}, []),
        (CODE, {"template": {"spec": {"containers": [{"name": "client", "env": [{"name": "PYTHONPATH"}]}]}}}, []),
        (
            CODE,
            {
                "template": {
                    "spec": {"containers": [{"name": "client", "volumeMounts": [{"mountPath": "/opt/trainer"}]}]}
                }
            },
            [],
        ),
    ],
)
def test_imports_are_checked_where_the_preparing_pod_has_the_libraries_of_the_clients(code, other, checked):
    job = accepted(code=code, clientGroups=[GROUP, {"name": "south", "replicas": 1, "trainer": "own:Own", **other}])
    recipe = task_of(containers(built(job, PodRole.CODE))["fedjob-install"])["recipe"]
    assert [*recipe["scripts"], *recipe["modules"]] == checked


def test_the_evaluator_has_the_image_for_which_the_lock_was_made():
    assert containers(built(accepted(), PodRole.EVALUATOR))["client"]["image"] == "torch:1"
    assert containers(built(accepted(code={"git": GIT}), PodRole.EVALUATOR))["client"]["image"] == "cpu:1"
    assert {item["image"] for item in containers(built(accepted({"gpus": 0}), PodRole.CODE)).values()} >= {"cpu:1"}


def test_the_preparing_pod_of_clients_without_gpus_runs_where_they_will():
    program = {"name": "client", "resources": {"limits": {"memory": "4Gi"}}, "securityContext": {"runAsUser": 7}}
    sidecar = {"name": "sidecar", "image": "side:1"}
    sidecar["securityContext"] = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    template = {"nodeSelector": {"pool": "large"}, "containers": [program, sidecar]}
    pod = built(accepted({"gpus": 0, "template": {"spec": template}}), PodRole.CODE)
    assert list(containers(pod)) == ["fedjob-fetch", "fedjob-install", "code"]
    assert pod["spec"]["nodeSelector"] == {"pool": "large"}
    for container in containers(pod).values():
        assert container["resources"]["limits"] == {"memory": "4Gi"}
        assert container["securityContext"]["runAsUser"] == 7


@pytest.mark.parametrize(("named", "selected"), [({}, {"pool": "system"}), (ARM, ARM)])
def test_the_preparing_pod_of_clients_with_gpus_has_nothing_that_autopilot_refuses(named, selected):
    on_gpus = {
        "nodeSelector": {"cloud.google.com/gke-accelerator": "nvidia-l4", **named},
        "tolerations": [{"key": "nvidia.com/gpu", "operator": "Exists"}],
        "runtimeClassName": "nvidia",
        "containers": [{"name": "client", "resources": {"requests": {"memory": "200Gi"}}}],
    }
    system = {"nodeSelector": {"pool": "system"}, "tolerations": [{"key": "system", "operator": "Exists"}]}
    job = accepted({"template": {"spec": on_gpus}}, aggregator={"template": {"spec": system}})
    spec = built(job, PodRole.CODE)["spec"]
    assert (spec["nodeSelector"], spec["tolerations"]) == (selected, system["tolerations"])
    assert not any(word in json.dumps(spec) for word in ("nvidia", "accelerator", "200Gi"))


def test_a_federations_code_is_prepared_in_the_image_of_its_group_without_the_room_of_its_sites():
    sites = EXTERNAL | {"external": {"federation": "all", "members": ["a", "b"]}, "image": "sites:1"}
    job = accepted(clientGroups=[sites | {"resources": {"memory": "200Gi"}}])
    pod = built(job, PodRole.CODE)
    build = containers(pod)["fedjob-install"]
    assert (build["image"], task_of(build)["recipe"]["scripts"]) == ("sites:1", ["train.py"])
    assert "200Gi" not in json.dumps(pod)
    assert task_of(containers(pod)["fedjob-fetch"])["recipe"]["forSites"]["scripts"] == ["train.py"]
    assert "store" in task_of(containers(built(job, PodRole.AGGREGATOR))["fedjob-install"])


def test_a_pod_that_may_run_on_any_node_stays_on_those_that_the_wheels_fit():
    assert built(accepted({"gpus": 0}))["spec"]["nodeSelector"] == ARM
    assert "nodeSelector" not in built(accepted(), PodRole.AGGREGATOR)["spec"]


@pytest.mark.parametrize(("size", "claimed"), [(1 << 20, "1Gi"), (100 << 20, "2Gi"), (3 << 30, "4Gi")])
def test_an_aggregators_volume_has_room_for_the_bundle_beside_the_checkpoints(size, claimed):
    job = a_job().with_status(code=PREPARED.model_copy(update={"bytes": size})).build()
    assert aggregator_claim(job)["spec"]["resources"]["requests"]["storage"] == claimed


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
    fetch, build, _ = containers(built(accepted(), PodRole.CODE, settings)).values()
    _, client = containers(built(accepted(), settings=settings)).values()
    for step in (fetch, build):
        assert variables(step)["HTTPS_PROXY"] == "http://proxy"
        assert mounts(step) & {"ca", "cache"} == {"ca"}
    assert ["NETRC" in variables(item) for item in (fetch, build, client)] == [False, True, False]
    assert list(containers(built(accepted(code=None), PodRole.AGGREGATOR, settings))) == ["aggregator"]


def test_a_restricted_egress_lets_aggregators_call_the_preparing_pod_and_that_the_charts_peers():
    peer = {"ipBlock": {"cidr": "10.0.0.0/8"}}
    network = NetworkSettings(operator={"podSelector": {}}, monitoring={}, egress=(peer,))
    spec = preparation_policy(accepted(), network)["spec"]
    _, to_code, to_peers = spec["egress"]
    assert (to_code["to"], to_peers["to"]) == ([pod_selector(UID, PodRole.CODE)], [peer])
    assert spec["ingress"][0]["from"] == [pod_selector(UID, PodRole.AGGREGATOR), network.operator]


def finished(job):
    status = finish(job.status, failed=False, reason=Reason.ROUNDS_COMPLETED, message="", now=EPOCH)
    return job.model_copy(update={"status": status})


def test_an_aggregator_installs_only_an_algorithm_and_serves_its_model_without_the_bundle():
    job = accepted(strategy={"name": "own:Own"})
    install, aggregator = containers(built(job, PodRole.AGGREGATOR)).values()
    assert installed_variables(task_of(install)["target"]).items() <= variables(aggregator).items()
    assert "target" not in task_of(containers(built(accepted(), PodRole.AGGREGATOR))["fedjob-install"])
    assert list(containers(built(finished(job), PodRole.AGGREGATOR))) == ["aggregator"]


@pytest.mark.parametrize(("digest", "steps"), [(PREPARED.digest, []), (None, ["fedjob-fetch"])])
def test_a_model_server_gets_no_data_and_makes_the_bundle_only_if_its_job_has_ended_without_one(digest, steps):
    job = finished(accepted({"trainer": "own:Own"}, prepared=PREPARED.model_copy(update={"digest": digest})))
    serving = Serving.model_validate({"replicas": 1, "service": "s", "model": {"round": 1, "digest": chain_digest(1)}})
    pod = server_deployment(job, serving, SETTINGS)["spec"]["template"]
    assert list(containers(pod)) == [*steps, "fedjob-install", "client"]
    assert mounts(containers(pod)["client"]) & {"fedjob-packages", "fedjob-data"} == {"fedjob-packages"}


def test_a_program_can_keep_the_bytecode_of_its_packages():
    aggregator = containers(built(accepted(strategy={"name": "own:Own"}), PodRole.AGGREGATOR))["aggregator"]
    assert "fedjob-packages" in mounts(aggregator, writable=True)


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
        ({"clientGroups": [EXTERNAL | {"trainer": None}]}, "spec.code.git"),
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


ARCHIVE = {"configMap": "code", "digest": chain_digest(5)}


def test_an_archive_without_requirements_needs_no_image_with_git():
    def images(code):
        steps = containers(built(accepted(code=code), PodRole.CODE))
        return steps["fedjob-fetch"]["image"], steps["fedjob-install"]["image"]

    fetching, building = images(ARCHIVE)
    assert fetching == building
    assert images(ARCHIVE | {"requirements": "needs.txt"})[0] == SETTINGS.code.image


@pytest.mark.parametrize(("stated", "checked"), [({}, []), ({"torch": True}, ["train.py"])])
def test_an_archive_for_sites_is_checked_only_against_libraries_that_it_states(stated, checked):
    sites = {"name": "sites", "external": {"federation": "all"}, "trainer": "train.py"}
    job = accepted(code=ARCHIVE | {"groups": ["sites"]} | stated, clientGroups=[sites], evaluation={"modes": []})
    assert task_of(containers(built(job, PodRole.CODE))["fedjob-install"])["recipe"]["scripts"] == checked
