"""Requests to the API server: wire format, retries and timeouts."""

import asyncio
import gc
import json
import weakref
from contextlib import asynccontextmanager, suppress

import pytest
from aiohttp import web

from fedjob_operator._adapters.kube import client as clients
from fedjob_operator._adapters.kube.client import KubeClient, log_in
from fedjob_operator._adapters.kube.documents import JOBS, LEASES, PODS, SERVICES
from fedjob_operator._adapters.metrics import REQUESTS
from fedjob_protocol._kubernetes import retries
from fedjob_protocol._kubernetes.errors import ApiRefusedError, ApiUnavailableError, LoginError
from fedjob_protocol._kubernetes.session import open_session
from tests.integration.operator.http_api import HttpApi, kubeconfig, serving
from tests.support import virtual_time
from tests.support.waiting import WAIT_SECONDS

POD = "/api/v1/namespaces/lab/pods/p"
FINE = (200, {"metadata": {"name": "p"}}, {})


def status(code, reason="", message="no", **headers):
    return (code, {"kind": "Status", "message": message, "reason": reason}, headers)


def counted():
    [metric] = REQUESTS.collect()
    return {tuple(sample.labels.values()): sample.value for sample in metric.samples if sample.name.endswith("_total")}


@asynccontextmanager
async def connected(tmp_path, **options):
    async with serving(HttpApi()) as api:
        REQUESTS.clear()
        login = await log_in(kubeconfig(tmp_path, api.url), None)
        client = KubeClient(login, **options)
        try:
            yield api, client
        finally:
            await client.close()


@pytest.fixture(autouse=True)
def _fast(monkeypatch):
    monkeypatch.setattr(retries, "FIRST_PAUSE_SECONDS", 0.01)
    monkeypatch.setattr(retries, "MAX_PAUSE_SECONDS", 0.02)
    monkeypatch.setattr(clients, "DEADLINE_SECONDS", WAIT_SECONDS)
    for limit in ("TRY_SECONDS", "CONNECT_SECONDS"):
        monkeypatch.setattr(retries, limit, WAIT_SECONDS)


@pytest.fixture
def simulate(tmp_path, monkeypatch):
    """Get pods in virtual time, with a deadline of 2 s; return the results, and the name and time of each request.

    Each response takes 0.1 s, and the last one is repeated.
    """
    monkeypatch.setattr(clients, "DEADLINE_SECONDS", 2.0)

    async def scenario(names, *responses, **options):
        sent = []

        async def send(_client, _verb, url, _body, _form):
            code, body, headers = responses[min(len(sent), len(responses) - 1)]
            sent.append((url.rpartition("/")[2], round(asyncio.get_running_loop().time(), 3)))
            return await asyncio.sleep(0.1, (code, headers, body))

        monkeypatch.setattr(KubeClient, "_send", send)
        client = KubeClient(login, **options)
        try:
            return await asyncio.gather(*(client.get(PODS, "lab", name) for name in names)), sent
        finally:
            await client.close()

    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        login = runner.run(log_in(kubeconfig(tmp_path, "http://127.0.0.1:1"), None))
    return lambda *arguments, **options: virtual_time.run(scenario(*arguments, **options))


async def test_an_object_is_read_with_our_token(tmp_path):
    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, FINE)
        assert await client.get(PODS, "lab", "p") == FINE[1]
        [(_, path, headers, _)] = api.requests
        assert (path, headers["Authorization"]) == (POD, "Bearer t0ken")
        assert counted() == {("get", "200"): 1}


CALLS = [
    (lambda c: c.create(PODS, "lab", {"a": 1}), "POST", "/api/v1/namespaces/lab/pods", {"a": 1}, "application/json"),
    (
        lambda c: c.create(PODS, "lab", {"a": 1}, dry_run=True),
        "POST",
        "/api/v1/namespaces/lab/pods?dryRun=All&fieldValidation=Strict",
        {"a": 1},
        "application/json",
    ),
    (
        lambda c: c.replace(LEASES, "ops", {"metadata": {"name": "l"}}),
        "PUT",
        "/apis/coordination.k8s.io/v1/namespaces/ops/leases/l",
        {"metadata": {"name": "l"}},
        "application/json",
    ),
    (
        lambda c: c.replace_status(JOBS, "lab", "j", {"x": 1}, version="7"),
        "PATCH",
        "/apis/fedjob.dev/v1alpha1/namespaces/lab/federatedjobs/j/status",
        [
            {"op": "add", "path": "/metadata/resourceVersion", "value": "7"},
            {"op": "add", "path": "/status", "value": {"x": 1}},
        ],
        "application/json-patch+json",
    ),
    (
        lambda c: c.delete(PODS, "lab", "p", uid="u-1", grace_seconds=5),
        "DELETE",
        "/api/v1/namespaces/lab/pods/p",
        {
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "preconditions": {"uid": "u-1"},
            "propagationPolicy": "Background",
            "gracePeriodSeconds": 5,
        },
        "application/json",
    ),
]


@pytest.mark.parametrize(
    ("call", "method", "path", "body", "content"), CALLS, ids=[call[1] + call[2][-8:] for call in CALLS]
)
async def test_request_format(tmp_path, call, method, path, body, content):
    async with connected(tmp_path) as (api, client):
        api.answer(method, path.partition("?")[0], FINE)
        await call(client)
        [(seen_method, seen_path, headers, sent)] = api.requests
        assert (seen_method, seen_path, json.loads(sent)) == (method, path, body)
        assert headers["Content-Type"] == content


async def test_a_list_is_fetched_in_pages(tmp_path):
    async with connected(tmp_path) as (api, client):
        pages = [
            (200, {"metadata": {"continue": "next"}, "items": [{"n": 1}, {"n": 2}]}, {}),
            (200, {"metadata": {}, "items": [{"n": 3}]}, {}),
        ]
        api.answer("GET", "/api/v1/namespaces/lab/pods", *pages)
        found = await client.list(PODS, "lab", labels="a=b,c")
        assert [item["n"] for item in found] == [1, 2, 3]
        assert api.requests[0][1] == "/api/v1/namespaces/lab/pods?limit=500&labelSelector=a%3Db,c"
        assert "continue=next" in api.requests[1][1]


async def test_an_expired_list_fails_instead_of_returning_a_part(tmp_path):
    async with connected(tmp_path) as (api, client):
        api.answer(
            "GET",
            "/api/v1/pods",
            (200, {"metadata": {"continue": "next"}, "items": [{"n": 1}]}, {}),
            status(410, "Expired"),
        )
        with pytest.raises(ApiRefusedError):
            await client.list(PODS, None)


async def test_no_more_is_fetched_than_requested(tmp_path):
    async with connected(tmp_path) as (api, client):
        api.answer("GET", "/api/v1/pods", (200, {"metadata": {"continue": "next"}, "items": [{"n": 1}]}, {}))
        assert len(await client.list(PODS, None, limit=1)) == 1
        assert len(api.requests) == 1


@pytest.mark.parametrize("code", [429, 500, 502, 503, 504])
async def test_transient_errors_are_retried(tmp_path, code):
    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, status(code), status(code), FINE)
        assert await client.get(PODS, "lab", "p") == FINE[1]
        assert counted() == {("get", str(code)): 2, ("get", "200"): 1}


async def test_a_creation_that_meets_a_busy_quota_is_retried_unlike_one_of_a_taken_name(tmp_path):
    async with connected(tmp_path) as (api, client):
        api.answer("POST", "/api/v1/namespaces/lab/pods", status(409, "Conflict"), FINE, status(409, "AlreadyExists"))
        assert await client.create(PODS, "lab", {}) == FINE[1]
        with pytest.raises(ApiRefusedError):
            await client.create(PODS, "lab", {})
        assert len(api.requests) == 3


def test_retry_after_is_honoured(simulate):
    assert simulate(["p"], (429, {}, {"Retry-After": "1"}), FINE) == ([FINE[1]], [("p", 0), ("p", 1.1)])


async def test_a_retry_after_beyond_the_deadline_ends_the_request(tmp_path, monkeypatch):
    monkeypatch.setattr(clients, "DEADLINE_SECONDS", 60.0)
    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, (429, {}, {"Retry-After": "60"}), FINE)
        with pytest.raises(ApiUnavailableError, match="status 429"):
            await client.get(PODS, "lab", "p")


def test_an_unanswered_request_eventually_fails(simulate):
    with pytest.raises(ApiUnavailableError, match=f"GET {POD}: the server is shutting down"):
        simulate(["p"], *[status(503)] * 3, status(503, message="the server is shutting down"))


@pytest.mark.parametrize("seconds", [0.05, 10], ids=["cancelled", "given up"])
async def test_a_failed_request_frees_its_body_without_the_garbage_collector(tmp_path, monkeypatch, seconds):
    class Body(dict):
        pass

    async def busy(*_):
        await asyncio.sleep(0.1)
        return 503, {}, {}

    monkeypatch.setattr(clients, "DEADLINE_SECONDS", 0.3)
    monkeypatch.setattr(KubeClient, "_send", busy)
    async with connected(tmp_path) as (_, client):
        body = Body()
        alive = weakref.ref(body)
        gc.disable()
        try:
            with suppress(TimeoutError, ApiUnavailableError):
                async with asyncio.timeout(seconds):
                    await client.create(PODS, "lab", body)
            del body
            await asyncio.sleep(0)
            assert alive() is None
        finally:
            gc.enable()


async def test_a_hanging_server_times_out(tmp_path, monkeypatch):
    monkeypatch.setattr(clients, "DEADLINE_SECONDS", 0.2)

    async def hang(_):
        await asyncio.Event().wait()

    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, hang)
        with pytest.raises(ApiUnavailableError):
            await client.get(PODS, "lab", "p")


async def test_a_refused_connection_counts_as_no_response(tmp_path, monkeypatch):
    for pause in ("FIRST_PAUSE_SECONDS", "MAX_PAUSE_SECONDS"):  # no second try fits before the deadline
        monkeypatch.setattr(retries, pause, 2 * clients.DEADLINE_SECONDS)
    login = await log_in(kubeconfig(tmp_path, "http://127.0.0.1:1"), None)
    client = KubeClient(login)
    with pytest.raises(ApiUnavailableError, match="Cannot connect"):
        await client.get(PODS, "lab", "p")
    await client.close()


async def test_a_truncated_response_is_retried(tmp_path):
    async def cut(request):
        response = web.StreamResponse(headers={"Content-Length": "100"})
        await response.prepare(request)
        await response.write(b"{")
        request.transport.close()
        return response

    async def whole(_):
        return web.json_response(FINE[1])

    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, cut, whole)
        assert await client.get(PODS, "lab", "p") == FINE[1]


@pytest.mark.parametrize("code", [400, 403, 409, 422])
async def test_a_rejection_is_not_retried(tmp_path, code):
    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, status(code, "Why", "in the server's words"))
        with pytest.raises(ApiRefusedError, match="in the server's words") as caught:
            await client.get(PODS, "lab", "p")
        assert (caught.value.status, caught.value.reason) == (code, "Why")
        assert caught.value.is_conflict == (code == 409)
        assert len(api.requests) == 1


async def test_a_missing_object_is_none(tmp_path):
    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, status(404, "NotFound", "there is none"))
        assert await client.get(PODS, "lab", "p") is None
        assert len(api.requests) == 1


async def test_a_rejection_without_a_message_names_the_request(tmp_path):
    async def gateway(_):
        return web.Response(status=403, body=b"<html>Forbidden</html>")

    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, gateway)
        with pytest.raises(ApiRefusedError, match=f"GET {POD}: status 403"):
            await client.get(PODS, "lab", "p")


async def test_a_token_that_is_no_longer_accepted_is_read_again(tmp_path):
    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, status(401), FINE)
        assert await client.get(PODS, "lab", "p") == FINE[1]
        assert counted() == {("get", "401"): 1, ("get", "200"): 1}


async def test_a_token_that_is_never_accepted_is_reported(tmp_path):
    async with connected(tmp_path) as (api, client):
        api.answer("GET", POD, status(401, "Unauthorized", "Unauthorized"))
        with pytest.raises(ApiRefusedError) as caught:
            await client.get(PODS, "lab", "p")
        assert caught.value.status == 401
        assert len(api.requests) == 2


def test_concurrent_requests_are_limited(simulate):
    _, sent = simulate(["p"] * 7, FINE, at_once=3)
    assert [at for _, at in sent] == [0, 0, 0, 0.1, 0.1, 0.1, 0.2]


def test_waiting_for_other_requests_does_not_count_towards_the_time_limit(simulate):
    answers, sent = simulate(["p"] * 25, FINE, at_once=1)
    assert (answers, len(sent)) == ([FINE[1]] * 25, 25)


def test_a_request_lets_others_pass_while_it_pauses(simulate):
    _, sent = simulate(["p", "other"], (429, {}, {"Retry-After": "1"}), FINE, at_once=1)
    assert sent == [("p", 0), ("other", 0.1), ("p", 1.1)]


async def test_hanging_requests_do_not_block_other_namespaces_kinds_or_verbs(tmp_path):
    async def hang(_):
        await asyncio.Event().wait()

    async with connected(tmp_path) as (api, client):
        api.answer("POST", "/api/v1/namespaces/lab/pods", hang)
        for path in ("/api/v1/namespaces/other/pods", "/api/v1/namespaces/lab/services"):
            api.answer("POST", path, FINE)
        hanging = [asyncio.create_task(client.create(PODS, "lab", {})) for _ in range(100)]
        await asyncio.sleep(0)
        await client.create(PODS, "other", {})
        await client.create(SERVICES, "lab", {})
        await client.get(PODS, "lab", "p")
        assert not any(task.done() for task in hanging)
        for task in hanging:
            task.cancel()
        await asyncio.wait(hanging)


async def test_names_cannot_change_the_request_path(tmp_path):
    async with connected(tmp_path) as (api, client):
        assert await client.get(PODS, "lab", "p?x=1#y") is None
        assert "%3F" in api.requests[0][1]


# Logging in


async def test_a_missing_kubeconfig_is_reported(tmp_path):
    with pytest.raises(LoginError, match="nowhere"):
        await log_in(str(tmp_path / "nowhere"), None)


async def test_a_missing_context_is_reported(tmp_path):
    with pytest.raises(LoginError, match="other"):
        await log_in(kubeconfig(tmp_path, "http://127.0.0.1:1"), "other")


async def test_a_session_is_logged_in(tmp_path):
    async with serving(HttpApi()) as api:
        api.answer("GET", POD, FINE)
        login = await log_in(kubeconfig(tmp_path, api.url), None)
        async with open_session(login) as session, session.get(api.url + POD) as answer:
            assert answer.status == 200
        assert api.requests[0][2]["Authorization"] == "Bearer t0ken"
