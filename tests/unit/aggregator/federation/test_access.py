"""Which routes of a hub need a token."""

import aiohttp

from tests.support.routes import requests_for


async def answered(url, app):
    paths = set()
    for method, path in requests_for(app):
        async with aiohttp.request(method, url + path, json={}) as response:
            if response.status != 401:
                paths.add(path)
    return paths


async def test_only_health_and_the_ways_to_log_in_need_no_token(hub):
    assert await answered(hub.access.url, hub.server.http.config.app) == {"/health", "/ready"}
    assert await answered(hub.settings.url, hub.server._site_app) == {
        *("/health", "/ready", "/clients", "/client"),  # the last two only say how to join
        "/v1/site/key",  # its body is signed
        *("/v1/site/challenge", "/v1/site/join", "/v1/site/login", "/v1/researcher/join", "/v1/researcher/login"),
    }
