"""Watches deliver events and survive API server failures."""

import asyncio
import logging
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from fedjob_operator import _driver as driver
from fedjob_operator._adapters.kube.client import log_in
from fedjob_operator._driver import Watches
from tests.integration.operator.http_api import DEEP, JOBS, PODS, HttpApi, kubeconfig, serving
from tests.support.waiting import WAIT_SECONDS, async_wait_until
from tests.unit.operator.adapters.kube.pod_documents import pod


def job(name="mnist", version="5"):
    return {
        "apiVersion": "fedjob.dev/v1alpha1",
        "kind": "FederatedJob",
        "metadata": {"name": name, "namespace": "lab", "uid": f"uid-{name}", "resourceVersion": version},
        "spec": {},
    }


class Recorder:
    def __init__(self):
        self.jobs, self.pods, self.lists = [], [], 0
        self.documents = []

    def job(self, document, is_deleted):
        self.documents.append(document)
        self.jobs.append((document["metadata"]["name"], document["metadata"]["resourceVersion"], is_deleted))

    def pod(self, document, is_deleted):
        self.pods.append((document["metadata"]["name"], is_deleted))

    def listed(self):
        self.lists += 1


@asynccontextmanager
async def watching(tmp_path, api, **options):
    heard = Recorder()
    config = kubeconfig(tmp_path, api.url)
    supervisor = SimpleNamespace(on_event=heard.job, on_pod=heard.pod, listed_again=heard.listed)
    watches = Watches(await log_in(config, None), supervisor, **options)
    watches.start()
    try:
        yield heard, watches
    finally:
        await asyncio.to_thread(watches.stop)
        assert not watches._thread.is_alive()


@pytest.fixture(autouse=True)
def _quick(monkeypatch):
    monkeypatch.setattr(driver, "RESTART_SECONDS", 0.1)
    monkeypatch.setattr(driver, "STOP_SECONDS", WAIT_SECONDS)


async def test_existing_added_and_deleted_objects_are_reported_without_writes(tmp_path):
    async with serving(HttpApi()) as api:
        api.objects = {JOBS: [job()], PODS: [pod()]}
        async with watching(tmp_path, api) as (heard, watches):
            await async_wait_until(lambda: heard.jobs and heard.pods, "the listed job and pod")
            assert heard.jobs == [("mnist", "5", False)]
            assert heard.lists == 1
            assert watches.is_ready
            await async_wait_until(lambda: api.watching(JOBS) and api.watching(PODS), "both watches")
            api.send(JOBS, "MODIFIED", job(version="6"))
            api.send(PODS, "DELETED", pod())
            await async_wait_until(lambda: len(heard.jobs) == len(heard.pods) == 2, "both events")
            api.send(JOBS, "DELETED", job(version="7"))
            await async_wait_until(lambda: len(heard.jobs) == 3, "the job's deletion")
    assert heard.jobs[1:] == [("mnist", "6", False), ("mnist", "7", True)]
    assert heard.pods == [("mnist-client-3-0", False), ("mnist-client-3-0", True)]
    assert {method for method, *_ in api.requests} == {"GET"}
    selector = api.queries[PODS]["labelSelector"]
    assert selector == "app.kubernetes.io/managed-by=fedjob-operator,fedjob.dev/job-uid"


async def test_a_watch_gap_signals_possibly_missed_deletions(tmp_path):
    async with serving(HttpApi()) as api:
        api.objects[PODS] = [pod()]
        async with watching(tmp_path, api) as (heard, _):
            await async_wait_until(lambda: api.watching(PODS), "the watch of pods")
            gone = {"kind": "Status", "code": 410, "reason": "Expired", "message": "too old resource version"}
            api.send(PODS, "ERROR", gone)
            await async_wait_until(lambda: heard.lists == 2, "a second list")


@pytest.mark.parametrize("code", [500, 403, 400])
async def test_an_error_in_a_watch_ends_only_that_watch(tmp_path, code, caplog):
    async with serving(HttpApi()) as api:
        api.objects[JOBS] = [job()]
        async with watching(tmp_path, api) as (heard, _):
            await async_wait_until(lambda: api.watching(JOBS), "the watch of jobs")
            with caplog.at_level(logging.WARNING, logger="fedjob_operator"):
                api.send(JOBS, "ERROR", {"kind": "Status", "code": code, "message": "etcd"})
                await async_wait_until(lambda: len(heard.jobs) >= 2, "a second list")
            await async_wait_until(lambda: api.opened[JOBS] == 2, "a second watch")
            api.send(JOBS, "MODIFIED", job(version="9"))
            await async_wait_until(lambda: heard.jobs[-1] == ("mnist", "9", False), "the change")
    assert any("the watches ended, restarting them" in record.message for record in caplog.records)


async def test_a_job_nested_too_deeply_to_be_parsed_is_still_reported(tmp_path, caplog):
    deep = {"clientGroups": [{"template": DEEP}]}
    async with serving(HttpApi()) as api:
        api.objects[JOBS] = [{**job("deep"), "spec": deep}, job()]
        async with watching(tmp_path, api) as (heard, _):
            await async_wait_until(lambda: api.watching(JOBS) and len(heard.jobs) == 2, "the list and the watch")
            api.send(JOBS, "MODIFIED", {**job("deep", "6"), "spec": deep})
            api.send(JOBS, "MODIFIED", job(version="7"))
            await async_wait_until(
                lambda: heard.jobs[2:] == [("deep", "6", False), ("mnist", "7", False)], "both changes"
            )
    assert "restarting them" not in caplog.text


async def test_only_the_needed_fields_of_a_job_are_delivered(tmp_path):
    large = {**job(), "spec": {"managedBy": "x", "clientGroups": [{"template": {"x": [{}] * 100}}]}}
    large["status"] = {"phase": "Suspended", "conditions": [{"type": "Accepted"}]}
    async with serving(HttpApi()) as api:
        api.objects[JOBS] = [large]
        async with watching(tmp_path, api) as (heard, _):
            await async_wait_until(lambda: api.watching(JOBS) and heard.documents, "the list and the watch")
            api.send(JOBS, "MODIFIED", large)
            await async_wait_until(lambda: len(heard.documents) == 2, "the change")
    assert api.queries[JOBS]["limit"] == str(driver.JOBS_CHUNK)
    for document in heard.documents:
        assert document["metadata"] == large["metadata"]
        assert (document["spec"]["managedBy"], document["status"]["phase"]) == ("x", "Suspended")
        assert "template" not in str(document)


async def test_a_broken_connection_is_reopened(tmp_path):
    async with serving(HttpApi()) as api, watching(tmp_path, api) as (heard, _):
        for count, version in enumerate(("6", "7"), start=1):
            await async_wait_until(lambda count=count: api.opened[JOBS] == count, "a new watch")
            api.send(JOBS, "MODIFIED", job(version=version))
            await async_wait_until(lambda version=version: heard.jobs and heard.jobs[-1][1] == version, "the change")
            api.break_off(JOBS)


async def test_without_its_crd_it_waits_until_that_is_applied(tmp_path, caplog):
    async with serving(HttpApi()) as api:
        api.is_crd_there = False
        api.objects[JOBS] = [job()]
        with caplog.at_level(logging.WARNING, logger="fedjob_operator"):
            async with watching(tmp_path, api) as (heard, watches):
                await async_wait_until(lambda: "apply its CRD" in caplog.text, "the warning")
                assert not watches.is_ready
                api.is_crd_there = True
                await async_wait_until(lambda: heard.jobs, "the job")


async def test_watches_wait_for_an_unreachable_server(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr("fedjob_operator._adapters.kube.client.DEADLINE_SECONDS", 0.1)
    api = HttpApi()
    api.url = "http://127.0.0.1:1"
    with caplog.at_level(logging.WARNING, logger="fedjob_operator"):
        async with watching(tmp_path, api) as (_, watches):
            await async_wait_until(lambda: caplog.text.count("restarting them") >= 2, "two restarts")
            assert not watches.is_ready


async def test_watch_failure_time_is_tracked_while_the_api_server_responds(tmp_path, caplog):
    clock = [0.0]
    async with serving(HttpApi()) as api:
        api.answer("GET", JOBS, (403, {"kind": "Status", "code": 403, "message": "no"}, {}))
        async with watching(tmp_path, api, monotonic=lambda: clock[0]) as (heard, watches):
            for _ in range(5):
                failures = caplog.text.count("restarting them")
                await async_wait_until(
                    lambda failures=failures: caplog.text.count("restarting them") >= failures + 2, "two more restarts"
                )
                clock[0] += 20
            await async_wait_until(lambda: watches.failing_seconds() >= 80, "80 s of failures")
            del api.answers["GET", JOBS]
            api.objects[JOBS] = [job()]
            await async_wait_until(lambda: heard.jobs, "the job")
            clock[0] += driver.WATCH_STEADY_SECONDS + 1
            assert watches.failing_seconds() == 0


async def test_only_the_named_namespaces_are_watched(tmp_path):
    async with serving(HttpApi()) as api:
        async with watching(tmp_path, api, namespaces=("lab",)):
            wanted = "/apis/fedjob.dev/v1alpha1/namespaces/lab/federatedjobs"
            await async_wait_until(
                lambda: any(path.startswith(wanted) for _, path, *_ in api.requests), "a request in the namespace"
            )
        assert not any(path.startswith((JOBS, PODS)) for _, path, *_ in api.requests)
