"""A client that registers with a remote server: access control and job assignment."""

import asyncio
import json
import stat
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from pydantic import ValidationError
from starlette.responses import Response

from fedjob_agent._member.registration import IDENTITY_FILE, Membership, call, kept_secret
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError, open_session
from fedjob_client.settings import Settings, state_folder
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._messages.registration import (
    MAX_REQUEST_CHARACTERS,
    MAX_REQUESTS,
    MemberRequest,
    Poll,
    PollAnswer,
    RegisteredAnswer,
    RegisterRequest,
)
from fedjob_protocol._runtime.concurrency import background
from fedjob_protocol.config import ClientConfig
from tests.support.waiting import async_wait_until
from tests.unit.client.asgi import serving
from tests.unit.client.builders import a_config

CONFIG = a_config(
    job_uid="uid",
    index=3,
    model={"name": "linear"},
    data={"name": "synthetic-linear", "parameters": {"numSamples": 40, "numTestSamples": 10}},
)


@pytest.fixture
def outside(tmp_path):
    """Return settings for a client whose server does not respond."""
    return Settings(server_urls=("http://127.0.0.1:1",), client_url="http://site.example:2", state_dir=tmp_path)


def body(**changes):
    return CONFIG.model_copy(update=changes).model_dump_json(by_alias=True, exclude_none=True)


async def test_the_job_api_is_not_served_over_the_network(outside):
    async with serving(outside) as ask:
        for method, path in (("GET", "/v1/info"), ("PUT", "/v1/job")):
            answer = await ask(method, path, body())
            assert (answer.status, answer.json["code"]) == (404, "not-found")
        assert (await ask("GET", "/health")).status == 200


async def test_dns_rebinding_is_rejected(outside):
    async with serving(outside) as ask:
        assert (await ask("GET", "/health", Host="site.example:2")).status == 200
        assert (await ask("POST", "/train", "{}", Host="page.example:2")).status == 403


async def test_a_client_runs_the_assigned_job_and_accepts_a_replacement(outside):
    async with serving(outside) as ask:

        async def assign(text):
            status, raw = await call(ask.app.state.api, MemberRequest(id="1", method="PUT", path="/v1/job", body=text))
            return status, json.loads(raw)

        for _ in range(2):
            status, info = await assign(body())
            assert (status, info["index"], info["examples"], info["jobUid"]) == (200, 3, 40, "uid")
        assert (await assign(body(index=1, job_uid="next")))[1]["jobUid"] == "next"
        status, problem = await assign("{")
        assert (status, problem["code"]) == (422, "bad-request")


class Server:
    """A server with endless requests, as a client's `Transfer` sees it."""

    server_url = "http://server"

    def __init__(self):
        self.polls = asyncio.Queue()

    async def send_json(self, _method, url, body, *_headers, **_limits):
        await asyncio.sleep(0)
        if url.endswith("/clients") and "wait" not in url:
            return RegisteredAnswer(registered=1, client=0).model_dump_json().encode()
        if "answers" in url:
            return b""
        self.polls.put_nowait(Poll.model_validate_json(body))
        requests = [MemberRequest(id=f"{self.polls.qsize()}", method="GET", path="/v1/info")] * MAX_REQUESTS
        return PollAnswer(client=0, round=None, connected=1, requests=requests).model_dump_json(by_alias=True).encode()


async def test_slow_requests_neither_fill_the_memory_nor_stop_the_polls(outside, monkeypatch):
    monkeypatch.setattr("fedjob_agent._member.registration.SHORTEST_POLL_SECONDS", 0.0)
    server, begun, may_end = Server(), [], asyncio.Event()

    async def slow(scope, _receive, _send):
        begun.append(scope["path"])
        await may_end.wait()

    member = asyncio.create_task(
        Membership(
            SimpleNamespace(
                transfer=server,
                settings=outside,
                pulse=None,
                joined=None,
                boot_id="boot",
                describer=lambda _: lambda _: None,
            ),
            slow,
        ).run()
    )
    async with asyncio.timeout(20):
        received = [len((await server.polls.get()).received) for _ in range(20)]
    assert received == [0, MAX_REQUESTS, *[0] * 18], "the server sends the others again"
    assert len(begun) == MAX_REQUESTS
    may_end.set()
    while not (await server.polls.get()).received:
        pass
    member.cancel()
    await asyncio.gather(member, return_exceptions=True)


async def test_a_client_that_its_server_forgot_asks_for_its_index_again(outside):
    asked = asyncio.Queue()

    async def send_json(_method, url, body, *_headers, **_limits):
        await asyncio.sleep(0)
        if "wait" in url:
            raise TransferError("register again", retryable=False, code=ErrorCode.NOT_FOUND)
        asked.put_nowait(RegisterRequest.model_validate_json(body).client)
        return RegisteredAnswer(registered=2, client=1).model_dump_json().encode()

    server = SimpleNamespace(server_url="http://server", send_json=send_json)
    member = asyncio.create_task(
        Membership(
            SimpleNamespace(transfer=server, settings=outside, pulse=None, joined=None, boot_id="boot"), None
        ).run()
    )
    async with asyncio.timeout(20):
        assert [await asked.get() for _ in range(2)] == [None, 1]
    member.cancel()
    await asyncio.gather(member, return_exceptions=True)


async def test_at_a_hub_a_member_shows_its_pass_and_repeats_what_is_lost(outside, monkeypatch):
    monkeypatch.setenv("FEDJOB_SITE_PASS", "the-pass")
    seen, delivered, sizes = [], asyncio.Event(), []

    async def hub(request):
        kind = request.path.removeprefix("/jobs/one/")
        seen.append((kind, request.headers.get("Fedjob-Site")))
        if seen.count(seen[-1]) == 1:
            return web.Response(status=502)
        sizes.append(transfer.piece_bytes)
        if kind == "clients":
            return web.json_response({"registered": 1, "client": 0, "piece_bytes": 100_000})
        if kind == "v1/answers/1":
            delivered.set()
        is_first = kind == "v1/clients" and seen.count(seen[-1]) == 2
        requests = [{"id": "1", "method": "GET", "path": "/v1/info"}] if is_first else []
        return web.json_response({"client": 0, "round": None, "connected": 1, "requests": requests})

    async with RawTestServer(hub) as server, open_session(None) as session:
        transfer = Transfer(session, job_uid="none", roots=[str(server.make_url("/jobs/one"))])
        service = SimpleNamespace(
            transfer=transfer,
            settings=outside,
            pulse=None,
            joined=None,
            boot_id="b",
            describer=lambda _: lambda _: None,
        )
        async with background(Membership(service, Response("{}")).run(), "member"), asyncio.timeout(60):
            await delivered.wait()
    assert {shown for _, shown in seen} == {"the-pass"}
    assert sizes[:3] == [None, 100_000, 100_000]


@pytest.mark.parametrize(("shown", "level"), [("the-pass", "INFO"), ("", "ERROR")])
async def test_the_end_of_a_job_at_a_hub_is_no_error(outside, monkeypatch, caplog, shown, level):
    monkeypatch.setenv("FEDJOB_SITE_PASS", shown)
    caplog.set_level("INFO")

    async def send_json(*_request, **_limits):
        raise TransferError("job study has ended", retryable=False, code=ErrorCode.FORBIDDEN)

    server = SimpleNamespace(server_url="http://server", send_json=send_json, try_next_server=lambda: None)
    async with background(
        Membership(
            SimpleNamespace(transfer=server, settings=outside, pulse=None, joined=None, boot_id="b"), None
        ).run(),
        "m",
    ):
        await async_wait_until(lambda: "has ended" in caplog.text, "the refusal is logged")
    assert caplog.records[-1].levelname == level


def test_a_request_is_small():
    with pytest.raises(ValidationError, match="at most"):
        MemberRequest(id="1", method="PUT", path="/v1/job", body="x" * (MAX_REQUEST_CHARACTERS + 1))


async def test_a_client_without_registration_accepts_no_job_assignment():
    async with serving(Settings(token="the-jobs")) as ask:
        answer = await ask("PUT", "/v1/job", body(), Content_Type="application/json", Fedjob_Token="the-jobs")
        assert (answer.status, answer.json["code"]) == (403, "forbidden")


def test_the_secret_is_private_and_survives_a_restart(tmp_path):
    folder = state_folder({"XDG_STATE_HOME": str(tmp_path)}, 8001)
    assert folder == tmp_path / "fedjob" / "client-8001"
    secret = kept_secret(tmp_path / "fedjob" / "client-8001")
    assert kept_secret(tmp_path / "fedjob" / "client-8001") == secret
    assert stat.S_IMODE((tmp_path / "fedjob" / "client-8001" / IDENTITY_FILE).stat().st_mode) == 0o600
    assert kept_secret(tmp_path / "other") != secret
    (tmp_path / "other" / IDENTITY_FILE).write_bytes(bytes(32))  # as after a power cut
    renewed = kept_secret(tmp_path / "other")
    assert renewed == kept_secret(tmp_path / "other") != secret


def test_a_job_cannot_choose_a_folder_of_the_client():
    for uid in ("/home/me", "..", "a/b", "", "a\nb"):
        with pytest.raises(ValidationError, match="jobUid"):
            ClientConfig.model_validate({**CONFIG.model_dump(by_alias=True), "jobUid": uid})


def test_without_secret_storage_each_start_is_a_new_client(tmp_path):
    (tmp_path / "file").touch()
    assert state_folder({"XDG_STATE_HOME": str(tmp_path / "file")}, 8001) is None
    assert state_folder({"XDG_STATE_HOME": str(tmp_path)}, 0) is None
    assert kept_secret(tmp_path / "file" / "x") != kept_secret(tmp_path / "file" / "x")
