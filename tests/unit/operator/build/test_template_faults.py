"""Templates that `fedjob validate` refuses or warns about."""

import pytest

from fedjob_operator._adapters.kube.admission import cluster_demands, template_faults
from tests.unit.operator.build.test_pods import a_job

CONTRADICTIONS = [
    ({}, {"volumes": [{"name": "home", "emptyDir": {}, "secret": {"secretName": "s"}}]}, "has emptyDir and secret"),
    ({}, {"volumes": [{"name": "a"}, {"name": "a"}]}, "has a 2 times"),
    (
        {"env": [{"name": "A", "value": "1", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}]},
        {},
        "valueFrom",
    ),
    ({"env": [{"name": "OMP_NUM_THREADS", "value": 4}]}, {}, "put it in quotes"),
    ({"startupProbe": {"exec": {"command": ["a"]}, "tcpSocket": {"port": 1}}}, {}, "has exec and tcpSocket"),
    ({"volumeMounts": [{"name": "tmp", "mountPath": "/a"}, {"name": "home", "mountPath": "/a"}]}, {}, "/a 2 times"),
    ({"resources": {"limits": {"memory": "4GB"}}}, {}, "4GB is no quantity"),
    ({"resources": {"requests": {"cpu": 2}, "limits": {"cpu": "500m"}}}, {}, "above its limit, 500m"),
    ({}, {"resources": {"requests": {"memory": "1Gi"}, "limits": {"memory": "1G"}}}, "above its limit, 1G"),
]
"""Fields of the container, fields of the spec, and a part of the message."""


def job_with(container, spec):
    return a_job(group={"template": {"spec": {"containers": [{"name": "client", **container}], **spec}}})


@pytest.mark.parametrize(
    ("container", "spec", "message"),
    [*CONTRADICTIONS, ({"ports": [{"name": "http", "containerPort": 80}]}, {}, "is called at 8000")],
)
def test_a_template_that_cannot_work_is_refused(container, spec, message):
    (fault,) = template_faults(job_with(container, spec))
    assert (fault.path, message in fault.message) == ("spec.clientGroups[0].template", True), fault


def test_the_aggregator_keeps_its_claim():
    (fault,) = template_faults(
        a_job(aggregator={"template": {"spec": {"volumes": [{"name": "data", "emptyDir": {}}]}}})
    )
    assert "give your volume another name" in fault.message


@pytest.mark.parametrize(
    ("container", "spec", "message"),
    [
        ({"name": "trainer"}, {}, "has no image; the program's container is called client"),
        ({"volumeMounts": [{"name": "data", "mountPath": "/data"}]}, {}, "there is no volume data"),
        ({"livenessProbe": {"periodSeconds": 5}}, {}, "has none of exec"),
        ({}, {"volumes": [{"name": "v", "nfs": {}}]}, "baseline or privileged, or jobs.extraVolumeTypes"),
        ({}, {"hostPID": True}, "jobs.podSecurity is privileged)"),
    ],
)
def test_what_the_chart_may_allow_or_supply_is_only_a_warning(container, spec, message):
    job = job_with(container, spec)
    assert [*template_faults(job)] == []
    assert message in " ".join(map(str, cluster_demands(job)))
