"""What a connection writes, and when it sets its timer."""

import asyncio
from unittest.mock import Mock

import pytest
from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response
from uvicorn.server import ServerState

from fedjob_protocol._http import server as http_server
from fedjob_protocol._http.application import Application, read_body
from fedjob_protocol._http.server import BoundedProtocol, server_config


class Connection:
    """A connection to a small application, with the writes to its socket."""

    def __init__(self):
        self.writes, self.may_stream, router = [], asyncio.Event(), APIRouter()

        @router.put("/echo")
        async def echo(request: Request) -> Response:
            return Response(await read_body(request))

        self.transport = Mock(write=self.writes.append, is_closing=lambda: False, get_extra_info=lambda *_: None)
        self.transport.close = lambda: self.writes.append("closed")
        app = Application("test", [router], lambda *_: None, is_documented=False)
        self.protocol = BoundedProtocol(server_config(app), ServerState(), {})
        self.protocol.connection_made(self.transport)

    async def receive(self, data=b""):
        self.protocol.data_received(data)
        for _ in range(20):
            await asyncio.sleep(0)


def put(body):
    return b"PUT /echo HTTP/1.1\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)


@pytest.mark.parametrize(("rest", "aborts"), [(b"", 0), (b"PUT /ec", 1), (put(b"12")[:-1], 1)])
async def test_only_a_request_that_has_not_ended_runs_out_of_time(monkeypatch, rest, aborts):
    connection = Connection()
    monkeypatch.setattr(http_server, "REQUEST_SECONDS", 0.0)
    await connection.receive(put(b"1"))
    await connection.receive(rest)
    assert connection.transport.abort.call_count == aborts
    connection.protocol.connection_lost(None)
    await asyncio.gather(*connection.protocol.tasks)
