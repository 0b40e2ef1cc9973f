"""The proxy of the API server leaves no socket open, for which a later test would be blamed."""

import asyncio
import socket
from contextlib import closing, suppress
from urllib.parse import urlsplit

import pytest

from tests.support.background import Background
from tests.support.cluster.access import Access
from tests.support.cluster.proxy import Proxy


@pytest.mark.parametrize("turns", range(6))
def test_a_connection_is_closed_at_every_step_of_its_acceptance(turns):
    async def stop_after_connecting(proxy, client):
        client.connect(("127.0.0.1", urlsplit(proxy.url).port))
        for _ in range(turns):
            await asyncio.sleep(0)
        await proxy.stop()

    with closing(Background()) as background, socket.socket() as client:
        client.settimeout(10)
        proxy = Proxy(Access(url="http://127.0.0.1:1", token="", ca=None), background)
        background.run(proxy.start())
        background.run(stop_after_connecting(proxy, client))
        with suppress(ConnectionResetError):  # if it was never accepted
            assert client.recv(1) == b""
