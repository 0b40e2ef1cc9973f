"""A template means what it means in a plain pod: both go through the defaulting and admission of an API server."""

from dataclasses import replace

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._build.limit_ranges import within
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_operator._build.template_faults import contradictions
from tests.support.cluster.access import path
from tests.support.cluster.hubs import Heart
from tests.support.cluster.jobs import a_job as a_manifest
from tests.support.cluster.jobs import a_steered_job
from tests.support.cluster.operators import JOBS
from tests.support.expansion import expand
from tests.support.waiting import wait_until
from tests.unit.operator.adapters.kube.test_hubs import objects
from tests.unit.operator.build.test_long_variables import MODEL
from tests.unit.operator.build.test_pods import AGGREGATOR, CLIENT, EVALUATOR, a_job
from tests.unit.operator.build.test_serving import SERVING
from tests.unit.operator.build.test_template_faults import CONTRADICTIONS

CHART = JobSettings.model_validate({**JOBS, "podSecurity": "privileged"})
ROLES = ("client", "host", "evaluator", "aggregator", "server", "hub", "chart", "chart below a job")


def ours(role, settings, container, spec):
    """Return the spec of a role's pod, from a template with these fields of its container and its spec."""
    name = "aggregator" if role in ("aggregator", "hub") else "client"
    template = {"spec": {**spec, "containers": [{"name": name, **container}]}}
    match role:
        case "client":
            pod = build_pod(a_job(group={"template": template}), CLIENT, settings)
        case "host":
            pod = build_pod(a_job(group={"template": template, "clientsPerPod": 3}), replace(CLIENT, index=0), settings)
        case "evaluator":
            pod = build_pod(a_job(evaluation={"template": template}), EVALUATOR, settings)
        case "aggregator":
            pod = build_pod(a_job(aggregator={"template": template}), AGGREGATOR, settings)
        case "server":
            pod = server_deployment(a_job(evaluation={"template": template}), SERVING, settings)["spec"]["template"]
        case "hub":
            pod = replace(objects(template=template), settings=settings).pod()
        case "chart":
            pod = build_pod(a_job(), CLIENT, settings.model_copy(update={"template": template}))
        case _:
            job = a_job(group={"template": {"spec": {"containers": [{"name": name, "workingDir": "/"}]}}})
            pod = build_pod(job, CLIENT, settings.model_copy(update={"template": template}))
    return pod["spec"]


def plain(container, spec):
    return {**spec, "containers": [{"name": "plain", "image": "i", **container}]}


def admitted(server, namespace, spec):
    """Return a pod as the API server would store it; ``None`` if it refuses it."""
    address = f"{path('pods', namespace)}?dryRun=All&fieldValidation=Strict"
    answer = server.request(
        "POST", address, {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec}
    )
    assert answer.status in (201, 400, 403, 422), answer.message
    return answer.ok() if answer.status == 201 else None


def sized(cpu=None, memory=None):
    return {name: value for name, value in {"cpu": cpu, "memory": memory}.items() if value}


RESOURCES = [
    ({}, {}),
    ({"limits": sized("2", "2Gi")}, {}),
    ({"limits": sized("16", "200Gi")}, {}),
    ({"limits": sized("20m", "100Mi")}, {}),
    ({"limits": sized(memory="1Gi")}, {}),
    ({"requests": sized("250m", "512Mi")}, {}),
    ({"requests": sized(cpu="500m"), "limits": sized(1, "1Gi")}, {}),
    ({"limits": {**sized("1", "1Gi"), "nvidia.com/gpu": 1, "ephemeral-storage": "5Gi"}}, {}),
    ({}, {"resources": {"limits": sized("2", "2Gi")}}),
    ({}, {"resources": {"requests": sized("20m", "100Mi")}}),
    ({"requests": sized(cpu="500m")}, {"resources": {"limits": sized(cpu="1")}}),
]
LIMIT_RANGES = {
    "none": [],
    "defaults": [{"type": "Container", "default": sized("1", "1Gi"), "defaultRequest": sized("500m", "512Mi")}],
    "default limits": [{"type": "Container", "default": sized("1", "1Gi")}],
    "small defaults": [{"type": "Container", "default": sized("20m", "64Mi")}],
    "only memory": [{"type": "Container", "default": sized(memory="1Gi")}],
    "minima": [{"type": "Container", "min": sized("100m", "256Mi")}],
    "maxima": [{"type": "Container", "max": sized("4", "8Gi")}],
    "ratios": [{"type": "Container", "default": sized("1", "1Gi"), "maxLimitRequestRatio": sized("2", "2")}],
    "pods": [{"type": "Pod", "min": sized("100m", "256Mi"), "max": sized("4", "8Gi")}],
    "claims": [{"type": "PersistentVolumeClaim", "max": {"storage": "1Gi"}}],
}


def demands(pod):
    resources = pod["spec"]["containers"][0]["resources"]
    return (
        resources.get("requests", {}),
        resources.get("limits"),
        pod["spec"].get("resources"),
        pod["status"]["qosClass"],
    )


@pytest.mark.parametrize("limits", LIMIT_RANGES.values(), ids=LIMIT_RANGES)
def test_requests_limits_and_class_are_those_of_a_plain_pod(api_server, namespace, limits):
    body = {"metadata": {"name": "l"}, "spec": {"limits": limits}}
    stored = [api_server.request("POST", path("limitranges", namespace), body).ok()] if limits else []
    settings, compared = within(CHART, stored), 0
    for resources, spec in RESOURCES:
        expected = admitted(api_server, namespace, plain({"resources": resources}, spec))
        for role in ROLES:
            found = admitted(api_server, namespace, ours(role, settings, {"resources": resources}, spec))
            assert (found is None) == (expected is None), (role, resources, spec)
            if expected is None:
                continue
            requests, most, of_pod, kind = demands(expected)
            if not spec:  # the one difference: the chart's request, where a plain pod would have none
                program = CHART.aggregator if role in ("aggregator", "hub") else CHART.client
                requests, kind = program.resources["requests"] | requests, kind.replace("BestEffort", "Burstable")
            assert demands(found) == (requests, most, of_pod, kind), (role, resources, spec)
            compared += 1
    assert compared >= 3 * len(ROLES)


def volume(name, **source):
    return {}, {"volumes": [{"name": name, **source}]}


def variables(*entries):
    return {"env": list(entries)}, {}


def mounted(where, **fields):
    return {"volumeMounts": [{"name": "own", "mountPath": where, **fields}]}, {"volumes": [{"name": "own"}]}


CLAIM = {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}
PARTS = [
    volume("home", persistentVolumeClaim={"claimName": "cache"}),
    volume("home", nfs={"server": "s", "path": "/"}),
    volume("tmp", ephemeral={"volumeClaimTemplate": CLAIM}),
    volume("tmp", emptyDir={}),
    volume("tmp", emptyDir={"medium": "Memory"}),
    volume("tmp", emptyDir={"sizeLimit": "20Gi"}),
    volume("shm", emptyDir={"medium": "Memory"}),
    volume("shm", hostPath={"path": "/dev/shm"}),
    variables({"name": "OMP_NUM_THREADS", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}}),
    variables({"name": "HOME", "valueFrom": {"configMapKeyRef": {"name": "c", "key": "k"}}}),
    variables({"name": "FEDJOB_POD_IPS", "value": "10.0.0.1"}),
    variables({"name": "FEDJOB_TOKEN", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}}),
    variables({"name": "OMP_NUM_THREADS"}),
    variables({"name": "CORES", "value": "4"}, {"name": "OMP_NUM_THREADS", "value": "$(CORES)"}),
    variables({"name": "HOME", "value": "/cache"}, {"name": "HF_HOME", "value": "$(HOME)/models"}),
    mounted("/tmp", subPath="a"),
    mounted("/home/fedjob/"),
    ({"ports": [{"name": "metrics", "containerPort": 9090}]}, {}),
    ({"ports": [{"name": "metrics", "containerPort": 9100}]}, {}),
    ({"ports": [{"name": "debug", "containerPort": 5678}]}, {}),
    ({"startupProbe": {"exec": {"command": ["true"]}}}, {}),
    ({"startupProbe": {"tcpSocket": {"port": 8000}, "failureThreshold": 30}}, {}),
    ({"livenessProbe": {"httpGet": {"path": "/own", "port": 8080}}}, {}),
    ({"securityContext": {"privileged": True}}, {}),
    ({"securityContext": {"capabilities": {"add": ["CAP_SYS_ADMIN"], "drop": []}}}, {}),
    ({}, {"securityContext": {"seccompProfile": {"type": "Localhost", "localhostProfile": "p"}}}),
]


def values(container):
    """Return the variables as the kubelet would expand them."""
    found = {}
    for item in container.get("env", []):
        found[item["name"]] = str(item.get("valueFrom") or expand(item.get("value", ""), found))
    return found


def parts(pod):
    """Return what a template can name in a pod. Nothing may be there twice."""
    spec, container = pod["spec"], pod["spec"]["containers"][0]
    found = [(("volume", item["name"]), item) for item in spec.get("volumes", [])]
    found += [(("mount", item["mountPath"].rstrip("/")), item) for item in container.get("volumeMounts", [])]
    found += [(("port", item["name"]), item) for item in container.get("ports", [])]
    found += [(("variable", item["name"]), values(container)[item["name"]]) for item in container.get("env", [])]
    found += [(key, value) for key, value in container.items() if key.endswith("Probe")]
    found += [*container.get("securityContext", {}).items(), *spec["securityContext"].items()]
    assert len(dict(found)) == len(found)
    return dict(found)


@pytest.mark.parametrize("role", ROLES)
def test_volumes_variables_mounts_ports_probes_and_security_are_those_of_a_plain_pod(api_server, namespace, role):
    for container, spec in PARTS:
        expected = parts(admitted(api_server, namespace, plain(container, spec)))
        found = admitted(api_server, namespace, ours(role, CHART, container, spec))
        assert found is not None, (container, spec)
        assert expected
        assert {key: parts(found).get(key) for key in expected} == expected


@pytest.mark.parametrize(("container", "spec"), [case[:2] for case in CONTRADICTIONS])
def test_the_api_server_refuses_what_validate_refuses(api_server, namespace, container, spec):
    pod = ours("client", CHART, container, spec)
    assert any(contradictions(pod))
    assert admitted(api_server, namespace, pod) is None


def test_a_job_with_large_parameters_and_its_home_on_a_claim_completes(cluster, home, folder):
    cluster.api.create("persistentvolumeclaims", home, {"metadata": {"name": "cache"}, **CLAIM})
    job = a_steered_job("j", folder, clients=1, rounds=1, parameters=MODEL["parameters"])
    job["spec"]["clientGroups"][0]["template"]["spec"] |= PARTS[0][1]
    cluster.submit(home, job)
    cluster.until_phase(home, "j", "Complete")


def test_the_operator_reads_the_limit_ranges_for_all_roles(cluster, home):
    cluster.api.create("limitranges", home, {"metadata": {"name": "l"}, "spec": {"limits": LIMIT_RANGES["ratios"]}})
    cluster.submit(home, a_manifest("j", clients=1, rounds=1, serve={"replicas": 1}))
    Heart(cluster, home).create()
    seen = {}

    def roles():
        pods = cluster.api.list("pods", home)
        seen.update({pod["metadata"]["labels"]["app.kubernetes.io/component"]: demands(pod) for pod in pods})
        return len(seen) == 4

    wait_until(roles, lambda: f"pods of four roles: {seen}")
    assert [*seen.values()] == [(sized("1", "1Gi"), sized("1", "1Gi"), None, "Guaranteed")] * 4
