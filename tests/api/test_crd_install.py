"""The CRD in normal use: applied with plain kubectl, over an older one, and seen in `kubectl get`."""

import json

import pytest
import yaml

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import dump
from tests.api.test_crd_changes import accept
from tests.released.releases import RELEASES, kept
from tests.support.cluster.access import MERGE
from tests.support.cluster.apiserver import ApiServer, find_assets
from tests.support.repository import ROOT
from tests.support.waiting import wait_until
from tests.unit.operator.api_samples import document

CRDS = ROOT / "crds"
CRD = "federatedjobs.fedjob.dev"
JOBS = "/apis/fedjob.dev/v1alpha1/namespaces/default/federatedjobs"
DEFINITION = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{CRD}"


def definition():
    return yaml.safe_load((CRDS / f"{CRD}.yaml").read_text(encoding="utf-8"))


def schema_of(crd):
    return crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]


@pytest.fixture
def empty_server(tmp_path_factory):
    """A new server for each test, since deleting a CRD just after its creation can take five minutes.

    The server's finalizer fails while the CRD's storage starts, and drops its retry if that meets its own status write.
    """
    with ApiServer.start(tmp_path_factory.mktemp("empty-server"), find_assets()) as server:
        yield server


def older(crd):
    """Build an older CRD that lacks rules, columns and one newer field, and has one since-removed field."""
    old = json.loads(json.dumps(crd), object_hook=without_rules)
    del old["spec"]["versions"][0]["additionalPrinterColumns"]
    del old["spec"]["names"]["shortNames"]
    spec = schema_of(old)["properties"]["spec"]["properties"]
    del spec["joinWaitSeconds"]
    spec["gone"] = {"type": "string"}
    return old


def without_rules(node):
    return {name: value for name, value in node.items() if name != "x-kubernetes-validations"}


def test_plain_apply_installs_it_and_changes_nothing_the_second_time(empty_server):
    assert empty_server.kubectl("apply", "-f", CRDS).stdout.split()[1::2] == ["created", "created"]
    again = empty_server.kubectl("apply", "-f", CRDS)
    assert (again.returncode, again.stderr) == (0, "")
    assert again.stdout.split()[1::2] == ["unchanged", "unchanged"]


def test_the_server_accepts_the_crd_without_complaints(empty_server):
    empty_server.apply(CRDS)
    conditions = empty_server.request("GET", DEFINITION).ok()["status"]["conditions"]
    assert {item["type"]: item["status"] for item in conditions} == {"NamesAccepted": "True", "Established": "True"}


def test_an_upgrade_keeps_the_jobs_and_gives_them_the_new_defaults(empty_server, tmp_path):
    (tmp_path / "old.yaml").write_text(yaml.safe_dump(older(definition())), encoding="utf-8")
    empty_server.apply(tmp_path)
    job = document(gone="x")
    empty_server.request("POST", JOBS, job).ok()

    assert empty_server.kubectl("apply", "-f", CRDS).stdout.split()[1::2] == ["configured", "created"]

    path = f"{JOBS}/{job['metadata']['name']}"
    # The server takes a moment to use the new definition.
    wait_until(lambda: "joinWaitSeconds" in spec_at(empty_server, path), "the new default")
    assert "gone" not in spec_at(empty_server, path)
    empty_server.request("PATCH", path, {"spec": {"suspend": True}}, content_type=MERGE).ok()
    accept(empty_server, path)
    refusal = empty_server.request("PATCH", path, {"spec": {"joinWaitSeconds": 5}}, content_type=MERGE)
    assert "spec.joinWaitSeconds: Forbidden: cannot be changed" in refusal.message


def spec_at(server, path):
    answer = server.request("GET", path)
    return answer.body["spec"] if answer.status == 200 else {}


@pytest.fixture
def job(api_server, namespace):
    """The path of a job."""
    jobs = JOBS.replace("default", namespace)
    api_server.request("POST", jobs, document()).ok()
    return f"{jobs}/job"


def test_columns(api_server, namespace, job):
    status = {
        "phase": "Running",
        "reason": "RoundInProgress",
        "summary": {
            "rounds": "4/10",
            "clients": "20/20",
            "metric": "accuracy 0.9120",
            "gpus": "3/20",
            "waiting": "a: GPU",
        },
        "currentRound": {"number": 5, "attempt": 2},
    }
    api_server.request("PATCH", f"{job}/status", {"status": status}, content_type=MERGE).ok()
    assert table(api_server, "federatedjobs", namespace) == [
        ["NAME", "STATE", "ROUNDS", "CLIENTS", "METRIC", "AGE", "REASON", "WAITING", "WARNINGS"],
        ["job", "Running", "4/10", "20/20", "accuracy", "0.9120", "RoundInProgress", "a:", "GPU"],
    ]
    assert table(api_server, "fj", namespace, "--output=wide") == [
        ["NAME", "STATE", "ROUNDS", "CLIENTS", "METRIC", "AGE", "GPUS", "ATTEMPT", "REASON", "WAITING", "WARNINGS"],
        ["job", "Running", "4/10", "20/20", "accuracy", "0.9120", "3/20", "2", "RoundInProgress", "a:", "GPU"],
    ]


def table(server, kind, namespace, *flags):
    """Words of each line of `kubectl get`; the age is left out, as it grows."""
    done = server.kubectl("get", kind, "--namespace", namespace, *flags)
    header, row = (line.split() for line in done.stdout.splitlines())
    return [header, [word for word in row if not (word[0].isdigit() and word[-1] == "s")]]


@pytest.mark.usefixtures("job")
def test_a_job_without_a_status_is_listed(api_server, namespace):
    done = api_server.kubectl("get", "all", "--namespace", namespace, "--output=name")
    assert done.stdout == "federatedjob.fedjob.dev/job\n"


def test_fields_are_explained(api_server):
    field = ("explain", "federatedjob.spec.roundPolicy.overSelect")
    wait_until(lambda: api_server.kubectl(*field).returncode == 0, "that the API server publishes the definition")
    assert "Participants beyond clientsPerRound" in " ".join(api_server.kubectl(*field).stdout.split())


def test_every_field_of_a_status_is_kept_as_it_was_written(api_server, job):
    written = sample(schema_of(definition())["properties"]["status"])
    written["acceptedSpec"] = json.dumps(document()["spec"])
    assert dump(FederatedJobStatus.model_validate(written)) == written
    answer = api_server.request("PATCH", f"{job}/status", {"status": written}, content_type=MERGE)
    assert answer.ok()["status"] == written


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_the_job_of_a_release_is_stored_whole(api_server, namespace, release):
    old = release.read("cluster.json")["job"]
    jobs = f"/apis/{old['apiVersion']}/namespaces/{namespace}/federatedjobs"
    api_server.request("POST", jobs, old | {"metadata": {"name": "old"}}).ok()
    stored = api_server.request("PATCH", f"{jobs}/old/status", {"status": old["status"]}, content_type=MERGE).ok()
    for part in ("spec", "status"):
        assert kept(stored[part], old[part]) == old[part]


def sample(schema):
    """Build a fully populated value for a schema."""
    if "enum" in schema:
        return schema["enum"][-1]
    if "additionalProperties" in schema:
        return {"some key": sample(schema["additionalProperties"])}
    if schema["type"] == "object":
        return {name: sample(field) for name, field in schema["properties"].items()}
    if schema["type"] == "array":
        return [sample(schema["items"])]
    text = "2026-01-31T12:00:00Z" if schema.get("format") == "date-time" else "a"
    text = "sha256:" + 64 * "a" if schema.get("pattern", "").startswith("^sha256:") else text
    return {"string": text, "integer": schema.get("maximum", 1), "number": 0.5, "boolean": True}[schema["type"]]


def test_an_invalid_status_is_rejected(api_server, job):
    condition = {"type": "Complete", "status": "True", "reason": "x", "lastTransitionTime": "2026-01-01T00:00:00Z"}
    for status, field in (
        ({"phase": "Walking"}, "status.phase"),
        ({"term": -1}, "status.term"),
        ({"conditions": [condition, condition]}, "status.conditions[1]"),
        ({"startTime": "yesterday"}, "status.startTime"),
        ({"recentRounds": [{"number": 1, "digest": "x"}] * 11}, "status.recentRounds"),
    ):
        answer = api_server.request("PATCH", f"{job}/status", {"status": status}, content_type=MERGE)
        assert answer.status == 422
        assert field in {cause["field"] for cause in answer.body["details"]["causes"]}
