"""Members over HTTP: registration, relayed requests, token permissions and persistence across restarts."""

import asyncio
import json
import stat

import pytest

from fedjob_agent._member.registration import MAX_POLL_BYTES
from fedjob_aggregator import _command
from fedjob_aggregator._command import _groups
from fedjob_aggregator._members.groups import open_group
from fedjob_aggregator._members.registry import REGISTERED_FILE
from fedjob_client._tasks.transfer.aggregator import Transfer, open_session
from fedjob_protocol._messages.party_api import RosterTask
from fedjob_protocol._messages.registration import EXTERNAL_GROUPS_VARIABLE, MAX_REQUEST_CHARACTERS, PollAnswer
from fedjob_protocol._privacy.credentials import credential, member_holder
from fedjob_protocol._privacy.settings import MAX_PARTIES
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, MAX_PARTICIPANTS
from fedjob_protocol.wire import MAX_METRIC_NAME, MAX_METRICS
from tests.support.waiting import WAIT_SECONDS, async_wait_until
from tests.unit.aggregator.harness import KEY, SECRETS, running

URL = "http://client:8001"


async def register(api, url=URL, boot="boot-1", *, secret=..., **headers):
    body = {"client_url": url, "boot_id": boot, "secret": url if secret is ... else secret}
    status, answer, _ = await api.call("POST", "/clients", json=body, headers=headers)
    return status, answer


def token_of(boot_id):
    return credential(KEY, member_holder(boot_id))


def as_client(token):
    return {"headers": {"Fedjob-Token": token}}


async def poll(api, boot="boot-1", *, received=(), wait=0, token=None, is_leaving=False):
    headers = {"Fedjob-Token": token} if token else {}
    body = {"bootId": boot, "received": list(received), "isLeaving": is_leaving}
    return (await api.call("PUT", f"/v1/clients?wait={wait}", json=body, headers=headers))[:2]


async def waiting_poll(api, seconds=20):
    """Start a long poll, and return its task once the server holds it."""
    task = asyncio.create_task(poll(api, wait=seconds))
    await async_wait_until(lambda: api.service.registrations.relay._polls, "the poll's arrival")
    return task


async def test_a_poll_returns_the_round_and_the_number_of_connected_clients(api):
    assert (await register(api))[0] == 201
    await register(api, "http://other:8001", "boot-2")
    status, answer = await poll(api)
    assert (status, answer["client"], answer["round"], answer["connected"]) == (200, 0, None, 2)
    await register(api, "http://third:8001", "boot-3")
    assert (await poll(api))[1]["connected"] == 3
    await api.initialise()
    await api.open(1, clients=2)
    assert (await poll(api))[1]["round"] == 1
    status, answer = await poll(api, "another")
    assert (status, answer["code"]) == (404, "not-found")


async def test_a_request_waits_for_the_members_poll_and_for_its_answer(api):
    await register(api)
    asking = asyncio.create_task(api.call("PUT", "/v1/members/0/v1/job?x=1", data=b'{"a": 1}'))
    (request,) = (await poll(api, wait=20))[1]["requests"]
    assert (request["method"], request["path"], request["body"]) == ("PUT", "/v1/job?x=1", '{"a": 1}')
    assert (await poll(api))[1]["requests"] == [request], "the first answer may have been lost"
    assert (await poll(api, received=[request["id"]]))[1]["requests"] == []
    for boot, status in (("another", 404), ("boot-1", 204), ("boot-1", 404)):
        answer = {"bootId": boot, "status": 422, "body": '{"code": "x"}'}
        assert (await api.call("PUT", f"/v1/answers/{request['id']}", json=answer))[0] == status
    status, answer, _ = await asking
    assert (status, answer) == (422, {"code": "x"})


async def test_the_newest_poll_gets_the_request(api):
    """The connection of the first may be broken, without either side knowing."""
    await register(api)
    first = await waiting_poll(api)
    second = asyncio.create_task(poll(api, wait=20))
    assert (await first)[1]["requests"] == []
    asking = asyncio.create_task(api.call("GET", "/v1/members/0/v1/info"))
    assert [request["path"] for request in (await second)[1]["requests"]] == ["/v1/info"]
    asking.cancel()


async def test_a_cancelled_request_is_not_forwarded(api):
    await register(api)
    asking = asyncio.create_task(api.call("GET", "/v1/members/0/v1/info"))
    assert (await poll(api, wait=20))[1]["requests"]
    asking.cancel()

    async def is_withdrawn():
        return not (await poll(api))[1]["requests"]

    await async_wait_until(is_withdrawn, "the server notices the cancellation")


async def test_an_absent_member_cannot_be_called(api, monkeypatch):
    await register(api)
    status, answer, _ = await api.call("GET", "/v1/members/7/v1/info")
    assert (status, answer["code"], answer["detail"]) == (503, "unavailable", "no client 7 is registered")
    monkeypatch.setattr("fedjob_aggregator._members.registry.LOST_SECONDS", 0.0)
    status, answer, _ = await api.call("GET", "/v1/members/0/v1/info")
    assert (status, answer["code"]) == (503, "unavailable")
    assert "client 0 has stopped or lost its connection" in answer["detail"]


async def test_a_request_that_no_member_takes_is_refused(api):
    await register(api)
    status, answer, _ = await api.call("PUT", "/v1/members/0/v1/job", data=b" " * (MAX_REQUEST_CHARACTERS + 1))
    assert (status, answer["code"]) == (413, "too-large")


def largest_roster():
    each = MAX_PARTICIPANTS // MAX_PARTIES
    ready = {
        **dict.fromkeys(("context", "terms"), f"sha256:{'0' * 64}"),
        **dict.fromkeys(("key", "tag"), "0" * 64),
        "attempt": 1,
        "names": [str(number).rjust(MAX_METRIC_NAME, "m") for number in range(MAX_METRICS)],
        "spending": {"epsilon": 1 / 3},
        "identity": f"ed25519:{'0' * 64}",
        "signature": "0" * 128,
    }
    roster = [
        ready | {"party": first, "examples": dict.fromkeys(range(first, first + each), MAX_EXAMPLES)}
        for first in range(0, MAX_PARTICIPANTS, each)
    ]
    task = {"jobUid": "job", "sum": {"purpose": "Evaluation", "round": 1, "attempt": 1}, "roster": roster}
    return RosterTask.model_validate_json(json.dumps(task)).model_dump_json(by_alias=True)


async def test_the_largest_roster_reaches_a_member(api):
    await register(api)
    roster = largest_roster()
    asking = asyncio.create_task(api.call("POST", "/v1/members/0/v1/secure/roster?wait=5", data=roster.encode()))
    async with open_session(None) as session:
        raw = await Transfer(session, job_uid="job").send_json(
            "PUT", f"{api.url}/v1/clients?wait=20", '{"bootId": "boot-1"}', seconds=WAIT_SECONDS, most=MAX_POLL_BYTES
        )
    assert [request.body for request in PollAnswer.model_validate_json(raw).requests] == [roster]
    assert len(raw) < MAX_POLL_BYTES
    asking.cancel()


@pytest.mark.parametrize(("options", "expected"), [({}, 1500), ({"max_clients": 20}, 20)])
def test_all_external_clients_of_a_job_may_register(monkeypatch, options, expected):
    served = []
    monkeypatch.setenv(EXTERNAL_GROUPS_VARIABLE, json.dumps({"groups": [{"group": "a", "first": 0, "count": 1500}]}))
    monkeypatch.setattr(_command, "log_to_stderr", lambda _: None)
    monkeypatch.setattr(_command, "open_ports", lambda *_: None)
    monkeypatch.setattr(_command, "serve", lambda settings, *_: served.append(settings.max_clients))
    _command.run(options=_command.Settings(**options))
    assert served == [expected]


@pytest.mark.costly
async def test_a_leaving_member_is_absent_at_once_even_if_its_last_poll_ends_later(api):
    await register(api)
    last = await waiting_poll(api, seconds=3)
    assert (await poll(api, is_leaving=True))[0] == 200
    assert (await last)[0] == 200
    assert [client["state"] for client in (await api.get("/clients"))["clients"]] == ["lost"]
    await poll(api)
    assert [client["state"] for client in (await api.get("/clients"))["clients"]] == ["connected"], "it came back"


async def test_a_member_on_its_way_back_after_a_restart_is_not_listed_as_lost(tmp_path):
    async with running(tmp_path, **SECRETS) as api:
        await register(api)
    async with running(tmp_path, **SECRETS) as api:
        listing = asyncio.create_task(api.get("/clients"))
        await asyncio.wait([listing], timeout=0.3)
        await poll(api, token=token_of("boot-1"))
        assert [client["state"] for client in (await listing)["clients"]] == ["connected"]


async def test_a_client_token_grants_access_to_that_client_only(tmp_path):
    async with running(tmp_path, **SECRETS) as api:
        _, answer = await register(api)
        token = answer["token"]
        assert token == token_of("boot-1")
        assert (await poll(api, token=token))[0] == 200
        for method, path in (("GET", "/v1/models/latest"), ("PUT", "/v1/rounds/1/updates/0"), ("PUT", "/v1/answers/x")):
            status, answer, _ = await api.call(method, path, data=b"", **as_client(token))
            assert answer["code"] not in {"bad-token", "forbidden"}, (method, path, status)
        for method, path in (
            ("GET", "/v1/state"),
            ("PUT", "/v1/rounds/1/updates/1"),
            ("GET", "/v1/members/0/v1/info"),
            ("POST", "/v1/models/latest"),
        ):
            status, answer, _ = await api.call(method, path, data=b"", **as_client(token))
            assert (status, answer["code"]) == (403, "forbidden"), (method, path)
        assert (await register(api, boot="boot-1", secret="of-another"))[0] == 403, "the boot id of another client"
        _, other = await register(api, boot="boot-2", secret=None)
        assert (await poll(api, token=other["token"]))[0] == 403, "polls on behalf of another client"
        assert (await register(api, boot="boot-3"))[1]["client"] == 0
        assert (await poll(api, token=token))[0] == 401, "another process has replaced it"


async def test_only_a_standby_can_name_the_host_that_a_client_comes_from(tmp_path):
    async with running(tmp_path, **SECRETS) as api:
        for boot, header in (("passed-on", credential(KEY, "peer/10.0.0.9")), ("forged", "peer/10.0.0.9:forged")):
            assert (await register(api, boot=boot, secret=None, **{"Fedjob-Peer": header}))[0] == 201
        peers = {entry.boot_id: entry.peer for entry in api.service.registrations.entries()}
        assert peers == {"passed-on": "10.0.0.9", "forged": "127.0.0.1"}


async def test_the_client_listing_contains_no_secret(tmp_path):
    async with running(tmp_path, **SECRETS, sessions=True) as api:
        _, answer = await register(api, boot="a-secret-of-the-client")
        listed = str(await api.get("/clients"))
        assert "connected" in listed
        assert "a-secret-of-the-client" not in listed
        assert answer["token"] not in listed


async def test_a_job_lists_its_members_without_addresses_to_its_owner(tmp_path):
    async with running(tmp_path, **SECRETS, groups=(open_group(token="door"),), owner_token="mine") as api:
        await register(api, **{"Fedjob-Token": "door"})
        assert (await api.call("GET", "/clients", **as_client("door")))[0] == 401
        (listed,) = (await api.call("GET", "/clients", **as_client("mine")))[1]["clients"]
        assert (listed["client"], listed["state"]) == (0, "connected")
        assert not listed["host"]
        assert not listed.get("client_url")


async def test_dns_rebinding_cannot_list_clients(tmp_path):
    async with running(tmp_path, **SECRETS, sessions=True) as api:
        await register(api)
        for path in ("/clients", "/"):
            status, answer, _ = await api.call("GET", path, headers={"Host": "evil.example:5000"})
            assert (status, answer["code"]) == (403, "forbidden")


async def test_registrations_survive_a_restart(tmp_path):
    async with running(tmp_path, **SECRETS) as api:
        await register(api)
        await register(api, "http://other:8001", "boot-2")
    assert stat.S_IMODE((tmp_path / REGISTERED_FILE).stat().st_mode) == 0o600
    async with running(tmp_path, **SECRETS) as api:
        status, answer = await poll(api, "boot-2", token=token_of("boot-2"))
        assert (status, answer["client"], answer["connected"]) == (200, 1, 1), "the other one has not returned yet"
    (tmp_path / REGISTERED_FILE).write_text("{")
    async with running(tmp_path) as api:
        assert (await api.get("/clients"))["clients"] == []


@pytest.mark.parametrize(
    "url", [7, "", "client:8001", "ftp://a", "http://a:secret@b", "http://a b", "http://" + "a" * 3000]
)
async def test_an_invalid_address_is_rejected(api, url):
    status, answer, _ = await api.call("POST", "/clients", json={"client_url": url})
    assert (status, "client_url" in answer["detail"]) == (422, True)


async def test_a_registration_token_is_required_if_configured(tmp_path):
    async with running(tmp_path, groups=(open_group(token="let-me-in"),)) as api:
        assert (await register(api))[0] == 401
        assert (await register(api, **{"Fedjob-Token": "wrong"}))[0] == 401
        assert (await register(api, **{"Fedjob-Token": "let-me-in"}))[0] == 201


async def test_cross_site_registration_is_rejected(api):
    assert (await register(api, Origin="http://evil.example"))[0] == 403


@pytest.mark.costly
@pytest.mark.parametrize("field", ["boot_id", "group"])
@pytest.mark.parametrize("value", ["", "x" * 254, 7, "ü", "a\nb"])
async def test_an_invalid_name_is_rejected_with_its_field(api, field, value):
    status, answer, _ = await api.call("POST", "/clients", json={"client_url": URL, field: value})
    assert (status, field in answer["detail"]) == (422, True)


def test_each_group_has_its_own_token(monkeypatch):
    monkeypatch.setenv("FEDJOB_EXTERNAL_GROUPS", '{"groups": [{"group": "a", "first": 1, "count": 2}]}')
    monkeypatch.setenv("FEDJOB_REGISTRATION_TOKEN_0", "secret-a")
    (group,) = _groups(1000, is_job=True)
    assert (group.external.group, group.external.first, group.token) == ("a", 1, "secret-a")
