"""The operator's client of the Kubernetes API server, with login, retries and limited concurrency.

A *flow* is all requests with the same verb, kind and namespace. A *ticket* holds a login's current credentials.
"""

import asyncio
import json
import os
import random
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final, cast
from urllib.parse import quote, urlencode
from weakref import WeakValueDictionary

import aiohttp
from kubernetes.aio.client.api_client import ApiClient
from kubernetes.aio.client.configuration import Configuration
from kubernetes.aio.client.rest import RESTClientObject
from kubernetes.aio.config.kube_config import FileOrData, KubeConfigLoader
from tenacity import AsyncRetrying, retry_always, wait_exponential
from typing_extensions import override

from fedjob_operator._adapters import metrics
from fedjob_operator._adapters.kube.documents import JobKey, Kind, meta, name_of, text
from fedjob_operator._adapters.kube.login.authenticator import Authenticator
from fedjob_operator._adapters.kube.login.kubeconfig import HOST_VARIABLE, find_profile, service_account
from fedjob_operator._adapters.kube.login.sessions import authenticated_session, valid_ticket
from fedjob_operator._adapters.kube.nesting import MAX_DEPTH, cut
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._core.state.observed import MAX_MESSAGE
from fedjob_protocol._kubernetes.errors import ApiRefusedError, ApiUnavailableError, LoginError

IN_CLUSTER_VARIABLE: Final = HOST_VARIABLE
_TOKEN: Final = "BearerToken"  # noqa: S105 - the setting's name


@dataclass(frozen=True, slots=True)
class Login:
    """Address and credentials of an API server."""

    configuration: Configuration
    loader: KubeConfigLoader | None
    """Source of renewable credentials; ``None`` if the configuration renews them by itself."""

    @property
    def server(self) -> str:
        """URL of the API server, without a slash at the end."""
        return str(self.configuration.host).rstrip("/")

    async def authorization(self) -> dict[str, str]:
        """Return the ``Authorization`` header, or nothing if a client certificate is used."""
        value = await self.configuration.get_api_key_with_prefix(_TOKEN, alias="authorization")
        return {"Authorization": value} if value else {}

    async def renew(self) -> None:
        """Read the credentials again, after the API server rejected them."""
        if self.loader is not None:
            await self.loader.load_and_set(self.configuration)  # type: ignore[no-untyped-call] # the package has few

    def open_session(self, *middlewares: aiohttp.ClientMiddlewareType) -> aiohttp.ClientSession:
        """Open an authenticated session; use and close it in the running event loop."""
        connector = aiohttp.TCPConnector(limit=0, ssl=RESTClientObject(self.configuration).ssl_context)
        return aiohttp.ClientSession(
            connector=connector,
            proxy=self.configuration.proxy,
            trust_env=self.loader is not None,
            middlewares=(self._prepare, *middlewares),
        )

    async def _prepare(
        self, request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        request.headers.update(await self.authorization())  # for each request, since tokens expire
        request.server_hostname = self.configuration.tls_server_name or None
        return await handler(request)


@dataclass(frozen=True, slots=True)
class _KubectlLogin(Login):
    """A login by kubectl's rules. Its sessions add the credentials, and renew them after a refusal."""

    authenticator: Authenticator

    @override
    async def renew(self) -> None:
        self.authenticator.discard(self.authenticator.cached())

    @override
    def open_session(self, *middlewares: aiohttp.ClientMiddlewareType) -> aiohttp.ClientSession:
        return authenticated_session(self.authenticator, *middlewares)


async def log_in(kubeconfig: str | None, context: str | None) -> Login:
    """Log in as kubectl would; in a pod, as its ServiceAccount unless a kubeconfig or context is named.

    Raises:
        LoginError: There are no usable credentials.
    """
    is_named = kubeconfig or context or os.environ.get("KUBECONFIG")
    uses_account = os.environ.get(IN_CLUSTER_VARIABLE) and not is_named
    authenticator = Authenticator(service_account() if uses_account else find_profile(kubeconfig, context))
    proxy = authenticator.proxy
    if proxy and proxy.is_socks and not (proxy.user + proxy.password).isascii():  # a limit of python-socks
        raise LoginError(f"the operator's user and password for {proxy.url} must be ASCII; use others")
    return _KubectlLogin(_configuration(authenticator), loader=None, authenticator=authenticator)


def _configuration(authenticator: Authenticator) -> Configuration:
    """Log in, and return the settings for programs that build their own client from `Login.configuration`."""

    async def refresh(settings: Configuration) -> None:
        settings.api_key[_TOKEN] = (await valid_ticket(authenticator)).credentials.authorization

    credentials = authenticator.ticket().credentials
    profile = authenticator.profile
    tls = credentials.tls
    settings: Any = Configuration(host=authenticator.server, api_key={_TOKEN: credentials.authorization})
    settings.refresh_api_key_hook = refresh
    settings.client_session_kwargs = {"trust_env": False}
    settings.ca_cert_data = tls.authority.decode("ascii", "ignore") if tls.authority else None
    settings.verify_ssl = not tls.is_insecure
    settings.tls_server_name = profile.cluster.tls_server_name
    if proxy := authenticator.proxy:
        settings.proxy = proxy.url
        settings.proxy_headers = proxy.headers
    if tls.certificate:
        settings.cert_file = _as_file(tls.certificate)
        settings.key_file = _as_file(tls.key)
    return cast("Configuration", settings)


def _as_file(pem: bytes) -> Any:
    """Return the path of a temporary file with some data, since the library takes certificates only as files."""
    return FileOrData({"data": pem}, None, "data", base64_file_content=False).as_file()  # type: ignore[no-untyped-call] # as above


DEADLINE_SECONDS: Final = 15.0
"""Time limit of a request, including all retries, but not the time that it is queued.

Otherwise a long queue would send every request just before its limit, cancel it, and never get shorter.
"""
CONNECT_SECONDS: Final = 3.0
TRY_SECONDS: Final = 10.0
FIRST_PAUSE_SECONDS: Final = 0.1
MAX_PAUSE_SECONDS: Final = 2.0
PAGE: Final = 500
FLOW_LIMIT: Final = 8
"""The concurrent requests of one flow, so that a hanging admission webhook cannot block all other flows."""
METHODS: Final = {"get": "GET", "list": "GET", "create": "POST", "update": "PUT", "patch": "PATCH", "delete": "DELETE"}
"""HTTP methods by verb, as in RBAC."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Form:
    """The form in which an answer is requested and parsed."""

    media_type: str
    levels: int


_WHOLE: Final = _Form(media_type="application/json", levels=MAX_DEPTH)
_METADATA: Final = _Form(media_type="application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1", levels=6)
"""Six levels include the owner references of a list's items, but not the large content of their managed fields."""

Query = Mapping[str, str] | None
Body = Document | list[Document] | None
Response = tuple[int, Mapping[str, str], Document]
"""Status, headers and body; status 0 is no answer."""


class KubeClient:
    """Client of the API server.

    Requests are retried after no answer, 429 and 5xx: all are idempotent by names, unique ids or resource versions.
    Methods raise `ApiUnavailableError` without a usable answer in time, and `ApiRefusedError` after a refusal.
    """

    def __init__(self, login: Login, *, at_once: int = 20) -> None:
        self._login = login
        self._has_own_session = isinstance(login, _KubectlLogin)
        """True if the login's session adds and renews the credentials; otherwise this client does."""
        self._client = ApiClient(Configuration() if self._has_own_session else login.configuration)
        self._in_flight = asyncio.Semaphore(at_once)
        self._flows = WeakValueDictionary[tuple[str, Kind | None, str | None], asyncio.Semaphore]()

    async def close(self) -> None:
        """Close the connections."""
        await self._client.close()  # type: ignore[no-untyped-call] # the package has few types

    async def get(self, kind: Kind, namespace: str, name: str) -> Document | None:
        """Return an object, or ``None`` if it does not exist."""
        try:
            return await self._request("get", kind, namespace, name)
        except ApiRefusedError as error:
            if error.is_absent:
                return None
            raise

    async def read(self, path: str) -> Document:
        """Return a document of the server that is not an object, such as its OpenAPI."""
        return await self._retried(asyncio.Semaphore(), "get", path, query=None, body=None)

    async def list(
        self, kind: Kind, namespace: str | None, *, labels: str = "", fields: str = "", limit: int | None = None
    ) -> list[Document]:
        """Return the current objects of a namespace, or of all namespaces, that match the selectors, up to a limit."""
        objects: list[Document] = []
        continue_token = ""
        while True:
            query = {
                "limit": str(limit or PAGE),
                "labelSelector": labels,
                "fieldSelector": fields,
                "continue": continue_token,
            }
            answer = await self._request("list", kind, namespace, query=query)
            objects += entries(answer.get("items"))
            continue_token = text(meta(answer).get("continue"))
            if not continue_token or limit is not None:
                return objects

    async def list_metadata(
        self, kind: Kind, namespace: str | None, *, labels: str = "", page: int
    ) -> AsyncIterator[Document]:
        """Yield objects as `list` returns them, but only with their metadata, and with one page in memory at a time."""
        flow = self._flows.setdefault(("list", kind, namespace), asyncio.Semaphore(FLOW_LIMIT))
        query = {"limit": str(page), "labelSelector": labels}
        while True:
            answer = await self._retried(flow, "list", kind.path(namespace), query, body=None, form=_METADATA)
            for item in entries(answer.get("items")):
                yield item
            query["continue"] = text(meta(answer).get("continue"))
            if not query["continue"]:
                return

    async def create(self, kind: Kind, namespace: str, document: Document, *, dry_run: bool = False) -> Document:
        """Create an object and return it; a dry run only validates it, and refuses unknown fields."""
        query = {"dryRun": "All", "fieldValidation": "Strict"} if dry_run else {}
        return await self._request("create", kind, namespace, query=query, body=document)

    async def replace(self, kind: Kind, namespace: str, document: Document) -> Document:
        """Replace the version of an object that the document names; return the new version."""
        return await self._request("update", kind, namespace, name_of(document), body=document)

    async def replace_status(
        self, kind: Kind, namespace: str, name: str, status: Document, *, version: str
    ) -> Document:
        """Replace the status of this version of an object; return the new version."""
        values = {"/metadata/resourceVersion": version, "/status": status}
        patch = [{"op": "add", "path": path, "value": value} for path, value in values.items()]
        return await self._request("patch", kind, namespace, f"{name}/status", body=patch)

    async def annotate(self, kind: Kind, key: JobKey, name: str, value: str, *, is_first: bool) -> Document:
        """Set an annotation of the object with this unique id; ``is_first`` if it has none."""
        patch: list[Document] = [{"op": "test", "path": "/metadata/uid", "value": key.uid}]
        if is_first:
            patch.append({"op": "add", "path": "/metadata/annotations", "value": {name: value}})
        else:
            escaped_name = name.replace("/", "~1")  # for a JSON pointer
            patch.append({"op": "add", "path": f"/metadata/annotations/{escaped_name}", "value": value})
        return await self._request("patch", kind, key.namespace, key.name, body=patch)

    async def delete(
        self, kind: Kind, namespace: str, name: str, *, uid: str, grace_seconds: int | None = None
    ) -> Document | None:
        """Delete the object with this unique id, and in the background its dependents; return the server's answer.

        A pod that is still running is returned with its ``deletionTimestamp``, ``None`` if the object is gone already.
        """
        options: Document = {
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "preconditions": {"uid": uid},
            "propagationPolicy": "Background",
        }
        if grace_seconds is not None:
            options["gracePeriodSeconds"] = grace_seconds
        try:
            return await self._request("delete", kind, namespace, name, body=options)
        except ApiRefusedError as error:
            if error.is_absent or error.is_conflict:
                return None
            raise

    async def schemas(self, group_version: str) -> Document:
        """Return the OpenAPI schemas of an API group by name. By default, every account may read them."""
        flow = self._flows.setdefault(("get", None, None), asyncio.Semaphore(FLOW_LIMIT))
        answer = await self._retried(flow, "get", f"/openapi/v3/apis/{group_version}", query=None, body=None)
        return as_object(as_object(answer.get("components")).get("schemas"))

    async def _request(
        self, verb: str, kind: Kind, namespace: str | None, name: str = "", *, query: Query = None, body: Body = None
    ) -> Document:
        flow = self._flows.setdefault((verb, kind, namespace), asyncio.Semaphore(FLOW_LIMIT))
        return await self._retried(flow, verb, kind.path(namespace, name), query, body)

    async def _retried(
        self, flow: asyncio.Semaphore, verb: str, path: str, query: Query, body: Body, *, form: _Form = _WHOLE
    ) -> Document:
        """Send a request until there is a usable answer."""
        wanted = {key: value for key, value in (query or {}).items() if value}
        url = f"{self._login.server}{quote(path)}" + (f"?{urlencode(wanted)}" if wanted else "")
        loop = asyncio.get_running_loop()
        spent = 0.0  # seconds in requests; tenacity counts the pauses between them, as idle_for
        retry_after = 0.0
        problem = "no answer"
        backoff = wait_exponential(FIRST_PAUSE_SECONDS, max=MAX_PAUSE_SECONDS)
        retrying = AsyncRetrying(
            retry=retry_always,
            wait=lambda state: max(backoff(state) * random.uniform(0.5, 1.0), retry_after),  # noqa: S311 - jitter
            stop=lambda state: spent + state.idle_for + state.upcoming_sleep >= DEADLINE_SECONDS,
            retry_error_callback=lambda _: None,
        )
        async for attempt in retrying:
            async with flow, self._in_flight:
                began = loop.time()
                left = DEADLINE_SECONDS - spent - attempt.retry_state.idle_for
                status, headers, answer = await self._try(verb, url, body, form, min(left, TRY_SECONDS))
            if 200 <= status < 300:
                return answer
            # A timeout has no message, so report the previous failure.
            fallback = f"{METHODS[verb]} {path}: status {status}" if status else problem
            problem = text(answer.get("message"))[:MAX_MESSAGE] or fallback
            is_transient = status in (0, HTTPStatus.TOO_MANY_REQUESTS) or status >= HTTPStatus.INTERNAL_SERVER_ERROR
            if not is_transient:
                raise ApiRefusedError(problem, status=status, reason=text(answer.get("reason")))
            spent = spent + loop.time() - began
            retry_after = _retry_after(headers)
            attempt.retry_state.set_result(status)  # tenacity would keep an exception, and so the body, alive
        raise ApiUnavailableError(f"{METHODS[verb]} {path}: {problem}")

    async def _try(self, verb: str, url: str, body: Body, form: _Form, seconds: float) -> Response:
        try:
            async with asyncio.timeout(seconds):
                response = await self._send(verb, url, body, form)
                status, _, _ = response
                if status == HTTPStatus.UNAUTHORIZED:  # the credentials may have expired
                    if not self._has_own_session:
                        await self._login.renew()
                    return await self._send(verb, url, body, form)
                return response
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            metrics.REQUESTS.labels(verb, "none").inc()
            return 0, {}, {"message": f"{type(error).__name__}: {error}" if str(error) else ""}

    async def _send(self, verb: str, url: str, body: Body, form: _Form) -> Response:
        content = "application/json-patch+json" if verb == "patch" else "application/json"
        headers = {"Accept": form.media_type, "Content-Type": content, "User-Agent": "fedjob-operator"}
        if not self._has_own_session:
            headers |= await self._login.authorization()
        elif self._client.rest_client.pool_manager is None:  # a session needs the running loop
            self._client.rest_client.pool_manager = self._login.open_session()
        # Not aiohttp's own total limit: it swallows a cancellation in the same iteration of the loop.
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_SECONDS)
        response = await self._client.call_api(
            METHODS[verb], url, header_params=headers, body=body, _request_timeout=timeout
        )
        try:
            raw = await response.read()  # type: ignore[no-untyped-call] # as above
        finally:
            response.response.close()  # after a complete body the connection is in the pool already
        metrics.REQUESTS.labels(verb, str(response.status)).inc()
        return response.status, response.headers, _document(raw, form.levels)


def _document(raw: bytes | None, levels: int) -> Document:
    """Parse a body; anything but a JSON object, such as a proxy's error page, counts as an empty one."""
    try:
        return as_object(json.loads(cut(raw or b"{}", levels)))  # `cut` removes what is nested too deeply
    except ValueError:
        return {}


def _retry_after(headers: Mapping[str, Any]) -> float:
    """Return the seconds in ``Retry-After``; 0 if it is missing, a date, or has more than five digits."""
    value = str(headers.get("Retry-After", ""))
    return float(value) if value.isascii() and value.isdigit() and len(value) < 6 else 0.0
