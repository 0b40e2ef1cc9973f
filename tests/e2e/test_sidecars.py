"""Sidecars and init containers under a real kubelet: no GPU stays held, and `describe` leads to the repair."""

import shutil

import pytest
import yaml

import fedjob
from tests.e2e.jobs import JOB_SECONDS, UNEVALUATED, client_selector, digits
from tests.support import misbehaving
from tests.support.waiting import wait_until

RESTRICTED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
DENIED = "echo AccessDenied >&2; "
NEVER_READY = {"readinessProbe": {"exec": {"command": ["false"]}}}


@pytest.fixture
def submit(kubectl, loaded_images, tmp_path):
    """Return a function that submits a job with one client, whose pod has the further container `extra`."""

    def submitted(kind, script, container=None, group=None, name="job", **spec):
        extra = {"name": "extra", "image": loaded_images["client"], "command": ["sh", "-c", script]}
        template = {"spec": {kind: [{**extra, "securityContext": RESTRICTED, **(container or {})}]}}
        group = {"template": template, "backoffLimit": 1, **(group or {})}
        job = digits(name, clients=1, group=group, **UNEVALUATED, **spec)
        shutil.copy(misbehaving.__file__, tmp_path)
        (tmp_path / "job.yaml").write_text(yaml.safe_dump(job))
        return fedjob.Job.from_yaml(tmp_path / "job.yaml").submit(namespace=kubectl.namespace)

    return submitted


@pytest.mark.parametrize(("how", "ordinals"), [("dies", [0, 1]), ("raises", [0])])
def test_a_failed_client_with_a_sidecar_frees_the_only_gpu(kubectl, plugin, submit, how, ordinals):
    plugin.start()
    plugin.set(1)
    group = {"gpus": 1, "device": "CPU", "trainer": "misbehaving:Misbehaving"}
    spec = {"training": {"parameters": {"0": how}}, "roundPolicy": {"maxAttempts": 1}}
    run = submit("containers", "sleep 100000", group=group, **spec)

    def is_free():
        status = kubectl.status("job")
        return [pod["ordinal"] for pod in status.get("endedPods", ())] == ordinals and status["gpus"]["held"] == 0

    wait_until(is_free, lambda: f"a free GPU: {kubectl.status('job')}", JOB_SECONDS)
    # The kubelet reports the end, which frees the GPU, before it removes the pod.
    wait_until(lambda: not kubectl.names("pods", client_selector("job")), "the removal of the pod")
    log = kubectl.status("job")["endedPods"][-1]["log"]
    assert "could not read" not in log
    assert log.splitlines()[-1] in [line.line for line in run.iter_logs(role="client", follow=False)]
    if how == "raises":
        with pytest.raises(fedjob.JobFailedError) as raised:
            run.wait(JOB_SECONDS)
        assert "no batch today" in raised.value.traceback


MISTAKES = [
    ("initContainers", DENIED + "exit 1", {}, "Failed", "Correct the init container"),
    ("initContainers", DENIED + "sleep 100000", {}, "Starting", "what that container waits for"),
    ("initContainers", DENIED + "exit 1", {"restartPolicy": "Always"} | NEVER_READY, "Starting", "Correct the sidecar"),
    ("containers", DENIED + "exit 1", NEVER_READY, "Failed", "Correct the sidecar"),
    ("initContainers", "true", {"envFrom": [{"secretRef": {"name": "team"}}]}, "Starting", "the Secret team"),
]


def await_explanation(run, script, state, remedy):
    def is_explained():
        found = run.describe()
        has_log = DENIED not in script or "AccessDenied" in "".join(found.log)
        return found.state == state and "container extra" in found.cause and remedy in found.remedy and has_log

    wait_until(is_explained, lambda: f"{remedy}: {run.describe()}", JOB_SECONDS)


def test_describe_names_the_container_its_log_and_the_repair(submit):
    runs = [submit(*mistake[:3], name=f"job-{number}") for number, mistake in enumerate(MISTAKES)]
    for run, (_, script, _, state, remedy) in zip(runs, MISTAKES, strict=True):
        await_explanation(run, script, state, remedy)
