"""Which routes of a client need a token."""

import pytest

from fedjob_client.settings import Settings
from tests.support.routes import requests_for
from tests.unit.client.program.test_app import a_job, serving

INPUTS = '{"inputs": [[5, 0, 0, 0, 0]]}'
ALL_ADDRESSES = "0.0.0.0"


@pytest.mark.parametrize(
    "settings",
    [
        Settings(token="own"),
        Settings(registration_token="door", host=ALL_ADDRESSES),
        Settings(registration_token="door", host="::", insecure=True),
    ],
    ids=["own token", "beyond loopback", "without TLS"],
)
@pytest.mark.parametrize("shown", ["", "door"])
async def test_only_health_is_served_without_the_clients_own_token(settings, shown):
    async with serving(settings, a_job()) as call:
        answered = {
            path
            for method, path in requests_for(call.app)
            if (await call(method, path, Fedjob_Token=shown)).status != 401
        }
    assert answered == {"/health", "/ready"}


@pytest.mark.parametrize(
    ("settings", "shown"),
    [
        (Settings(registration_token="door"), ""),
        (Settings(host=ALL_ADDRESSES, insecure=True), ""),
        (Settings(registration_token="door", host=ALL_ADDRESSES, token="own"), "own"),
    ],
    ids=["loopback", "lab", "own token"],
)
async def test_a_client_predicts(settings, shown):
    async with serving(settings, a_job()) as call:
        assert (await call("POST", "/predict", INPUTS, Fedjob_Token=shown)).status == 200


async def test_a_client_without_a_token_of_its_own_says_how_to_get_predictions():
    async with serving(Settings(registration_token="door", host=ALL_ADDRESSES), a_job()) as call:
        detail = (await call("POST", "/predict", INPUTS)).json["detail"]
    assert "start it with FEDJOB_TOKEN, or with --host 127.0.0.1" in detail
