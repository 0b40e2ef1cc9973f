"""A proxy like those that external clients face: it buffers whole responses and drops slow connections."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import aiohttp
from aiohttp import web

KEPT = ("Content-Type", "Fedjob-Protocol", "Fedjob-Digest", "Fedjob-Round")


@asynccontextmanager
async def slow_proxy(target: str, *, limit_seconds: float = 60.0) -> AsyncIterator[str]:
    """Serve a proxy in front of a server; yield its URL, which has a path."""

    async def forward(request: web.Request) -> web.StreamResponse:
        headers = {name: value for name, value in request.headers.items() if name not in {"Host", "Expect"}}
        body = await request.read()
        try:
            async with (
                asyncio.timeout(limit_seconds),
                session.request(
                    request.method, f"{target}/{request.match_info['path']}", params=request.query, data=body,
                    headers=headers, skip_auto_headers=["Content-Type"],
                ) as response,
            ):  # fmt: skip
                content = await response.read()
        except TimeoutError:
            if request.transport is not None:
                request.transport.abort()
            raise
        except aiohttp.ClientError as error:
            return web.Response(status=502, text=repr(error))
        kept = {name: response.headers[name] for name in KEPT if name in response.headers}
        return web.Response(status=response.status, body=content, headers=kept)

    app = web.Application(client_max_size=1 << 30)
    app.router.add_route("*", "/fl/{path:.*}", forward)
    runner = web.AppRunner(app, shutdown_timeout=0.1, access_log=None)
    async with aiohttp.ClientSession(auto_decompress=False) as session:
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        try:
            yield f"http://127.0.0.1:{runner.addresses[0][1]}/fl"
        finally:
            with suppress(asyncio.CancelledError):
                await runner.cleanup()
