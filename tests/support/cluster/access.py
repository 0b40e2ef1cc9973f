"""API server access for tests: an identity, its kubeconfig, and plain JSON requests."""

import json
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlencode

import aiohttp
import urllib3

from tests.support.waiting import wait_until

Document = dict[str, Any]

JSON = "application/json"
MERGE = "application/merge-patch+json"
CALL_SECONDS = 30.0

PREFIXES = {
    "federatedjobs": "/apis/fedjob.dev/v1alpha1",
    "federations": "/apis/fedjob.dev/v1alpha1",
    "customresourcedefinitions": "/apis/apiextensions.k8s.io/v1",
    "networkpolicies": "/apis/networking.k8s.io/v1",
    "deployments": "/apis/apps/v1",
    "jobs": "/apis/batch/v1",
    "poddisruptionbudgets": "/apis/policy/v1",
    "leases": "/apis/coordination.k8s.io/v1",
    "roles": "/apis/rbac.authorization.k8s.io/v1",
    "rolebindings": "/apis/rbac.authorization.k8s.io/v1",
    "clusterroles": "/apis/rbac.authorization.k8s.io/v1",
    "clusterrolebindings": "/apis/rbac.authorization.k8s.io/v1",
}
"""API groups of the resources that tests use. All others are in the core group."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """The address of an API server and the caller's credentials."""

    url: str
    token: str
    ca: Path | None
    """CA certificate; ``None`` for a plain HTTP proxy in front of the server."""

    def at(self, url: str) -> Self:
        """Return the same identity, routed through a plain HTTP proxy."""
        return replace(self, url=url, ca=None)

    def who(self, token: str) -> Self:
        """Return another identity for the same server."""
        return replace(self, token=token)

    @property
    def headers(self) -> dict[str, str]:
        """The authentication headers."""
        return {"Authorization": f"Bearer {self.token}"}

    def tls(self) -> ssl.SSLContext | None:
        """Return the TLS context, or ``None`` without TLS."""
        return ssl.create_default_context(cafile=str(self.ca)) if self.ca else None

    def session(self, **options: Any) -> aiohttp.ClientSession:
        """Create a session that trusts the server and has no total timeout."""
        connector = aiohttp.TCPConnector(ssl=self.tls() or True, limit=0)
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=10)
        return aiohttp.ClientSession(connector=connector, timeout=timeout, **options)

    def kubeconfig(self, file: Path, namespace: str = "default") -> Path:
        """Write a kubeconfig of this identity."""
        cluster: Document = {"server": self.url}
        if self.ca:
            cluster["certificate-authority"] = str(self.ca)
        document = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": namespace}}],
            "current-context": "test",
        }
        file.write_text(json.dumps(document), encoding="utf-8")  # JSON is YAML
        return file


class ApiError(Exception):
    """The API server refused.

    Args:
        code: HTTP status.
        body: The Status object, or the body returned instead.
    """

    def __init__(self, code: int, body: Document) -> None:
        super().__init__(f"{code} {body.get('reason', '')}: {body.get('message', body)}")
        self.code = code
        self.body = body


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """A response from the API server, successful or not."""

    status: int
    body: Any
    """The JSON document, or text."""

    @property
    def message(self) -> str:
        """The error message."""
        return str(self.body.get("message", "")) if isinstance(self.body, dict) else str(self.body)

    def ok(self) -> Any:
        """Return the body of a successful response.

        Raises:
            ApiError: The request failed.
        """
        if self.status >= 400:
            raise ApiError(self.status, self.body if isinstance(self.body, dict) else {"message": str(self.body)})
        return self.body


def path(resource: str, namespace: str | None = None, name: str | None = None, sub: str | None = None) -> str:
    """Path of a resource: ``path("pods", "default", "x", "status")``."""
    parts = [PREFIXES.get(resource, "/api/v1")]
    if namespace is not None:
        parts.append(f"namespaces/{namespace}")
    parts.append(resource)
    parts.extend(part for part in (name, sub) if part is not None)
    return "/".join(parts)


class Api:
    """A blocking, thread-safe API server client.

    Args:
        access: Address and credentials.
    """

    def __init__(self, access: Access) -> None:
        self.access = access
        self._pool = urllib3.PoolManager(maxsize=8, ssl_context=access.tls(), retries=False, timeout=CALL_SECONDS)

    def close(self) -> None:
        """Close the connections."""
        self._pool.clear()

    def request(self, method: str, where: str, body: Any = None, *, content_type: str = JSON) -> Answer:
        """Make a call; ``where`` is the path with its query."""
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": content_type, **self.access.headers}
        answer = self._pool.request(method, f"{self.access.url}{where}", body=data, headers=headers)
        is_json = answer.headers.get("Content-Type", "").startswith(JSON)
        return Answer(status=answer.status, body=answer.json() if is_json else answer.data.decode(errors="replace"))

    def call(self, method: str, where: str, body: Any = None, *, kind: str = JSON, **query: str) -> Document:
        """Make a call and return its JSON.

        Raises:
            ApiError: The request failed.
        """
        url = where + (f"?{urlencode(query)}" if query else "")

        def served() -> Answer | None:
            # Some time after a change of a CRD, the server answers 429 until it has filled its cache again.
            answer = self.request(method, url, body, content_type=kind)
            return None if answer.status == 429 and "initializing" in answer.message else answer

        document: Document = wait_until(served, f"the cache for {where}").ok()
        return document

    def create(self, resource: str, namespace: str | None, body: Mapping[str, Any], **query: str) -> Document:
        """POST an object."""
        return self.call("POST", path(resource, namespace), body, **query)

    def get(self, resource: str, namespace: str | None, name: str) -> Document:
        """GET an object."""
        return self.call("GET", path(resource, namespace, name))

    def find(self, resource: str, namespace: str | None, name: str) -> Document | None:
        """GET an object, or return ``None`` if it does not exist."""
        try:
            return self.get(resource, namespace, name)
        except ApiError as error:
            if error.code == 404:
                return None
            raise

    def list(self, resource: str, namespace: str | None = None, **query: str) -> list[Document]:
        """GET the objects of a kind."""
        items: list[Document] = self.call("GET", path(resource, namespace), **query)["items"]
        return items

    def patch(
        self, resource: str, namespace: str | None, name: str, body: Mapping[str, Any], sub: str | None = None
    ) -> Document:
        """Merge-patch an object or one of its subresources."""
        return self.call("PATCH", path(resource, namespace, name, sub), body, kind=MERGE)

    def delete(self, resource: str, namespace: str | None, name: str, **options: Any) -> None:
        """DELETE an object if it exists."""
        try:
            self.call("DELETE", path(resource, namespace, name), options or None)
        except ApiError as error:
            if error.code != 404:
                raise
