"""Our pod security check agrees with Kubernetes."""

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._build.pod_security import violations
from fedjob_operator._build.pods import build_pod
from tests.support.pod_changes import POD_CHANGES
from tests.unit.operator.build.test_pods import CLIENT, a_job


@pytest.mark.parametrize("level", ["restricted", "baseline"])
def test_a_namespace_with_a_standard_refuses_the_pods_that_we_refuse(api_server, namespace, level):
    api_server.create_namespace(f"{namespace}-{level}", {"pod-security.kubernetes.io/enforce": level})
    url = f"/api/v1/namespaces/{namespace}-{level}/pods?dryRun=All"
    differing = []
    for change, _ in POD_CHANGES:
        job = a_job(group={"template": {"spec": change}})
        pod = build_pod(job, CLIENT, JobSettings(pod_security="privileged"))
        ours = list(violations(pod, level))
        pod["metadata"]["namespace"] = f"{namespace}-{level}"
        answer = api_server.request("POST", url, pod)
        if bool(ours) != ("violates PodSecurity" in answer.message) or answer.status == 422:
            differing.append((change, ours, answer.message))
    assert differing == []
