"""Open the operator's aiohttp sessions to the API server, direct or through a proxy.

Each request gets the current ticket of the login: its headers and its TLS context.
"""

import asyncio
from functools import partial
from http import HTTPStatus

import aiohttp
import aiohttp_socks
from yarl import URL

from fedjob_operator._adapters.kube.login.authenticator import Authenticator, Ticket
from fedjob_protocol._kubernetes.errors import LoginError


async def valid_ticket(authenticator: Authenticator) -> Ticket:
    """Return a ticket without blocking the event loop."""
    if ticket := authenticator.cached():
        return ticket
    return await asyncio.to_thread(authenticator.ticket)


def authenticated_session(
    authenticator: Authenticator, *middlewares: aiohttp.ClientMiddlewareType
) -> aiohttp.ClientSession:
    """Open a session for the API server; use and close it in the running event loop."""
    connector: aiohttp.TCPConnector
    if (proxy := authenticator.proxy) and proxy.is_socks:
        connector = aiohttp_socks.ProxyConnector(
            host=proxy.host, port=proxy.port, username=proxy.user, password=proxy.password, rdns=True, limit=0
        )
    else:
        connector = aiohttp.TCPConnector(limit=0)
    return aiohttp.ClientSession(connector=connector, middlewares=(partial(_send, authenticator), *middlewares))


async def _send(
    authenticator: Authenticator, request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Send a request with the current ticket, as a middleware. No other server than the API server may get that."""
    server = URL(authenticator.server)
    url = request.url
    if (url.scheme, url.host, url.port) != (server.scheme, server.host, server.port):
        raise aiohttp.ClientConnectionError(f"{url.origin()} is not the API server; a redirect there is not followed")
    try:
        ticket = await valid_ticket(authenticator)
        _add_ticket_and_proxy(request, authenticator, ticket)
        response = await handler(request)
    except (
        LoginError,
        asyncio.IncompleteReadError,
        aiohttp_socks.ProxyError,
        aiohttp_socks.ProxyConnectionError,
        aiohttp_socks.ProxyTimeoutError,
    ) as error:  # callers retry the errors of aiohttp
        raise aiohttp.ClientConnectionError(str(error)) from error
    except aiohttp.ClientHttpProxyError as error:  # its repr has the proxy's password
        raise aiohttp.ClientConnectionError(f"the proxy answers {error.status} {error.message}") from None
    if response.status == HTTPStatus.UNAUTHORIZED:
        authenticator.discard(ticket)
    return response


def _add_ticket_and_proxy(request: aiohttp.ClientRequest, authenticator: Authenticator, ticket: Ticket) -> None:
    for name, _ in ticket.headers:
        request.headers.popall(name, None)
    request.headers.extend(ticket.headers)
    if ticket.tls:
        # Connections are pooled by their context, so a renewed certificate gets new ones.
        request._ssl = ticket.tls  # noqa: SLF001 - there is no setter
        request.server_hostname = authenticator.profile.cluster.tls_server_name
    if (proxy := authenticator.proxy) and not proxy.is_socks:
        request.update_proxy(URL(proxy.url), None, proxy.headers)
        if not ticket.tls:  # without a tunnel, the proxy reads the request itself
            request.headers.update(proxy.headers)
