"""A blocking client of the Kubernetes API for the agent's own namespace. It never uses a proxy."""

import json
import ssl
from collections.abc import Mapping
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any, Final, TypeAlias
from urllib.parse import urlencode

from fedjob_client.errors import ClientError, SettingsError

Document: TypeAlias = dict[str, Any]

TIMEOUT_SECONDS: Final = 5.0
MAX_ANSWER_BYTES: Final = 16 << 20
_GROUPS: Final = {"jobs": "/apis/batch/v1", "networkpolicies": "/apis/networking.k8s.io/v1"}


class ApiError(ClientError):
    """A request has failed. ``status`` is ``None`` if there was no answer."""

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


class NamespaceApi:
    """The objects of one namespace, by the plural of their kind. All methods raise `ApiError`, and may be repeated."""

    def __init__(self, service_account: Path, environment: Mapping[str, str]) -> None:
        """Raise `SettingsError` outside a pod with a service account."""
        try:
            self._host = environment["KUBERNETES_SERVICE_HOST"]
            self._port = int(environment["KUBERNETES_SERVICE_PORT"])
            self.namespace = (service_account / "namespace").read_text().strip()
            self._tls = ssl.create_default_context(cafile=service_account / "ca.crt")
        except (KeyError, OSError, ValueError) as error:
            remedy = "run the agent with the chart fedjob-site"
            raise SettingsError(f"training pods need Kubernetes' API server ({error!r}); {remedy}") from error
        self._token_file = service_account / "token"

    def get(self, kind: str, name: str) -> Document | None:
        """Return an object, or ``None`` if there is none."""
        answer = self._request("GET", kind, f"/{name}", tolerated=HTTPStatus.NOT_FOUND)
        return None if answer is None else _parsed(answer)

    def find(self, kind: str, **selectors: str) -> list[Document]:
        """Return the objects that match a ``labelSelector`` or a ``fieldSelector``."""
        return _parsed(self._request("GET", kind, query=selectors) or b"").get("items") or []

    def create(self, kind: str, document: Document) -> Document | None:
        """Create an object, and return it as it is stored; ``None`` if it exists already."""
        answer = self._request("POST", kind, body=document, tolerated=HTTPStatus.CONFLICT)
        return None if answer is None else _parsed(answer)

    def delete(self, kind: str, name: str) -> None:
        """Delete an object if it exists, with all that it owns. By default, a Job would leave its pods behind."""
        self._request("DELETE", kind, f"/{name}", {"propagationPolicy": "Background"}, tolerated=HTTPStatus.NOT_FOUND)

    def log(self, pod: str, container: str, lines: int, most_bytes: int) -> str:
        """Return the last lines of a container's output."""
        query = {"container": container, "tailLines": lines, "limitBytes": most_bytes}
        return (self._request("GET", "pods", f"/{pod}/log", query) or b"").decode(errors="replace")

    def _request(
        self,
        method: str,
        kind: str,
        rest: str = "",
        query: Mapping[str, object] | None = None,
        *,
        body: Document | None = None,
        tolerated: int | None = None,
    ) -> bytes | None:
        """Return the body of the answer, or ``None`` for the ``tolerated`` status."""
        path = f"{_GROUPS.get(kind, '/api/v1')}/namespaces/{self.namespace}/{kind}{rest}"
        target = f"{path}?{urlencode(query)}" if query else path
        connection = HTTPSConnection(self._host, self._port, timeout=TIMEOUT_SECONDS, context=self._tls)
        try:
            token = self._token_file.read_text().strip()  # the kubelet replaces it every hour
            headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
            with closing(connection):
                connection.request(method, target, None if body is None else json.dumps(body), headers)
                with connection.getresponse() as response:
                    answer = response.read(MAX_ANSWER_BYTES)
        except (OSError, HTTPException) as error:
            raise ApiError(f"the cluster's API server does not answer: {error}") from error
        if response.status == tolerated:
            return None
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            message = response.reason
            with suppress(ApiError):
                message = _parsed(answer).get("message", message)
            raise ApiError(f"{method} {kind}: {response.status} {message}", response.status)
        return answer


def _parsed(answer: bytes) -> Document:
    try:
        return dict(json.loads(answer))
    except (ValueError, TypeError) as error:
        raise ApiError("the answer of the cluster's API server is incomplete") from error
