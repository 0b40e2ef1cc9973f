"""The short form in which the API server stores a job's status."""

import re

import pytest
import yaml

from fedjob_operator._adapters.kube.documents import JOBS
from fedjob_operator._api.packed_status import PACKED, SOMETIMES_PACKED, pack, unpack
from fedjob_operator._ports import UnreadableJobError
from tests.released.releases import Release
from tests.support.repository import ROOT
from tests.unit.operator.adapters.kube.fake_api import FakeApi
from tests.unit.operator.adapters.kube.test_store import document, store_on

RELEASED = Release("0.5.0").read("cluster.json")["job"]["status"]
STATUS = {**RELEASED, "acceptedBy": "0.6.0"}


def test_a_status_is_restored_whole_and_shows_what_programs_wait_for():
    stored = pack(STATUS)
    assert unpack(stored) == STATUS
    assert stored.keys().isdisjoint({"recentRounds", "term", "clients"})
    for name in ("phase", "reason", "message", "rounds", "metrics", "best", "completionTime", "acceptedSpec"):
        assert stored[name] == STATUS[name]
    assert [(each["type"], each["status"]) for each in stored["conditions"]] == [
        (each["type"], each["status"]) for each in STATUS["conditions"]
    ]


def test_a_job_of_an_earlier_release_keeps_its_whole_status():
    assert pack(RELEASED) == unpack(RELEASED) == RELEASED


@pytest.mark.parametrize("problem", [{"verdict": "AwaitingApproval"}, {"waitsFor": "Gpu"}, {}])
def test_sites_are_shown_while_one_does_not_train(problem):
    sites = [{"name": "north", "verdict": "Approved"}, {"name": "south", "verdict": "Approved", **problem}]
    status = {**STATUS, "federation": {"name": "heart", "sites": sites}}
    assert pack(status).get("federation", {}).get("sites") == (sites if problem else None)
    assert unpack(pack(status)) == status


def test_the_objective_and_the_loss_are_among_the_shown_metrics():
    metrics = [{"name": name, "value": 0.5} for name in ("a", "b", "c", "loss", "recall")]
    status = {**STATUS, "metrics": metrics, "initialMetrics": metrics, "summary": {"metric": "recall 0.5000"}}
    assert [metric["name"] for metric in pack(status)["metrics"]] == ["a", "loss", "recall"]
    assert [metric["name"] for metric in pack(status)["initialMetrics"]] == ["recall"]
    assert unpack(pack(status)) == status


def test_the_crd_has_each_packed_field_and_neither_requires_nor_reads_it():
    text = (ROOT / "crds/federatedjobs.fedjob.dev.yaml").read_text(encoding="utf-8")
    (version,) = yaml.load(text, yaml.CSafeLoader)["spec"]["versions"]
    schema = version["schema"]["openAPIV3Schema"]
    readers = [rule["rule"] for rule in schema["x-kubernetes-validations"]]
    readers += [column["jsonPath"] for column in version["additionalPrinterColumns"]]
    read = " ".join(readers).replace("?", "")
    for path in PACKED | SOMETIMES_PACKED:
        *sections, name = path.split(".")
        parent = schema["properties"]["status"]
        for section in sections:
            parent = parent["properties"][section]
        assert name in parent["properties"], path
        assert name not in parent.get("required", ()), path
        assert not re.search(rf"status\.{path}\b", read), path


async def test_an_invalid_spec_is_reported_without_losing_the_packed_part():
    api = FakeApi()
    api.put(JOBS, document(status=pack(STATUS), spec={"rounds": "many"}))
    with pytest.raises(UnreadableJobError, match=r"spec\.rounds"):
        await store_on(api).read()
    status = unpack(api.find(JOBS, "mnist")["status"])
    assert (status["conditions"][0]["reason"], status["recentRounds"]) == ("InvalidSpec", STATUS["recentRounds"])


@pytest.mark.parametrize("damaged", ["not base64", "bm8gZ3ppcA==", pack(STATUS)["packed"][:400]])
async def test_a_damaged_packed_part_stops_the_job_and_is_kept(damaged):
    api = FakeApi()
    api.put(JOBS, document(status={**pack(STATUS), "packed": damaged}))
    with pytest.raises(UnreadableJobError, match=r"status\.packed is damaged"):
        await store_on(api).read()
    status = api.find(JOBS, "mnist")["status"]
    assert (status["reason"], status["packed"]) == ("InvalidSpec", damaged)
