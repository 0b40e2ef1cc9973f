"""Rendering the chart of a site from its values."""

import re

import pytest
import yaml

from fedjob_agent._commands.program import main
from fedjob_agent._pods.kubernetes.documents import ROLE_LABEL, SLOT_LABEL
from fedjob_agent._pods.kubernetes.policies import policy_problem
from fedjob_agent._pods.kubernetes.probe import PROBE_PORT
from fedjob_agent._pods.kubernetes.template import check_template
from fedjob_agent._state.declared import Decisions
from fedjob_client._pods.kubernetes.listener import LISTENER_PORT
from fedjob_client._pods.link import TRAINER_PORT
from fedjob_client._policy.pod_settings import PodSettings
from tests.chart.helm import KUBE_VERSION, SITE_CHART, HelmError, parse, setting
from tests.chart.test_template import leaves
from tests.support.repository import ROOT

DIGEST = f"sha256:{'1' * 64}"
SITE = {"invitation": "secret words", "claims": {"patients": {"mountPath": "/data"}}, "data": {"p": "/data/p.csv"}}


def render(helm, *flags, **values):
    return parse(helm.run("template", "site", SITE_CHART, "--kube-version", KUBE_VERSION, *flags, *setting(values)))


def settings_of(out):
    settings = PodSettings.model_validate_json(out.one("ConfigMap", "agent")["data"]["pods.json"])
    check_template(settings)
    return settings


def agent_of(out):
    return out.one("Deployment", "agent")["spec"]["template"]


def arguments_of(out):
    """Return the arguments as `join` parses them."""
    return main.parse_args(agent_of(out)["spec"]["containers"][0]["args"])[1].arguments


def test_lint_is_clean(helm):
    assert "[WARNING]" not in helm.run("lint", SITE_CHART, "--strict", *setting(SITE))


def test_the_version_is_that_of_the_programs():
    version = (ROOT / "VERSION").read_text().strip()
    chart = yaml.safe_load((SITE_CHART / "Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (version, version)


def test_the_readme_lists_every_value_with_its_default():
    values = dict(leaves(yaml.safe_load((SITE_CHART / "values.yaml").read_text())))
    rows = re.findall(r"^\| `([^`]+)` \| `([^`]+)` \|", (SITE_CHART / "README.md").read_text(), re.MULTILINE)
    assert {name: yaml.safe_load(default) for name, default in rows} == values


def test_the_values_reach_the_agent(helm):
    training = {"nodeSelector": {"gpu": "a100"}, "tolerations": [{"operator": "Exists"}], "runtimeClassName": "nvidia"}
    values = {"maxGpus": 2, "queue": "gpus", "allowedImages": ["example.org/team/"], "training": training}
    out = render(helm, **SITE, **values, code="Ask", bases={"timm/a": "/bases/a"}, joinArgs=["--approval", "Policy"])
    settings = settings_of(out)
    assert (settings.max_gpus, settings.queue, settings.images) == (2, "gpus", ("example.org/team/",))
    assert (settings.idle_seconds, settings.waives_isolation, settings.state_claim) == (600, False, "agent-state")
    assert settings.agent_image == agent_of(out)["spec"]["containers"][0]["image"]
    assert settings.template["spec"].items() >= training.items()
    draft = arguments_of(out)["draft"]
    assert (draft.data, draft.base) == (("p=/data/p.csv",), ("timm/a=/bases/a",))
    assert (draft.code, draft.approval) == ("Ask", "Policy")


@pytest.mark.parametrize("values", [{}, {"data": None, "policy": "data: {}"}])
def test_a_site_joins_only_after_consent(helm, values):
    arguments = arguments_of(render(helm, **SITE | values))
    assert (arguments["await_consent"], "yes" in arguments) == (True, False)


@pytest.mark.parametrize("seconds", [0, None])
def test_a_pod_may_go_at_once_or_never(helm, seconds):
    assert settings_of(render(helm, **SITE, idleSeconds=seconds)).idle_seconds == seconds


def test_training_pods_get_the_data_at_the_agents_paths_and_nothing_else(helm):
    claims = {"scans": {"mountPath": "/scans", "subPath": "export", "onlyFor": ["scans"]}}
    out = render(helm, **SITE | {"claims": claims})
    settings = settings_of(out)
    (volume,) = settings.template["spec"]["volumes"]
    (mount,) = settings.template["spec"]["containers"][0]["volumeMounts"]
    assert volume["persistentVolumeClaim"] == {"claimName": "scans", "readOnly": True}
    assert (mount["subPath"], settings.only_for) == ("export", {volume["name"]: ("scans",)})
    assert mount in agent_of(out)["spec"]["containers"][0]["volumeMounts"]


def test_the_policies_name_the_ports_of_the_programs(helm):
    out = render(helm, **SITE)
    training, listener = (out.one("NetworkPolicy", name)["spec"] for name in ("training", "listener"))
    assert (training["policyTypes"], training.get("egress")) == (["Ingress", "Egress"], None)
    assert training["ingress"][0]["ports"] == [{"port": TRAINER_PORT}, {"port": PROBE_PORT}]
    assert listener["ingress"] == [{"ports": [{"port": LISTENER_PORT}]}]
    assert not out.of("Service")


def test_each_slot_has_a_policy_that_opens_only_that_slot(helm):
    out = render(helm, **SITE, multiNodeJobs=2)
    policies = out.of("NetworkPolicy")
    assert (settings_of(out).max_nodes, settings_of(out).multi_node_jobs, len(policies)) == (8, 2, 5)
    for slot in "01":
        labels = {ROLE_LABEL: "training", SLOT_LABEL: slot}
        spec = out.one("NetworkPolicy", f"training-slot-{slot}")["spec"]
        peers = [{"podSelector": {"matchLabels": labels}}]
        assert (spec["ingress"], spec["egress"]) == ([{"from": peers}], [{"to": peers}])
        assert policy_problem(policies, labels, slot) is None
    assert policy_problem(policies, {ROLE_LABEL: "training"}) is None
    assert len(render(helm, **SITE, maxNodes=1).of("NetworkPolicy")) == 3


def test_a_waiver_removes_the_listener_but_not_the_policy(helm):
    out = render(helm, **SITE, waiveIsolation=True)
    assert settings_of(out).waives_isolation
    assert out.of("Deployment") == [out.one("Deployment", "agent")]
    assert out.one("NetworkPolicy", "training")


def test_a_whole_policy_replaces_the_draft_and_its_change_restarts_the_agent(helm):
    first, second = (render(helm, invitationSecret="mine", policy=f"code: {code}\n") for code in ("Never", "Ask"))
    assert second.one("ConfigMap", "agent")["data"]["site.yaml"] == "code: Ask\n"
    assert str(arguments_of(second)["options"].policy_file) == "/etc/fedjob/site.yaml"
    assert agent_of(first) != agent_of(second)
    assert not first.of("Secret")


def test_pods_with_gpus_get_the_requests_of_the_operators_and_fake_ones_the_image_without_cuda(helm):
    settings = settings_of(render(helm, **SITE, training__image__tag="7"))
    assert settings.gpu_resources == {"requests": {"cpu": "2", "memory": "8Gi"}}
    assert settings.fake_gpu_image == "fedjob.invalid/client-torch-cpu:7"
    own = {"training__image__repository": "mine", "training__gpuResources__requests__memory": "1Gi"}
    settings = settings_of(render(helm, **SITE, **own))
    assert (settings.fake_gpu_image, settings.gpu_resources["requests"]["memory"]) == (None, "1Gi")


def test_a_change_of_the_pods_restarts_the_agent(helm):
    assert agent_of(render(helm, **SITE)) != agent_of(render(helm, **SITE, maxGpus=1))


def test_decisions_reach_the_agent_without_a_restart(helm):
    decided = {"join": True, "offer": DIGEST, "fingerprints": ["-".join(["ABCD"] * 8)], "jobs": [DIGEST]}
    before, after = render(helm, **SITE), render(helm, **SITE, decisions=decided)
    read = [
        Decisions.model_validate_json(out.one("ConfigMap", "agent")["data"]["decisions.json"])
        for out in (before, after)
    ]
    assert read == [Decisions(), Decisions.model_validate(decided)]
    assert agent_of(before) == agent_of(after)


def test_the_examples_deployment_moves_with_its_claim(helm):
    old = parse((ROOT / "examples/35-federation/site.yaml").read_text())
    claim = old.one("PersistentVolumeClaim")["metadata"]["name"]
    out = render(helm, state__existingClaim=claim, claims=SITE["claims"])
    before, after = agent_of(old)["spec"], agent_of(out)["spec"]
    assert not out.of("PersistentVolumeClaim")
    assert after["securityContext"].items() >= before["securityContext"].items()
    assert all(variable in after["containers"][0]["env"] for variable in before["containers"][0]["env"])
    assert {"name": "state", "mountPath": "/state"} in after["containers"][0]["volumeMounts"]
    assert {"name": "state", "persistentVolumeClaim": {"claimName": claim}} in after["volumes"]


def test_openshift_chooses_the_ids(helm):
    out = render(helm, "--api-versions", "security.openshift.io/v1", **SITE)
    for spec in (agent_of(out)["spec"], settings_of(out).template["spec"]):
        assert spec["securityContext"].keys().isdisjoint({"runAsUser", "runAsGroup", "fsGroup"})


@pytest.mark.parametrize(
    ("values", "words"),
    [
        ({"decisions__jobs": ["lesions"]}, "jobs"),
        ({"decisions__fingerprints": ["ABCD"]}, "fingerprints"),
        ({"decisions__offer": "yes"}, "offer"),
        ({"invitationSecret": "mine"}, "both set"),
        ({"policy": "code: Ask"}, "policy is a whole one"),
        ({"claims": {"agent-state": {"mountPath": "/data"}}}, "has the agent's keys"),
        ({"claims": {"a": {"mountPath": "/state/site/"}}}, "choose another path"),
        ({"claims": {"a": {"mountPath": "data"}}}, "mountPath"),
        ({"maxGpu": 1}, "maxGpu"),
        ({"code": True}, "code"),
        ({"training__resources__requests": {"nvidia.com/gpu": 1}}, "nvidia.com/gpu"),
    ],
)
def test_bad_values_are_refused(helm, values, words):
    with pytest.raises(HelmError, match=words):
        render(helm, **SITE | values)
