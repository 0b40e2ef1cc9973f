"""Open aiohttp sessions to the API server, for the operator's requests and for kopf's watches.

The library's own asyncio client adds credentials outside its session, so kopf could not share them.
"""

import asyncio
from functools import partial
from http import HTTPStatus

import aiohttp
from yarl import URL

from fedjob_protocol._kubernetes.errors import LoginError
from fedjob_protocol._kubernetes.login import Credentials, Login


def open_session(login: Login, *middlewares: aiohttp.ClientMiddlewareType) -> aiohttp.ClientSession:
    """Open a session whose requests get the current credentials; use and close it in the running event loop."""
    connector = aiohttp.TCPConnector(limit=0)
    return aiohttp.ClientSession(connector=connector, middlewares=(partial(_send, login), *middlewares))


async def _send(
    login: Login, request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Send a request with the credentials, as a middleware. No other server than the API server may get them."""
    server = URL(login.server)
    url = request.url
    if (url.scheme, url.host, url.port) != (server.scheme, server.host, server.port):
        raise aiohttp.ClientConnectionError(f"{url.origin()} is not the API server; a redirect there is not followed")
    try:
        credentials = login.cached()
        if credentials is None:
            credentials = await asyncio.to_thread(login.credentials)
        _prepare(request, login, credentials)
        response = await handler(request)
    except LoginError as error:  # callers retry the errors of aiohttp
        raise aiohttp.ClientConnectionError(str(error)) from error
    except aiohttp.ClientHttpProxyError as error:  # its repr has the proxy's password
        raise aiohttp.ClientConnectionError(f"the proxy answers {error.status} {error.message}") from None
    if response.status == HTTPStatus.UNAUTHORIZED:
        login.discard(credentials)
    return response


def _prepare(request: aiohttp.ClientRequest, login: Login, credentials: Credentials) -> None:
    for name, _ in credentials.headers:
        request.headers.popall(name, None)
    request.headers.extend(credentials.headers)
    # Connections are pooled by their context, so a renewed certificate gets new ones.
    request._ssl = credentials.tls  # noqa: SLF001 - there is no setter
    request.server_hostname = login.server_name
    if proxy := login.proxy:
        request.update_proxy(URL(proxy.url), None, proxy.headers)
        if not request.is_ssl():  # without a tunnel, the proxy reads the request itself
            request.headers.update(proxy.headers)
