"""Serve an application on loopback in the test's event loop, with the aggregator's HTTP protocol."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from starlette.types import ASGIApp
from uvicorn.server import ServerState

from fedjob_aggregator._http.server import AggregatorProtocol
from fedjob_protocol._http.server import server_config
from fedjob_protocol._runtime.concurrency import cancel_all


@asynccontextmanager
async def served(app: ASGIApp) -> AsyncIterator[str]:
    """Yield the URL."""
    config, state, loop = server_config(app, AggregatorProtocol), ServerState(), asyncio.get_running_loop()
    async with await loop.create_server(lambda: AggregatorProtocol(config, state, {}), "127.0.0.1", 0) as server:
        try:
            yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        finally:
            for connection in list(state.connections):
                connection.transport.abort()
            await cancel_all(set(state.tasks))
            await asyncio.sleep(0)
