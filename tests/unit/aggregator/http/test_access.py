"""Access control for the aggregator's routes."""

import pytest

from fedjob_aggregator._app import Settings, create_app, create_service
from fedjob_aggregator._http.access import RIGHTS, may
from fedjob_protocol._privacy.credentials import credential, model_holder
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


async def test_only_health_is_served_without_a_credential(tmp_path):
    async with running(tmp_path / "lab") as lab:
        paths = (await lab.get("/openapi.json"))["paths"]
    requests = {(method.upper(), path) for path, operations in paths.items() for method in operations}
    async with running(tmp_path / "job", **SECRETS, groups=()) as job:
        answered = {
            (method, path)
            for method, path in requests | {("GET", "/"), ("GET", "/openapi.json")}
            if (await job.call(method, path))[0] not in {401, 404, 405}
        }
    assert answered == {("GET", "/health"), ("GET", "/ready")}


@pytest.mark.parametrize("path", ["8", "latest", "07", "7/", "\u0667"])
async def test_another_jobs_client_reads_one_model(tmp_path, path):
    shown = {"Fedjob-Token": credential(KEY, model_holder(7))}
    async with running(tmp_path, **SECRETS) as api:
        status, answer, _ = await api.call("GET", "/v1/models/7", headers=shown)
        assert (status, answer["code"]) == (404, "not-found"), "past the check: there is no such model yet"
        status, answer, _ = await api.call("GET", f"/v1/models/{path}", headers=shown)
        assert (status, answer["code"]) == (403, "forbidden")
