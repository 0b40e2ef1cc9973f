"""The pods of a client with several nodes, and the objects that connect them."""

import ssl
from dataclasses import replace

import pytest

from fedjob_operator._api.accepted_spec import Stage, spec_in_effect, spec_record
from fedjob_operator._api.resolve import evaluation_modes
from fedjob_operator._api.settings import JobSettings, NetworkSettings
from fedjob_operator._build.nodes import first_node_service, nodes_policy, nodes_secret
from fedjob_operator._build.pods import build_pod
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.credentials import TLS_AUTHORITY_VARIABLE, TLS_POD_VARIABLE
from fedjob_protocol._runtime.environment import FIRST_NODE_VARIABLE, NODE_KEY_VARIABLE, NODE_RANK_VARIABLE
from tests.support.builders import a_job
from tests.unit.operator.build.test_network_policy import SETTINGS as NETWORK
from tests.unit.operator.build.test_queues import GROUP, QUEUE, TOTAL

CLIENT = CreatePod(role=PodRole.CLIENT, index=1, ordinal=2)
SCRATCH = {"metadata": {"name": "scratch"}, "spec": {"accessModes": ["ReadWriteOnce"]}}


def sharded(spec=None, **group):
    builder = a_job().clients(2, **{"trainer": "train.py", "nodes": 3, "gpus": 4, **group})
    return builder.having(**(spec or {})).accepted().build()


def pods(job, action=CLIENT):
    return [build_pod(job, action, JobSettings(), node) for node in range(3)]


def variables(pod):
    return {item["name"]: item for item in pod["spec"]["containers"][0]["env"]}


def selected(selector, candidates):
    return [pod["metadata"]["name"] for pod in candidates if selector.items() <= pod["metadata"]["labels"].items()]


def test_the_pods_differ_only_in_their_claims_and_variables():
    first, *further = pods(sharded(volumeClaimTemplates=[SCRATCH], template={"spec": {"nodeSelector": {"a": "b"}}}))
    claims = [
        volume.pop("persistentVolumeClaim")["claimName"]
        for pod in (first, *further)
        for volume in pod["spec"]["volumes"]
        if "persistentVolumeClaim" in volume
    ]
    assert len(set(claims)) == 6
    assert [variables(pod)[NODE_RANK_VARIABLE]["value"] for pod in (first, *further)] == ["0", "1", "2"]
    for pod in (first, *further):
        del pod["spec"]["containers"][0]["env"]
    assert [pod["spec"] for pod in further] == [first["spec"]] * 2


def test_a_further_pod_has_no_credential_of_the_client():
    job = sharded()
    first, further, _ = map(variables, pods(job))
    secret = nodes_secret(job, "key", CLIENT.index)
    references = [item["valueFrom"].get("secretKeyRef") for item in further.values() if "valueFrom" in item]
    assert {(each["name"], each["key"]) for each in references if each} == {
        (secret["metadata"]["name"], key) for key in (NODE_KEY_VARIABLE, TLS_POD_VARIABLE, TLS_AUTHORITY_VARIABLE)
    }
    assert first[NODE_KEY_VARIABLE] == further[NODE_KEY_VARIABLE]
    assert secret["stringData"][TLS_POD_VARIABLE] != Authority("key").issue("client", CLIENT.index)


@pytest.mark.parametrize("nodes", [None, 1])
def test_a_single_node_is_an_ordinary_pod(nodes):
    pod = build_pod(sharded(nodes=nodes), CLIENT, JobSettings())
    assert NODE_RANK_VARIABLE not in variables(pod)
    assert not any("node" in name for name in pod["metadata"]["labels"])


def test_the_name_of_the_first_node_leads_only_to_its_newest_pod():
    job = sharded()
    service = first_node_service(job, CLIENT)
    everyone = [*pods(job), *pods(job, replace(CLIENT, ordinal=1)), *pods(job, replace(CLIENT, index=0))]
    assert selected(service["spec"]["selector"], everyone) == ["job-client-1-2"]
    assert service["spec"]["publishNotReadyAddresses"]
    host = f"{service['metadata']['name']}.{job.metadata.namespace}.svc"
    assert {variables(pod)[FIRST_NODE_VARIABLE]["value"] for pod in pods(job)} == {host}


def test_all_ports_are_open_only_between_the_pods_of_one_client():
    job = sharded()
    aggregator = build_pod(job, CreatePod(role=PodRole.AGGREGATOR, index=1, ordinal=0), JobSettings())
    everyone = [*pods(job), *pods(job, replace(CLIENT, index=0)), aggregator]
    spec = nodes_policy(job, CLIENT.index, NETWORK)["spec"]
    assert selected(spec["podSelector"]["matchLabels"], everyone) == [pod["metadata"]["name"] for pod in pods(job)]
    peers = [{"podSelector": spec["podSelector"]}]
    assert (spec["policyTypes"], spec["ingress"]) == (["Ingress"], [{"from": peers}])
    limited = nodes_policy(job, CLIENT.index, NetworkSettings(**{**dict(NETWORK), "egress": ()}))["spec"]
    assert (limited["policyTypes"], limited["egress"]) == (["Ingress", "Egress"], [{"to": peers}])


def handshake(server_key, client_key, folder):
    """Connect two ends in memory, each of which trusts only its own certificate."""
    forth, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = []
    for is_server, key in ((False, client_key), (True, server_key)):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        (folder / "key.pem").write_text(key, encoding="ascii")
        context.load_cert_chain(folder / "key.pem")
        context.load_verify_locations(folder / "key.pem")
        ends.append(context.wrap_bio(*((forth, back) if is_server else (back, forth)), server_side=is_server))
    for end in ends:
        with pytest.raises(ssl.SSLWantReadError):
            end.do_handshake()
    for end in ends:
        end.do_handshake()
    return ends[1].getpeercert()


def test_the_key_of_a_client_serves_both_ends_of_tls_and_no_other_client(tmp_path):
    own, other = (Authority("key").node_key(index) for index in (0, 1))
    assert handshake(own, own, tmp_path)
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(own, other, tmp_path)


def queued(job):
    return job.model_copy(update={"metadata": job.metadata.model_copy(update={"labels": {QUEUE: "a"}})})


def groups(job, action):
    return {(pod["metadata"]["labels"][GROUP], pod["metadata"]["annotations"][TOTAL]) for pod in pods(job, action)}


def test_a_queue_admits_all_pods_of_the_job_together():
    job = queued(sharded())
    ((_, total),) = groups(job, CLIENT) | groups(job, replace(CLIENT, index=0))
    assert total == "6"


def test_with_on_demand_pods_each_start_of_a_client_is_a_group():
    job = queued(sharded({"clientPods": "PerRound"}))
    starts = (CLIENT, replace(CLIENT, index=0), replace(CLIENT, pod_group=5), replace(CLIENT, ordinal=3))
    found = set().union(*(groups(job, action) for action in starts))
    assert [total for _, total in found] == ["3"] * 4


def test_the_clients_evaluate_in_place_of_the_default_evaluator():
    assert evaluation_modes(sharded({"evaluation": {}}).spec) == ("Clients",)
    assert evaluation_modes(sharded({"evaluation": {}}, nodes=1).spec) == ("Evaluator",)


def test_an_edit_of_gpus_that_would_change_the_ranks_has_no_effect():
    accepted = sharded().spec
    merged = spec_in_effect(spec_record(accepted), sharded(gpus=8).spec, Stage(may_change_pods=True))
    assert (merged.spec, merged.ignored) == (accepted, ("spec.clientGroups[0].gpus",))
