"""A token that was removed or replaced opens no route, whichever aggregator serves."""

import json
import re
from contextlib import asynccontextmanager

import pytest

from fedjob_aggregator._http.access import RIGHTS, may
from fedjob_aggregator._members.groups import Group, open_group
from fedjob_aggregator._members.registry import REGISTERED_FILE
from fedjob_protocol._messages.registration import ExternalGroup, ExternalGroups, RegisterRequest
from fedjob_protocol._privacy.credentials import site_token
from fedjob_protocol.aggregator_api import KnownMember
from tests.unit.aggregator.harness import SECRETS, running
from tests.unit.aggregator.http.test_registration import as_client, poll, register, token_of

CREDENTIAL = token_of("boot-1")
ROUTES = [(method, path) for method, raw in RIGHTS if may("client/1", method, path := re.sub(r"{\w+}", "1", raw))]


def named(folder, members=("hill", "bay")):
    for name in members:
        (folder / name).write_text(f"key-of-{name}\n", encoding="utf-8")
    return Group(external=ExternalGroup(group="sites", first=0, count=2, members=members), tokens=folder)


def serving(folder, group, name="first"):
    return running(folder / name, **SECRETS, groups=(group,))


async def join(api, token="key-of-bay", **more):
    return (await register(api, **more, **{"Fedjob-Token": token}))[0]


async def status_of(api, method="PUT", path="/v1/clients"):
    if path == "/v1/clients":
        return (await poll(api, token=CREDENTIAL))[0]
    return (await api.call(method, path, data=b"", **as_client(CREDENTIAL)))[0]


@asynccontextmanager
async def after(event, folder, group, later=None):
    """Register a member, and yield the aggregator that serves after an event."""
    async with serving(folder, group) as api:
        assert await join(api) == 201
        copied = [member.model_dump_json(by_alias=True) for member in api.service.registrations.known()]
        if event == "nothing":
            yield api
            return
    async with serving(folder, later or group, "first" if event == "restart" else "standby") as api:
        if event == "failover":
            await api.service.registrations.adopt(tuple(map(KnownMember.model_validate_json, copied)))
        yield api


@pytest.mark.parametrize("event", ["nothing", "restart", "failover"])
@pytest.mark.parametrize("change", ["removed", "replaced", "given to another"])
async def test_a_member_is_locked_out_once_its_token_changes(tmp_path, event, change):
    async with after(event, tmp_path, named(tmp_path)) as api:
        assert await status_of(api) == 200
        (tmp_path / "bay").replace(tmp_path / ("hill" if change == "given to another" else "old"))
        if change == "replaced":
            (tmp_path / "bay").write_text("new", encoding="utf-8")
        assert await status_of(api) == 404
        assert api.service.registrations.members() == ()
        assert await join(api, "new") == (201 if change == "replaced" else 401)


@pytest.mark.costly
@pytest.mark.parametrize(("method", "path"), ROUTES)
async def test_a_removed_member_cannot_stay_by_not_polling(tmp_path, method, path):
    async with after("restart", tmp_path, named(tmp_path)) as api:
        assert await status_of(api, method, path) != 401
        (tmp_path / "bay").unlink()
        assert await status_of(api, method, path) == (404 if path == "/v1/clients" else 401)


@pytest.mark.parametrize("event", ["restart", "failover"])
@pytest.mark.parametrize("before", [None, "key-of-bay"])
async def test_a_new_shared_token_locks_out_all_who_lack_it(tmp_path, event, before):
    async with after(event, tmp_path, open_group(token=before), open_group(token="new")) as api:
        assert (await status_of(api, "GET", "/v1/models/latest"), await status_of(api)) == (401, 404)
        assert (await join(api), await join(api, "new"), await status_of(api)) == (401, 201, 200)


async def test_a_member_that_was_added_during_the_job_stays_after_a_restart(tmp_path):
    async with after("restart", tmp_path, named(tmp_path), named(tmp_path, ("hill",))) as api:
        assert await status_of(api) == 200
    assert "key-of" not in (tmp_path / "first" / REGISTERED_FILE).read_text(encoding="utf-8")


@pytest.mark.parametrize(("identity", "index"), [("member 1", 1), ("before-names", 0), ("before-names", 1)])
async def test_a_member_that_was_stored_without_its_token_shows_it_again(tmp_path, identity, index):
    async with serving(tmp_path, named(tmp_path)):
        stored = [{"identity": identity, "boot_id": "boot-1", "index": index, "url": None}]
        (tmp_path / "first" / REGISTERED_FILE).write_text(json.dumps(stored), encoding="utf-8")
    async with serving(tmp_path, named(tmp_path)) as api:
        assert (await status_of(api, "GET", "/v1/models/latest"), await status_of(api)) == (401, 404)
        assert await join(api) == 201
    async with serving(tmp_path, named(tmp_path)) as api:
        assert await status_of(api) == 200
        assert [member.client for member in api.service.registrations.members()] == [1]


def federated(members=("hill", "bay"), **others):
    return Group(external=ExternalGroup(group="sites", first=0, count=2, members=members, has_hub=True), **others)


@pytest.mark.parametrize("members", [("hill", "bay"), ()])
async def test_a_federation_has_no_other_tokens_than_those_of_its_hub(tmp_path, members):
    async with serving(tmp_path, federated(members, token="shared", tokens=named(tmp_path).tokens)) as api:
        for token in ("", "shared", "key-of-bay", site_token("other", "bay"), site_token(SECRETS["key"], "cape")):
            assert await join(api, token) == 401


async def test_the_sites_of_a_hub_share_a_host_and_stay_until_the_key_changes(tmp_path):
    settings = {**SECRETS, "groups": (federated(),), "max_clients_per_host": 1}
    async with running(tmp_path / "first", **settings) as api:
        assert await join(api, site_token(SECRETS["key"], "bay")) == 201
        registrations = api.service.registrations
        shown = site_token(SECRETS["key"], "hill")
        assert registrations.accept(RegisterRequest(boot_id="boot-0"), peer="127.0.0.1", shown=shown).index == 0
    async with running(tmp_path / "first", **settings) as api:
        assert await status_of(api) == 200
    async with running(tmp_path / "standby", **settings) as api:
        await api.service.registrations.adopt(registrations.known())
        api.service.registrations.allow(ExternalGroups(groups=(federated().external,)))
        assert await status_of(api) == 200
    async with running(tmp_path / "first", **settings | {"key": "new"}) as api:
        assert await status_of(api) == 401
        assert await join(api, site_token(SECRETS["key"], "bay")) == 401
        assert await join(api, site_token("new", "bay")) == 201
        assert api.service.registrations.admitted_index("boot-1") == 1
