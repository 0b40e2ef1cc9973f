"""Send requests to a Kubernetes API server, and turn its refusals into errors with a remedy.

Every command with ``--namespace`` goes through a `Cluster`, which logs in on first use.
"""

import json
import re
import shlex
import weakref
from base64 import b64decode
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cached_property
from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urlencode

from pydantic import ValidationError
from typing_extensions import override

from fedjob._errors import ClusterError
from fedjob._local.http import error_detail
from fedjob._observer import observer, warn
from fedjob_operator._adapters.kube.documents import FEDERATIONS, JOBS, PODS, SECRETS, Kind
from fedjob_operator._api.problems import path_of
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._kubernetes.errors import ApiUnavailableError, LoginError
from fedjob_protocol._kubernetes.retries import is_transient

if TYPE_CHECKING:
    from urllib3 import BaseHTTPResponse

    from fedjob_protocol._kubernetes.client import BlockingClient

UNREACHABLE: Final = "Unreachable"
"""Reason of a transient error, after which the request can be repeated."""
RESOURCE: Final = "federatedjobs.fedjob.dev"
"""Full name of the resource; other projects use the same kind."""
WITHOUT_FEDERATIONS: Final = "this cluster does not know federations; install or upgrade the chart with both its CRDs"
ANSWER_SECONDS: Final = 30
"""Timeout of the API server."""

_FORBIDDEN: Final = re.compile(
    r'cannot (\w+) resource "([^"]+)" in API group "[^"]*" (?:in the namespace "([^"]+)"|at the cluster scope)'
)
NO_PERMISSION: Final = "you need permission to "
"""Start of the message about a missing permission."""
ASK_ADMINISTRATOR: Final = "; ask your cluster's administrator"


class Cluster:
    """One namespace of one cluster; ``None`` means the current one. Methods raise `ClusterError`."""

    named_context: str | None = None
    """The context that the user asked for; commands in hints repeat it."""

    def __init__(
        self, *, namespace: str | None = None, context: str | None = None, kubeconfig: str | None = None
    ) -> None:
        self.namespace = namespace
        self.context = context
        self._kubeconfig = kubeconfig
        self.named_context = context

    @override
    def __getstate__(self) -> dict[str, object]:
        """Leave the connections and credentials out of a pickle; its reader logs in again."""
        return {name: value for name, value in vars(self).items() if name != "_client"}

    @cached_property
    def _client(self) -> "BlockingClient":
        from fedjob_protocol._kubernetes.client import BlockingClient  # noqa: PLC0415 - slow; not for local runs
        from fedjob_protocol._kubernetes.kubeconfig import find_login  # noqa: PLC0415 - the same

        with _cluster_errors():
            login = find_login(self._kubeconfig, self.context)
        if login.context:  # a later login must not follow a change of the current context
            self._kubeconfig = login.files
            self.context = login.context
        client = BlockingClient(login, f"fedjob/{__version__}")
        weakref.finalize(self, client.close)
        return client

    @cached_property
    def current_namespace(self) -> str:
        """The namespace of all requests."""
        return self.namespace or self._client.login.namespace

    @property
    def current_context(self) -> str | None:
        """The context of all requests; ``None`` for the ServiceAccount of this pod."""
        return self._client.login.context

    @property
    def location(self) -> str:
        """Context and namespace, for questions and answers."""
        cluster = f"context {self.current_context}" if self.current_context else "the cluster of this pod"
        return f"{cluster}, namespace {self.current_namespace}"

    def path(self, kind: Kind, name: str = "", *, everywhere: bool = False) -> str:
        """Return the path of an object, or of all objects of a kind."""
        return kind.path(None if everywhere else quote(self.current_namespace, safe=""), quote(name, safe=":"))

    def job(self, name: str) -> FederatedJob:
        """Read a job."""
        return parse_job(self.request("GET", self.path(JOBS, name)))

    def job_names(self) -> list[str]:
        """Return the names of all jobs."""
        return [item["metadata"]["name"] for item in self.items(self.path(JOBS))]

    def pods(self, selector: str) -> list[Document]:
        """Return the pods that a label selector matches."""
        return self.items(self.path(PODS), labelSelector=selector)

    def token(self, secret: str) -> str:
        """Return the token in a Secret."""
        return b64decode(self.request("GET", self.path(SECRETS, secret))["data"]["token"]).decode()

    def items(self, path: str, **query: str) -> list[Document]:
        """Return the objects below a path."""
        return list(self.request("GET", path, **query).get("items") or ())

    def create(self, kind: Kind, document: Document, *, dry_run: bool = False) -> Document:
        """Create an object. Fields that the cluster does not know are an error."""
        query = {"dryRun": "All"} if dry_run else {}
        return self.request("POST", self.path(kind), document, fieldValidation="Strict", **query)

    def request(self, method: str, path: str, body: Document | None = None, /, **query: str) -> Document:
        """Send a document, for PATCH as a merge patch, and return the answer."""
        headers = {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        data = None if body is None else json.dumps(body).encode()
        url = f"{path}?{urlencode(query)}" if query else path
        with self.stream(method, url, data, headers) as response:
            return parsed(response.read())

    @contextmanager
    def stream(
        self,
        method: str,
        url: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        *,
        seconds: float | None = ANSWER_SECONDS,
    ) -> Iterator["BaseHTTPResponse"]:
        """Yield a successful answer before its body is read; ``seconds`` is the longest wait for its next bytes."""
        client = self._client
        with _cluster_errors(), ExitStack() as stack:
            client.login.credentials()  # a plugin may ask the user questions, which the spinner would overwrite
            with observer().waiting("waiting for the cluster"):
                request = client.stream(method, url, body, headers or {}, connect=ANSWER_SECONDS, read=seconds)
                response = stack.enter_context(request)
            if response.status == HTTPStatus.UNAUTHORIZED and not client.login.sends_credentials:
                message = f"{client.login.route} asks for credentials, which are only sent with TLS; use https://"
                raise ClusterError(message, reason="Unauthorized")
            if response.status >= HTTPStatus.MULTIPLE_CHOICES:
                raise _refusal(url, response.status, response.read(1 << 16), self.location)
            for warning in response.headers.getlist("Warning"):
                warn(f"warning: {warning.removeprefix('299 - ')}")
            yield response


def cluster_options(cluster: Cluster | None) -> str:
    """Return the options that a command in a hint needs to reach the same place."""
    if cluster is None:
        return ""
    context = ["--context", cluster.named_context] if cluster.named_context else []
    return f" {shlex.join(['--namespace', cluster.current_namespace, *context])}"


@contextmanager
def _cluster_errors() -> Iterator[None]:
    try:
        yield
    except LoginError as error:
        raise ClusterError(str(error), reason="NoLogin", remedy=error.remedy) from error
    except ApiUnavailableError as error:
        raise ClusterError(f"{error}; check your kubeconfig and the network", reason=UNREACHABLE) from error


def _refusal(url: str, status: int, raw: bytes, location: str) -> ClusterError:
    try:
        answer = parsed(raw)
    except ClusterError:
        answer = {}
    message = with_permission(str(answer.get("message") or error_detail(raw, status)))
    is_ours_missing = status == HTTPStatus.NOT_FOUND and url.startswith(f"/{JOBS.prefix}")
    if is_ours_missing and not answer.get("details"):  # the details name a missing object, so here the CRD is missing
        message = f"the cluster has no {RESOURCE}; install the Helm chart, and check it with `fedjob doctor`"
        if re.match(f"/{FEDERATIONS.prefix}/namespaces/[^/]+/{FEDERATIONS.plural}", url):
            message = WITHOUT_FEDERATIONS
        return ClusterError(message, reason="NotInstalled")
    if is_ours_missing:
        message = f"{message} in {location}"
    if status == HTTPStatus.UNAUTHORIZED:
        message = f"the cluster does not accept your credentials ({message}); log in again"
    return ClusterError(message, reason=UNREACHABLE if is_transient(status) else str(answer.get("reason", "")))


def parsed(text: bytes) -> Document:
    """Parse a JSON object of the API server.

    Raises:
        FedjobError: If it is something else.
    """
    try:
        document = json.loads(text)
    except ValueError:
        document = None
    if not isinstance(document, dict):
        raise ClusterError(f"expected JSON from the API server, but got {text.decode(errors='replace')[:100]!r}")
    return document


def parse_job(document: Document) -> FederatedJob:
    """Parse a job of the API server; raise `ClusterError` if this version does not understand it."""
    with understood("job"):
        return FederatedJob.from_document(document)


@contextmanager
def understood(kind: str) -> Iterator[None]:
    """Raise `ClusterError` if the block cannot validate an object of a kind."""
    try:
        yield
    except ValidationError as error:
        first = error.errors()[0]
        raise ClusterError(f"this version cannot read the {kind}: {path_of(first['loc'])}: {first['msg']}") from error


def with_permission(message: str) -> str:
    """Return an error message of the API server, or the missing permission if that is the reason."""
    if not (missing := _FORBIDDEN.search(message)):
        return message
    verb, resource, namespace = missing.groups()
    place = f"namespace {namespace}" if namespace else "the whole cluster"
    return f"{NO_PERMISSION}{verb} {resource} in {place}{ASK_ADMINISTRATOR}"
