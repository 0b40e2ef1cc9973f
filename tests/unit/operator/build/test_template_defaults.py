"""The defaults that stay under a template or a LimitRange. `tests/api` compares the rest with plain pods."""

from fractions import Fraction

import pytest

from fedjob_operator._adapters.kube.limit_ranges import settings_in
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._build.limit_ranges import within
from fedjob_operator._build.pods import build_pod
from fedjob_protocol._runtime.quantities import amount
from tests.unit.operator.adapters.kube.fake_api import FakeApi, refused
from tests.unit.operator.build.test_pods import AGGREGATOR, CLIENT, SETTINGS, a_job, container_of


def template(container=None, **spec):
    return {"spec": {"containers": [{"name": "client", **(container or {})}], **spec}}


def client(container=None, settings=SETTINGS, **spec):
    return build_pod(a_job(group={"template": template(container, **spec)}), CLIENT, settings)


def named(entries, name):
    (found,) = (entry for entry in entries if entry["name"] == name)
    return found


@pytest.mark.parametrize("action", [AGGREGATOR, CLIENT])
def test_the_startup_probe_lasts_as_long_as_the_job_waits(action):
    probe = container_of(build_pod(a_job(startupDeadlineSeconds=7200), action, SETTINGS))["startupProbe"]
    assert probe["periodSeconds"] * probe["failureThreshold"] == 7200


def test_a_larger_shared_memory_stays_in_memory():
    volumes = client(volumes=[{"name": "shm", "emptyDir": {"sizeLimit": "8Gi"}}])["spec"]["volumes"]
    assert named(volumes, "shm")["emptyDir"] == {"medium": "Memory", "sizeLimit": "8Gi"}


@pytest.mark.parametrize(
    "handler", [{}, {"httpGet": {"port": "http"}}, {"httpGet": {"path": "/ready", "port": "http"}}]
)
def test_a_probe_that_only_tunes_the_default_keeps_the_rest(handler):
    found = container_of(client({"startupProbe": {"periodSeconds": 5, **handler}}))["startupProbe"]
    assert found == {**container_of(client())["startupProbe"], "periodSeconds": 5}


def test_incomplete_mounts_ports_and_capabilities_amend_the_defaults():
    changes = {
        "volumeMounts": [{"mountPath": "/tmp", "subPath": "a"}],
        "ports": [{"containerPort": 8000}],
        "securityContext": {"capabilities": {"add": ["NET_BIND_SERVICE"]}},
    }
    found = container_of(client(changes))
    assert named(found["volumeMounts"], "tmp") == {"name": "tmp", "mountPath": "/tmp", "subPath": "a"}
    assert found["ports"] == container_of(client())["ports"]
    assert found["securityContext"]["capabilities"] == {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}


def test_a_job_amends_or_replaces_what_the_chart_has():
    def secret(**fields):
        return {"name": "KEY", "valueFrom": {"secretKeyRef": fields}}

    container = {
        "env": [secret(name="s", key="k", optional=True)],
        "resources": {"requests": {"cpu": "1", "memory": "1Gi"}},
    }
    chart = JobSettings(
        template=template(container, volumes=[{"name": "v", "secret": {"secretName": "s", "optional": True}}])
    )
    pod = client({"env": [secret(key="l")]}, chart, volumes=[{"name": "v", "secret": {"defaultMode": 256}}])
    assert named(container_of(pod)["env"], "KEY") == secret(name="s", key="l", optional=True)
    assert named(pod["spec"]["volumes"], "v")["secret"] == {"secretName": "s", "optional": True, "defaultMode": 256}
    container = {"env": [secret(name="t", key="l")], "resources": {"limits": {"cpu": "4"}}}
    pod = client(container, chart, volumes=[{"name": "v", "secret": {"secretName": "t"}}])
    assert named(container_of(pod)["env"], "KEY") == secret(name="t", key="l")
    assert named(pod["spec"]["volumes"], "v")["secret"] == {"secretName": "t"}
    assert container_of(pod)["resources"] == {"requests": {"memory": "1Gi"}, "limits": {"cpu": "4"}}


def test_an_own_probe_of_a_port_with_tls_speaks_https():
    probes = {
        "livenessProbe": {"httpGet": {"path": "/ready", "port": 9000}},
        "readinessProbe": {"httpGet": {"port": 9090}},
    }
    own = {"spec": {"containers": [{"name": "aggregator", **probes}]}}
    job = a_job(aggregator={"template": own}, privacy={"secureAggregation": {}})
    found = container_of(build_pod(job, AGGREGATOR, SETTINGS))
    assert [found[name]["httpGet"].get("scheme") for name in probes] == ["HTTPS", None]


def test_a_claim_template_replaces_the_scratch_volume_of_its_name():
    pod = build_pod(a_job(group={"volumeClaimTemplates": [{"metadata": {"name": "home"}}]}), CLIENT, SETTINGS)
    assert named(pod["spec"]["volumes"], "home") == {
        "name": "home",
        "persistentVolumeClaim": {"claimName": "mnist-0c5f3d1e-home-1"},
    }


def test_a_volume_of_the_template_replaces_the_claim_for_the_state():
    own = {"name": "fedjob-state", "persistentVolumeClaim": {"claimName": "mine"}}
    pod = build_pod(a_job(group={"template": template(volumes=[own])}, clientState={}), CLIENT, SETTINGS)
    assert named(pod["spec"]["volumes"], "fedjob-state") == own
    assert named(container_of(pod)["volumeMounts"], "fedjob-state")["mountPath"] == "/home/fedjob/state"


CHOSEN = {"requests": {"memory": "1Gi"}, "limits": {"memory": "4Gi"}}


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ({"default": "512Mi", "defaultRequest": "512Mi"}, CHOSEN),
        ({"maxLimitRequestRatio": "4", "min": "1Gi", "max": "4Gi"}, CHOSEN),
        ({"maxLimitRequestRatio": "2"}, {"limits": CHOSEN["limits"]}),
        ({"min": "2Gi"}, {"limits": CHOSEN["limits"]}),
        ({"max": "2Gi"}, {}),
    ],
)
def test_limits_in_the_chart_stay_with_their_requests_where_a_limit_range_allows_them(rules, expected):
    item = {"type": "Container", **{field: {"memory": value} for field, value in rules.items()}}
    settings = JobSettings(client={"image": "i", "resources": CHOSEN})
    assert within(settings, [{"spec": {"limits": [item]}}]).client.resources == expected


async def test_an_operator_that_may_not_read_limit_ranges_warns_and_goes_on(caplog):
    settings, api = JobSettings(client={"image": "i", "resources": CHOSEN}), FakeApi()
    api.fail("list", refused("limitranges is forbidden"), times=2)
    assert [await settings_in(api, "unread", settings) for _ in range(2)] == [settings] * 2
    assert caplog.text.count("let the operator list limitranges") == 1


def test_quantities_of_any_resource():
    found = [amount(text) for text in ("50m", 0.5, ".5", "1.5Gi", "2k", "1e3", "1E", "1E-2", "1K", "-1", None)]
    assert found == [Fraction(1, 20), 0.5, 0.5, 3 << 29, 2000, 1000, 10**18, Fraction(1, 100), None, None, None]
