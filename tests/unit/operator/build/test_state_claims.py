"""The claims for the state of clients."""

from dataclasses import replace

import pytest

from fedjob._cluster.code.state import declares_state
from fedjob_operator._adapters.kube.hold_ups import unprovisioned
from fedjob_operator._api.status import Images
from fedjob_operator._build.claims import STATE_VOLUME, client_claims
from fedjob_operator._build.pods import build_pod
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.state.client_state import state_warnings
from fedjob_operator._core.state.context import Platform
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from fedjob_protocol.aggregator_api import RoundRecord
from tests.unit.operator.build.test_pods import ALL, CLIENT, SETTINGS, a_job, container_of, environment

PERSONAL = {"model": {"name": "mlp", "exclude": ["w2"]}}


def mounts(pod):
    return {item["name"]: item["mountPath"] for item in container_of(pod)["volumeMounts"]}


@pytest.mark.parametrize(
    "spec",
    [
        PERSONAL,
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
    [{}, PERSONAL | {"clientState": {"persistent": False}}, PERSONAL | {"aggregator": {"storage": {"claimName": "a"}}}],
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
IMAGES = Images(client="client:1", aggregator="aggregator:1")


def accepted(**spec):
    return as_accepted(a_job(**SECURE, **spec), Platform(images=IMAGES))


def warnings(job):
    return dict(state_warnings(job, RoundRecord.model_construct(round=1, contributors=())))


@pytest.mark.parametrize("group", [{}, {"replicas": 12, "clientsPerPod": 4}], ids=["single", "hosts"])
def test_a_new_job_with_secure_aggregation_keeps_sealed_updates_on_claims(group):
    job = accepted(group=group)
    pod = build_pod(job, replace(CLIENT, index=0), SETTINGS)
    assert mounts(pod)[STATE_VOLUME] == environment(pod)["FEDJOB_STATE_DIR"]
    assert warnings(job) == {}


@pytest.mark.parametrize(("models", "updates"), [("100Mi", "1Gi"), ("20Gi", "20Gi")])
def test_the_claim_of_a_party_grows_with_that_of_the_aggregator(models, updates):
    claim = client_claims(accepted(aggregator={"storage": {"size": models}}), 1)[STATE_VOLUME]
    assert claim["spec"]["resources"]["requests"]["storage"] == updates


@pytest.mark.parametrize(
    ("spec", "remedy"),
    [
        ({"clientState": {"persistent": False}}, "spec.clientState.persistent"),
        ({"images": IMAGES}, "spec.clientState.persistent"),
        ({"aggregator": {"storage": {"claimName": "a"}}}, "storageClassName"),
    ],
    ids=["opted out", "accepted by an older operator", "no StorageClass"],
)
def test_parties_without_claims_are_warned_about(spec, remedy):
    job = accepted(**spec)
    assert client_claims(job, 1) == {}
    assert remedy in warnings(job)["SealedUpdateNotKept"]


def test_there_is_no_warning_if_the_state_folder_lasts_anyway():
    home = {"spec": {"volumes": [{"name": "home", "persistentVolumeClaim": {"claimName": "a"}}]}}
    for group in ({"template": home}, {"volumeClaimTemplates": [{"metadata": {"name": STATE_VOLUME}}]}):
        assert warnings(accepted(group=group, clientState={"persistent": False})) == {}
    assert warnings(a_job(**SECURE)) == {}, "a local run"


def test_all_pods_have_one_hash_seed():
    assert {environment(build_pod(a_job(), action, SETTINGS))["PYTHONHASHSEED"] for action in ALL} == {"0"}


@pytest.mark.parametrize(
    ("bases", "result", "expected"),
    [
        ("trainer.Stateful", "{'a': 1}", True),
        ("Keeps", "self.kept", True),
        ("Keeps", "{}", False),
        ("", "{'a': 1}", False),
    ],
)
def test_submit_sees_a_stateful_trainer_in_its_source(bases, result, expected):
    base = "from fedjob_client.trainer import Stateful as Keeps\n"
    base += f"class Base({bases}):\n def state_dict(self): return {result}"
    files = {"base.py": base.encode(), "net.py": b"class Net(base.Base): pass\nclass Other: pass", "bad.py": b"("}
    assert declares_state(files, ["net:Net"]) is expected
    assert not declares_state(files, ["net:Other"])
