"""Access control for the aggregator's routes."""

import pytest

from fedjob_aggregator._app import Settings, create_app, create_service
from fedjob_aggregator._http.access import RIGHTS, may
from fedjob_aggregator._members.groups import open_group
from fedjob_protocol._privacy.credentials import credential, model_holder
from tests.support.routes import requests_for
from tests.unit.aggregator.harness import KEY, SECRETS, running

REQUESTS = {
    "open": ("PUT", "/v1/rounds/7"),
    "watch": ("GET", "/v1/rounds/7"),
    "evaluate": ("PUT", "/v1/rounds/7/evaluation"),
    "upload": ("PUT", "/v1/rounds/7/updates/1"),
    "upload for another": ("PUT", "/v1/rounds/7/updates/11"),
    "report": ("PUT", "/v1/rounds/7/failures/1"),
    "report another": ("PUT", "/v1/rounds/7/failures/0"),
    "state": ("GET", "/v1/state"),
    "clients": ("GET", "/v1/clients"),
    "poll": ("PUT", "/v1/clients"),
    "answer": ("PUT", "/v1/answers/5f"),
    "pulse": ("PUT", "/v1/pulses/1"),
    "pulse of another": ("PUT", "/v1/pulses/0"),
    "ask a member": ("GET", "/v1/members/1/v1/info"),
    "command a member": ("PUT", "/v1/members/1/v1/job"),
    "replace": ("DELETE", "/v1/clients/1"),
    "lead": ("PUT", "/v1/leadership"),
    "session": ("PUT", "/v1/sessions"),
    "model": ("GET", "/v1/models/7"),
    "newest model": ("GET", "/v1/models/latest"),
    "log": ("GET", "/v1/rounds"),
    "follow": ("PUT", "/v1/replication/standbys/aggregator-1"),
    "copy": ("GET", "/v1/replication/checkpoints/round-000007.safetensors"),
    "unknown": ("GET", "/v1/unknown"),
}


@pytest.mark.parametrize(
    ("holder", "allowed"),
    [
        ("client/1", {"upload", "report", "poll", "answer", "pulse", "model", "newest model"}),
        ("evaluator/0", {"model", "newest model"}),
        ("server/0", {"model", "newest model"}),
        ("reader", {"model", "newest model", "log"}),
        ("aggregator", {"log", "follow", "copy"}),
        ("model/7", {"model"}),
        ("model/8", set()),
        ("aggregator/0", set()),
        ("registration", set()),
        ("", set()),
    ],
)
def test_each_credential_grants_access_to_its_own_routes_only(holder, allowed):
    assert {name for name, request in REQUESTS.items() if may(holder, *request)} == allowed


def test_the_table_has_every_route(tmp_path):
    settings = Settings(folder=tmp_path, sessions=True)
    service = create_service(settings, boot_id="boot", wall_clock=lambda: None)
    try:
        app = create_app(settings, service)
        paths = {path: operations for path, operations in app.openapi["paths"].items() if path.startswith("/v1")}
        assert {(method.upper(), path) for path in paths for method in paths[path]} == set(RIGHTS)
    finally:
        service.stop()
        service.store.close()


DOOR = (open_group(token="door"),)
HEALTH = {("GET", "/health"), ("GET", "/ready"), ("HEAD", "/health"), ("HEAD", "/ready")}
OWNED = {**SECRETS, "groups": DOOR, "sessions": True, "owner_token": "mine"}


async def answered(folder, settings, headers):
    """Return the requests for any route of an aggregator that get past its check of credentials."""
    async with running(folder, **settings) as api:
        requests = requests_for(create_app(Settings(folder=folder, **settings), api.service))
        return {
            each
            for each in requests
            if (await api.call(*each, json={"boot_id": "b"}, headers=headers))[0] not in {401, 403}
        }


@pytest.mark.parametrize(
    "settings",
    [{**SECRETS, "groups": ()}, {**SECRETS, "groups": DOOR}, OWNED, {**OWNED, "owner_token": None}],
    ids=["pods", "members", "server", "server without an owner"],
)
@pytest.mark.parametrize("headers", [{}, {"Fedjob-Token": ""}, {"Accept": "text/html"}])
async def test_only_health_is_served_without_a_token(tmp_path, settings, headers):
    assert await answered(tmp_path, settings, headers) == HEALTH


async def test_the_token_of_the_sites_only_registers(tmp_path):
    assert await answered(tmp_path, OWNED, {"Fedjob-Token": "door"}) - HEALTH == {
        ("POST", "/clients"),
        ("POST", "/client"),
    }


async def test_the_owner_lists_under_any_name_of_the_server_but_commands_no_round(tmp_path):
    headers = {"Fedjob-Token": "mine", "Host": "federation.example.org"}
    async with running(tmp_path, **OWNED) as api:
        assert await api.get("/clients", headers=headers) == {"clients": []}
        assert (await api.call("GET", "/v1/state", headers=headers))[0] == 401
        for shown in ("door", credential(KEY, "client/0")):
            assert (await api.call("GET", "/clients", headers={"Fedjob-Token": shown}))[0] == 401


async def test_a_token_of_the_owner_counts_even_if_clients_need_none(tmp_path):
    async with running(tmp_path, **SECRETS, sessions=True, owner_token="mine") as api:
        assert (await api.call("POST", "/training"))[0] == 401


@pytest.mark.parametrize("path", ["8", "latest", "07", "7/", "\u0667"])
async def test_another_jobs_client_reads_one_model(tmp_path, path):
    shown = {"Fedjob-Token": credential(KEY, model_holder(7))}
    async with running(tmp_path, **SECRETS) as api:
        status, answer, _ = await api.call("GET", "/v1/models/7", headers=shown)
        assert (status, answer["code"]) == (404, "not-found"), "past the check: there is no such model yet"
        status, answer, _ = await api.call("GET", f"/v1/models/{path}", headers=shown)
        assert (status, answer["code"]) == (403, "forbidden")
