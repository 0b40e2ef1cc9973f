"""Reading and writing the resource on the API server, including errors."""

import asyncio
import copy
import json
import tracemalloc

import pytest

from fedjob_operator._adapters.kube.documents import JOBS, JobKey, meta, version_of
from fedjob_operator._adapters.kube.store import KubeJobStore
from fedjob_operator._api.types import Phase
from fedjob_operator._ports import CallError, StatusConflictError, StoreUnavailableError, UnreadableJobError
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import JobBuilder, at
from tests.unit.operator.adapters.kube.fake_api import FakeApi, refused, unavailable

KEY = JobKey(namespace="lab", name="mnist", uid="uid-of-job")


def document(**parts):
    spec = json.loads(json.dumps(JobBuilder().spec))
    metadata = {"name": "mnist", "namespace": "lab", "uid": KEY.uid, "generation": 1, "managedFields": [{}]}
    return {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": metadata, "spec": spec, **parts}


@pytest.fixture
def api():
    fake = FakeApi()
    fake.put(JOBS, document())
    return fake


def store_on(api, refusing=None):
    return KubeJobStore(
        api,
        KEY,
        clock=lambda: at(0),
        refusing=refusing or asyncio.Lock(),
        job_key=str,
        want_model=lambda _: (),
    )


@pytest.fixture
def store(api):
    return store_on(api)


def change(api, **parts):
    """Change the resource as an external writer would."""
    return api.put(JOBS, {**copy.deepcopy(api.find(JOBS, "mnist")), **parts})


async def test_a_write_can_be_read_back(api, store):
    job = await store.read()
    written = await store.write_status(job, job.status.model_copy(update={"term": 4, "phase": Phase.STARTING}))
    assert (written.status.term, written.metadata.resource_version) == (4, version_of(api.find(JOBS, "mnist")))
    fresh = await store_on(api).read()
    assert fresh == written
    assert api.counts["patch", "federatedjobs"] == 1


@pytest.mark.parametrize(
    "gone",
    [
        lambda api: api.remove(JOBS, "mnist"),
        lambda api: change(api, metadata={**meta(api.find(JOBS, "mnist")), "uid": "another"}),
        lambda api: change(
            api, metadata={**meta(api.find(JOBS, "mnist")), "deletionTimestamp": "2026-01-01T00:00:00Z"}
        ),
    ],
    ids=["deleted", "made anew under its name", "being deleted"],
)
async def test_a_deleted_job_reads_as_none(api, store, gone):
    gone(api)
    assert await store.read() is None


async def test_a_spec_that_is_nested_too_deeply_is_refused(api, store):
    deep = {}
    for _ in range(60):
        deep = {"a": deep}
    change(api, spec={**document()["spec"], "clientGroups": [{"name": "c", "replicas": 1, "template": deep}]})
    with pytest.raises(UnreadableJobError, match="more than 50 levels"):
        await store.read()
    assert api.find(JOBS, "mnist")["status"]["reason"] == Reason.INVALID_SPEC


@pytest.mark.costly
async def test_a_large_spec_is_refused_and_not_kept(api, store):
    template = {"spec": {"x": [{} for _ in range(100_000)]}}
    change(api, spec={**document()["spec"], "clientGroups": [{"name": "c", "replicas": 1, "template": template}]})
    tracemalloc.start()
    with pytest.raises(UnreadableJobError, match="bytes of JSON, more than 262144") as held:
        await store.read()
    kept = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert held.value is not None
    assert kept < 1 << 20
    assert api.find(JOBS, "mnist")["status"]["reason"] == Reason.INVALID_SPEC


async def test_a_stale_write_is_rejected(api, store):
    job = await store.read()
    change(api, metadata={**meta(api.find(JOBS, "mnist")), "labels": {"a": "b"}})
    with pytest.raises(StatusConflictError, match="job lab/mnist changed since it was read"):
        await store.write_status(job, job.status.model_copy(update={"term": 1}))
    again = await store.read()
    assert (await store.write_status(again, again.status.model_copy(update={"term": 1}))).status.term == 1


@pytest.mark.parametrize(
    "error", [unavailable(), refused("the server is shutting down"), refused("status.x: Invalid", 422)]
)
async def test_transient_read_and_write_errors_are_reported(api, store, error):
    api.fail("get", error)
    with pytest.raises(StoreUnavailableError, match="job lab/mnist cannot be read"):
        await store.read()
    job = await store.read()
    api.fail("patch", error)
    with pytest.raises(StoreUnavailableError, match="job lab/mnist"):
        await store.write_status(job, job.status.model_copy(update={"term": 1}))


async def test_a_field_dropped_by_an_older_crd_is_not_rewritten_repeatedly(api, store):
    replace_status = api.replace_status

    async def pruning(kind, namespace, name, status, *, version):
        del status["failedAttempts"]
        return await replace_status(kind, namespace, name, status, version=version)

    api.replace_status = pruning
    job = await store.read()
    wanted = job.status.model_copy(update={"failed_attempts": 2})
    written = await store.write_status(job, wanted)
    assert written.status == wanted
    assert (await store.read()).status == wanted


# Unparsable jobs


def nonsense(api, **spec):
    held = api.find(JOBS, "mnist")
    return change(api, spec={**held["spec"], **spec})


def accepted(api):
    return next(item for item in api.find(JOBS, "mnist")["status"]["conditions"] if item["type"] == "Accepted")


async def test_a_parse_error_is_reported_once_in_the_status_with_its_field(api, store):
    nonsense(api, rounds="many", faults=1)
    for _ in range(3):
        with pytest.raises(UnreadableJobError, match=r"spec\.rounds"):
            await store.read()
    assert api.counts["patch", "federatedjobs"] == 1
    condition = accepted(api)
    assert (condition["status"], condition["reason"], condition["observedGeneration"]) == (
        "False",
        Reason.INVALID_SPEC,
        1,
    )
    assert "spec.rounds" in condition["message"]
    assert "spec.faults" in condition["message"]
    status = api.find(JOBS, "mnist")["status"]
    assert (status["phase"], status["reason"]) == ("Pending", Reason.INVALID_SPEC)


@pytest.mark.parametrize("error", [unavailable(), refused("no"), refused("conflict", 409)])
async def test_a_failure_to_report_a_parse_error_is_harmless(api, store, error):
    nonsense(api, rounds="many")
    api.fail("patch", error)
    with pytest.raises(UnreadableJobError):
        await store.read()


async def test_rejections_are_written_sequentially(api, monkeypatch):
    """Each costs the API server up to 8 s of processor time, and the operator has to renew its Lease meanwhile."""
    api.put(JOBS, document(spec={"rounds": "many"}))
    real, lock, at_once = api.replace_status, asyncio.Lock(), list[int]()
    under_way = 0

    async def slow(*arguments, version):
        nonlocal under_way
        under_way += 1
        at_once.append(under_way)
        await asyncio.sleep(0)
        under_way -= 1
        return await real(*arguments, version=version)

    monkeypatch.setattr(api, "replace_status", slow)
    stores = [store_on(api, lock) for _ in range(3)]
    refusals = await asyncio.gather(*(store.read() for store in stores), return_exceptions=True)
    assert [type(refusal) for refusal in refusals] == [UnreadableJobError] * 3
    assert at_once == [1, 1, 1]


@pytest.mark.costly
async def test_a_long_problem_list_is_truncated(api, store):
    nonsense(api, **{f"field{number}": 1 for number in range(500)})
    with pytest.raises(UnreadableJobError, match=r"and 495 more"):
        await store.read()
    assert len(accepted(api)["message"]) <= 1024


# Deleting


async def test_a_job_is_deleted_by_its_unique_id(api, store):
    job = await store.read()
    await store.delete(job)
    assert api.find(JOBS, "mnist") is None
    await store.delete(job)
    other = document()
    other["metadata"]["uid"] = "another"
    api.put(JOBS, other)
    await store.delete(job)
    assert api.find(JOBS, "mnist") is not None


@pytest.mark.parametrize("error", [unavailable(), refused("no")])
async def test_a_job_that_cannot_be_deleted_is_retried(api, store, error):
    job = await store.read()
    api.fail("delete", error)
    with pytest.raises(CallError, match="job lab/mnist cannot be deleted"):
        await store.delete(job)


async def test_an_unreadable_job_fails_at_its_startup_deadline(api, store):
    change(api, spec={**document()["spec"], "rounds": "many", "startupDeadlineSeconds": 30})
    for seconds, phase in [(0, "Pending"), (29, "Pending"), (30, "Failed"), (90, "Failed")]:
        store.clock = lambda seconds=seconds: at(seconds)
        with pytest.raises(UnreadableJobError):
            await store.read()
        assert api.find(JOBS, "mnist")["status"]["phase"] == phase
    assert api.find(JOBS, "mnist")["status"]["completionTime"] == "2026-01-01T00:00:30Z"
