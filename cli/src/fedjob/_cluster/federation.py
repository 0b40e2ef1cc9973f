"""Reach the hub of a federation on a cluster, for the commands of ``fedjob federation``.

Requests go through the API server's proxy, with the token from the hub's Secret. Sites are added and removed by editing
``spec.members`` of the resource ``Federation``, which the operator passes on to the hub.
"""

import time
from collections.abc import Callable, Sequence
from typing import Final

from fedjob._cluster.client import Cluster, understood
from fedjob._errors import ClusterError
from fedjob._observer import observer, warn
from fedjob_operator._adapters.kube.documents import FEDERATIONS, PODS
from fedjob_operator._api.federation_resource import ACCEPTED, Federation, HubReason, HubStatus
from fedjob_operator._api.types import ConditionStatus, Document, as_object, entries
from fedjob_operator._validation.privacy import LAST_APPLIED_ANNOTATION
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import TOKEN_HEADER, VERSIONS
from fedjob_protocol._federation.routes import ADMIN_PORT

START_SECONDS: Final = 180.0
"""Timeout for a hub that is starting, or waits for a volume or a node."""
OPERATOR_SECONDS: Final = 30.0
"""Timeout for an operator to see a spec."""
LOOK_SECONDS: Final = 0.2
MAX_CONFLICTS: Final = 10
_TRANSIENT_REASONS: Final = frozenset(
    {HubReason.STARTING, HubReason.UNREACHABLE, Reason.VOLUME_UNAVAILABLE, Reason.UNSCHEDULABLE, Reason.EVICTED}
)


def parse_federation(document: Document) -> Federation:
    """Parse an object of the API server, or raise `ClusterError`."""
    with understood("Federation"):
        return Federation.from_document(document)


def named_federations(job: Document) -> list[str]:
    """Return the federations in the document of a job."""
    groups = entries(as_object(job.get("spec")).get("clientGroups"))
    return [name for group in groups if (name := as_object(group.get("external")).get("federation"))]


class ClusterHub:
    """The way to the hub of a Federation. Methods raise `ClusterError`."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self._has_warned = False

    def load(self) -> Federation:
        """Return the Federation."""
        try:
            return parse_federation(self.cluster.request("GET", self.cluster.path(FEDERATIONS, self.name)))
        except ClusterError as error:
            if error.reason != "NotFound":
                raise
            problem = f"there is no Federation {self.name} in {self.cluster.location}"
            remedy = "apply one there, or find its namespace with `kubectl get federations -A`"
            raise ClusterError(f"{problem}; {remedy}", reason=error.reason) from error

    def request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        """Send a request to the hub's administrative port, and return the body of a successful answer."""
        cluster = self.cluster
        _, hub = self._wait_until_ready()
        headers = {TOKEN_HEADER: cluster.token(hub.secret), **VERSIONS, "Content-Type": "application/json"}
        url = cluster.path(PODS, f"https:{hub.pod}:{ADMIN_PORT}") + f"/proxy{path}"
        with cluster.stream(method, url, body, headers) as answer:
            return answer.read()

    def add_members(self, names: Sequence[str]) -> None:
        """List names in ``spec.members``, and wait until the hub has them."""
        self._edit_members(lambda members: [*dict.fromkeys([*members, *names])])

    def remove_members(self, names: Sequence[str]) -> None:
        """Remove names from ``spec.members``, and wait until the hub has locked them out."""
        self._edit_members(lambda members: [name for name in members if name not in names])

    def _edit_members(self, edit: Callable[[list[str]], list[str]]) -> None:
        """Patch the list of sites until ``edit`` changes nothing. The pass after a patch waits for the hub."""
        for _ in range(MAX_CONFLICTS):
            federation, _hub = self._wait_until_ready()
            listed = federation.spec.members
            # Without a list in the spec, start from the sites that the hub has.
            members = [site.name for site in federation.status.sites] if listed is None else list(listed)
            if (edited := edit(members)) == members:
                return
            # With the version, two commands at once cannot drop each other's sites.
            patch = {"metadata": {"resourceVersion": federation.metadata.resource_version}, "spec": {"members": edited}}
            try:
                self.cluster.request("PATCH", self.cluster.path(FEDERATIONS, self.name), patch)
            except ClusterError as error:
                if error.reason != "Conflict":
                    raise
            else:
                self._warn_of_manifest(federation)
        raise ClusterError(f"another program keeps changing Federation {self.name}; edit spec.members in its manifest")

    def _warn_of_manifest(self, federation: Federation) -> None:
        manifest_lists_sites = '"members":' in federation.metadata.annotations.get(LAST_APPLIED_ANNOTATION, "")
        if manifest_lists_sites and not self._has_warned:
            self._has_warned = True
            remedy = "change your manifest too, since applying it restores its list and locks other sites out"
            warn(f"warning: spec.members of Federation {self.name} has changed; {remedy}")

    def _wait_until_ready(self) -> tuple[Federation, HubStatus]:
        """Wait until the hub runs under the present spec."""
        started = time.monotonic()
        with observer().waiting(f"waiting for the hub of {self.name}"):
            while (federation := self.load()).problem or federation.status.hub is None:
                if time.monotonic() - started >= _patience_seconds(federation):
                    problem = f"the hub of Federation {self.name} is not ready: {federation.problem}"
                    where = f"-n {self.cluster.current_namespace}"
                    raise ClusterError(f"{problem}; see `kubectl describe federation {self.name} {where}`")
                time.sleep(LOOK_SECONDS)
        return federation, federation.status.hub


def _patience_seconds(federation: Federation) -> float:
    """Return how long to wait for a hub that is not ready: not at all, if only the user can remove the cause."""
    accepted = federation.status.condition(ACCEPTED)
    if accepted is None or accepted.observed_generation != federation.metadata.generation:
        return OPERATOR_SECONDS
    if accepted.status is ConditionStatus.TRUE and federation.status.reason in _TRANSIENT_REASONS:
        return START_SECONDS
    return 0.0
