"""The operator's requests to the Kubernetes API server, with deadlines and limited concurrency.

A *flow* is all requests with the same verb, kind and namespace.
"""

import asyncio
import json
import os
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final
from urllib.parse import quote, urlencode
from weakref import WeakValueDictionary

import aiohttp

from fedjob_operator._adapters import metrics
from fedjob_operator._adapters.kube.documents import Kind, meta, name_of, text
from fedjob_operator._adapters.kube.nesting import MAX_DEPTH, cut
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_protocol._kubernetes import retries
from fedjob_protocol._kubernetes.errors import ApiRefusedError, LoginError
from fedjob_protocol._kubernetes.kubeconfig import find_login
from fedjob_protocol._kubernetes.login import SERVICE_ACCOUNT, AccountLogin, Login, is_in_pod
from fedjob_protocol._kubernetes.session import open_session

DEADLINE_SECONDS: Final = 15.0
"""Time limit of a request, including all retries, but not the time that it is queued.

Otherwise a long queue would send every request just before its limit, cancel it, and never get shorter.
"""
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
"""Status, headers and body."""


async def log_in(kubeconfig: str | None, context: str | None) -> Login:
    """Log in as kubectl would; in a pod, as its ServiceAccount unless a kubeconfig or context is named.

    Raises:
        LoginError: There are no usable credentials.
    """
    is_named = kubeconfig or context or os.environ.get("KUBECONFIG")
    uses_account = is_in_pod() and not is_named
    login = AccountLogin(SERVICE_ACCOUNT, os.environ) if uses_account else find_login(kubeconfig, context)
    if login.proxy and login.proxy.url.startswith("socks"):  # aiohttp has none
        raise LoginError(f"the operator cannot reach {login.route}; use an HTTP proxy, or run it in the cluster")
    login.credentials()
    return login


class KubeClient:
    """Client of the API server.

    Requests are retried, since all are idempotent by names, unique ids or resource versions.
    Methods raise `ApiUnavailableError` without a usable answer in time, and `ApiRefusedError` after a refusal.
    """

    def __init__(self, login: Login, *, at_once: int = 20) -> None:
        self._login = login
        self._session: aiohttp.ClientSession | None = None
        self._in_flight = asyncio.Semaphore(at_once)
        self._flows = WeakValueDictionary[tuple[str, Kind | None, str | None], asyncio.Semaphore]()

    async def close(self) -> None:
        """Close the connections."""
        if self._session:
            await self._session.close()

    async def get(self, kind: Kind, namespace: str, name: str) -> Document | None:
        """Return an object, or ``None`` if it does not exist."""
        try:
            return await self._request("get", kind, namespace, name)
        except ApiRefusedError as error:
            if error.is_absent:
                return None
            raise

    async def read(self, path: str) -> Document:
        """Return a document of the server that is not an object, such as the OpenAPI that every account may read."""
        flow = self._flows.setdefault(("get", None, None), asyncio.Semaphore(FLOW_LIMIT))
        return await self._retried(flow, "get", path, query=None, body=None)

    async def list(
        self, kind: Kind, namespace: str | None, *, labels: str = "", fields: str = "", limit: int | None = None
    ) -> list[Document]:
        """Return the current objects of a namespace, or of all namespaces, that match the selectors, up to a limit."""
        query = {"limit": str(limit or PAGE), "labelSelector": labels, "fieldSelector": fields}
        if limit is not None:
            return entries((await self._request("list", kind, namespace, query=query)).get("items"))
        return [item async for item in self._items(kind, namespace, query, _WHOLE)]

    def list_metadata(
        self, kind: Kind, namespace: str | None, *, labels: str = "", page: int
    ) -> AsyncIterator[Document]:
        """Yield objects as `list` returns them, but only with their metadata, and with one page in memory at a time."""
        return self._items(kind, namespace, {"limit": str(page), "labelSelector": labels}, _METADATA)

    async def _items(
        self, kind: Kind, namespace: str | None, query: dict[str, str], form: _Form
    ) -> AsyncIterator[Document]:
        flow = self._flows.setdefault(("list", kind, namespace), asyncio.Semaphore(FLOW_LIMIT))
        while True:
            answer = await self._retried(flow, "list", kind.path(namespace), query, body=None, form=form)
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

    async def patch(self, kind: Kind, namespace: str, name: str, changes: Document) -> Document:
        """Apply a JSON merge patch; return the new version."""
        return await self._request("patch", kind, namespace, name, body=changes)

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
        tries = retries.Tries(METHODS[verb], path, DEADLINE_SECONDS)
        while True:
            async with flow, self._in_flight:
                began = loop.time()
                status, headers, answer = await self._try(verb, url, body, form, tries.seconds)
            if 200 <= status < 300:
                return answer
            await asyncio.sleep(tries.pause_after(status, headers, answer, loop.time() - began))

    async def _try(self, verb: str, url: str, body: Body, form: _Form, seconds: float) -> Response:
        try:
            async with asyncio.timeout(seconds):
                response = await self._send(verb, url, body, form)
                status, _, _ = response
                if status == HTTPStatus.UNAUTHORIZED:  # the credentials may have expired
                    return await self._send(verb, url, body, form)
                return response
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            metrics.REQUESTS.labels(verb, "none").inc()
            return retries.NO_ANSWER, {}, {"message": f"{type(error).__name__}: {error}" if str(error) else ""}

    async def _send(self, verb: str, url: str, body: Body, form: _Form) -> Response:
        content = "application/json"
        if verb == "patch":
            content = "application/json-patch+json" if isinstance(body, list) else "application/merge-patch+json"
        headers = {"Accept": form.media_type, "Content-Type": content, "User-Agent": "fedjob-operator"}
        if self._session is None:  # a session needs the running loop
            self._session = open_session(self._login)
        # Not aiohttp's own total limit: it swallows a cancellation in the same iteration of the loop.
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=retries.CONNECT_SECONDS)
        data = None if body is None else json.dumps(body)
        response = await self._session.request(METHODS[verb], url, headers=headers, data=data, timeout=timeout)
        try:
            raw = await response.read()
        finally:
            response.close()  # after a complete body the connection is in the pool already
        metrics.REQUESTS.labels(verb, str(response.status)).inc()
        return response.status, response.headers, _document(raw, form.levels)


def _document(raw: bytes | None, levels: int) -> Document:
    """Parse a body; anything but a JSON object, such as a proxy's error page, counts as an empty one."""
    try:
        return as_object(json.loads(cut(raw or b"{}", levels)))  # `cut` removes what is nested too deeply
    except ValueError:
        return {}
