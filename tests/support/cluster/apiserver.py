"""A real API server for tests: etcd, kube-apiserver and two controllers on ports of 127.0.0.1.

The binaries are where envtest expects them: ``KUBEBUILDER_ASSETS`` names a folder with etcd, kube-apiserver, kubectl
and kube-controller-manager. There is no scheduler and no kubelet: a pod stays as its creator, or a fake kubelet, wrote
it. Calls in plain JSON for other identities are in `tests.support.cluster.access`.

    with ApiServer.start(folder, assets) as server:
        server.apply(ROOT / "crds")
        server.start_controllers()
        server.create_namespace("a")
        token = server.service_account_token("a", "someone")
        kubeconfig = server.kubeconfig(folder / "someone.kubeconfig", token=token, namespace="a")
"""

import os
import secrets
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import pytest
import urllib3

from tests.support.cluster.access import JSON, MERGE, Access, Answer, Api, path
from tests.support.cluster.daemons import Daemon
from tests.support.tcp_ports import free_ports
from tests.support.waiting import wait_until

ASSETS_VARIABLE: Final = "KUBEBUILDER_ASSETS"
BINARIES: Final = ("etcd", "kube-apiserver", "kubectl", "kube-controller-manager")
CONTROLLERS: Final = (
    "garbage-collector-controller,namespace-controller,persistentvolumeclaim-protection-controller,"
    "deployment-controller,replicaset-controller,disruption-controller"
)
"""Controllers that delete orphaned objects, the contents of deleted namespaces and unused claims, that create the
pods of a Deployment, and that count the pods of a PodDisruptionBudget."""

_START_TRIES: Final = 3
"""A free port may be taken before it is used; then others are tried."""


def find_assets() -> Path:
    """Return the folder with the binaries. If it is missing, fail the test."""
    named = os.environ.get(ASSETS_VARIABLE, "")
    missing = [name for name in BINARIES if not named or not (Path(named) / name).is_file()]
    if not missing:
        return Path(named)
    line = f"no API server: {ASSETS_VARIABLE}={named or '(unset)'} is no folder with {', '.join(missing)}"
    pytest.fail(f"{line}; run `make test-api`", pytrace=False)


class StartError(Exception):
    """The API server did not become ready."""


@dataclass(slots=True)
class ApiServer:
    """A running API server and its supporting processes.

    Args:
        folder: Holds logs, certificates and the database.
        assets: Holds the binaries.
        port: Port of the API server on 127.0.0.1.
        admin_token: Token of a member of system:masters.
    """

    folder: Path
    assets: Path
    port: int
    admin_token: str
    programs: dict[str, Daemon] = field(default_factory=dict)
    """Running processes by name, in start order."""
    _api: Api | None = None

    @classmethod
    @contextmanager
    def start(cls, folder: Path, assets: Path) -> Iterator["ApiServer"]:
        """Start etcd and the API server, and stop all programs at the end.

        Args:
            folder: An empty folder for everything that they write; it is kept.
            assets: Folder with the binaries.

        Raises:
            StartError: The API server did not become ready. Includes the tail of its log.
        """
        for attempt in range(1, _START_TRIES + 1):
            etcd, peer, port = free_ports(3)
            server = cls(folder=folder / f"try-{attempt}", assets=assets, port=port, admin_token=secrets.token_hex(16))
            try:
                server._start_etcd(etcd, peer)
                server._start_api_server(etcd)
                server._wait_until_ready()
                break
            except StartError:
                server.stop()
                if attempt == _START_TRIES:
                    raise
        try:
            yield server
        finally:
            server.stop()

    @property
    def url(self) -> str:
        """The address of the API server."""
        return f"https://127.0.0.1:{self.port}"

    @property
    def ca(self) -> Path:
        """The certificate that clients trust."""
        return self._certificates / "apiserver.crt"

    @property
    def _certificates(self) -> Path:
        return self.folder / "certificates"

    def _start_etcd(self, port: int, peer: int) -> None:
        client_url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer}"
        self.folder.mkdir(parents=True)
        self._run(
            "etcd",
            f"--data-dir={self.folder / 'etcd'}",
            f"--listen-client-urls={client_url}",
            f"--advertise-client-urls={client_url}",
            f"--listen-peer-urls={peer_url}",
            f"--initial-advertise-peer-urls={peer_url}",
            f"--initial-cluster=default={peer_url}",
            "--unsafe-no-fsync",
        )

    def _start_api_server(self, etcd: int) -> None:
        tokens = self.folder / "tokens.csv"
        tokens.write_text(f'{self.admin_token},admin,admin,"system:masters"\n', encoding="utf-8")
        # The API server makes itself a certificate; its key signs the tokens of ServiceAccounts, too.
        key = self._certificates / "apiserver.key"
        self._run(
            "kube-apiserver",
            f"--etcd-servers=http://127.0.0.1:{etcd}",
            f"--secure-port={self.port}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            f"--cert-dir={self._certificates}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            "--disable-admission-plugins=ServiceAccount",  # pods need no account, as nothing runs in them
            f"--service-account-issuer={self.url}",
            f"--service-account-signing-key-file={key}",
            f"--service-account-key-file={key}",
            "--service-cluster-ip-range=10.0.0.0/24",
            "--allow-privileged=true",
            "--profiling=false",
        )

    def start_controllers(self) -> None:
        """Start the garbage collector and the namespace controller.

        Install the CRDs first: the garbage collector discovers new resources only every 30 s.
        """
        kubeconfig = self.kubeconfig(self.folder / "controllers.kubeconfig")
        self._run(
            "kube-controller-manager",
            f"--kubeconfig={kubeconfig}",
            f"--controllers={CONTROLLERS}",
            "--leader-elect=false",
            "--secure-port=0",
        )

    def _run(self, name: str, *flags: str) -> None:
        self.programs[name] = Daemon.start([self.assets / name, *flags], self.folder / f"{name}.log")

    def _wait_until_ready(self) -> None:
        def is_ready() -> bool:
            for name, program in self.programs.items():
                if not program.is_running:
                    raise StartError(f"{name} ended by itself:\n{program.tail()}")
            try:
                return self.ca.exists() and self.request("GET", "/readyz").status == 200
            except (OSError, urllib3.exceptions.HTTPError):
                return False  # it does not listen yet

        try:
            wait_until(is_ready, lambda: f"a ready API server:\n{self.logs()}", pause=0.05)
        except AssertionError as error:
            raise StartError(str(error)) from None

    def stop(self) -> None:
        """Stop all programs, the last one first."""
        if self._api:
            self._api.close()
        for program in reversed(self.programs.values()):
            program.stop()

    def logs(self) -> str:
        """Return the tail of every log."""
        return "\n".join(f"== {name} ({program.log})\n{program.tail()}" for name, program in self.programs.items())

    @property
    def access(self) -> Access:
        """The administrator's access."""
        return Access(url=self.url, token=self.admin_token, ca=self.ca)

    def request(self, method: str, path: str, body: Any = None, *, content_type: str = JSON) -> Answer:
        """Make one call as the administrator; ``path`` includes the query."""
        self._api = self._api or Api(self.access)
        return self._api.request(method, path, body, content_type=content_type)

    def kubectl(
        self, *arguments: str | Path, kubeconfig: Path | None = None, stdin: str | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run kubectl and capture its output. The default kubeconfig is the administrator's."""
        config = kubeconfig or self.kubeconfig(self.folder / "admin.kubeconfig")
        environment = {"PATH": os.defpath, "HOME": str(self.folder)}
        return subprocess.run(
            [str(self.assets / "kubectl"), f"--kubeconfig={config}", *map(str, arguments)],
            check=False,
            input=stdin if stdin is not None else "",
            env=environment,
            capture_output=True,
            text=True,
            timeout=120,
        )

    def kubeconfig(self, path: Path, *, token: str | None = None, namespace: str = "default") -> Path:
        """Write a kubeconfig, the administrator's where no token is given, and return its path."""
        return self.access.who(token or self.admin_token).kubeconfig(path, namespace)

    def apply(self, path: Path) -> None:
        """Apply a file or folder with kubectl, and wait until the resources that it defines can be used."""
        done = self.kubectl("apply", "-f", path)
        assert done.returncode == 0, done.stderr
        names = [line.split()[0] for line in done.stdout.splitlines() if line.startswith("customresourcedefinition")]
        for name in names:
            self.until_served(name.partition("/")[2])

    def until_served(self, crd: str) -> None:
        """Wait until the resource that a CRD defines can be used."""
        # kubectl wait fails immediately on a CRD that has no conditions yet.
        self._until_kubectl("wait", "--for=condition=Established", "--timeout=30s", f"crd/{crd}")
        # Objects can be listed: an established definition's storage may still be "(re)initializing".
        self._until_kubectl("get", crd, "--all-namespaces")

    def delete_crds(self, *crds: str) -> None:
        """Delete those of the CRDs that exist, and wait until they are gone."""
        done = self.kubectl("delete", "crd", *crds, "--ignore-not-found", "--wait=false")
        assert done.returncode == 0, done.stderr
        for crd in crds:
            self.until_deleted(crd)

    def until_deleted(self, crd: str) -> None:
        """Wait until a CRD whose deletion was requested is gone.

        The API server's first attempt to delete the objects fails if the resource was never used. On a busy machine
        its retry reads a stale CRD and is dropped, and the next comes after five minutes (crd_finalizer.go of
        Kubernetes 1.35). Any change to the CRD's metadata queues it again at once.
        """
        where = path("customresourcedefinitions", name=crd)

        def is_gone() -> bool:
            answer = self.request("GET", where)
            if answer.status == 404:
                return True
            if any(each["reason"] == "InstanceDeletionFailed" for each in answer.ok()["status"]["conditions"] or ()):
                change = {"metadata": {"annotations": {"test.fedjob.dev/requeue": secrets.token_hex(4)}}}
                self.request("PATCH", where, change, content_type=MERGE)
            return False

        wait_until(is_gone, lambda: f"{crd} is deleted: {self.request('GET', where).body.get('status')}", pause=0.25)

    def _until_kubectl(self, *arguments: str) -> None:
        """Run kubectl repeatedly until it succeeds."""
        wait_until(
            lambda: self.kubectl(*arguments).returncode == 0,
            lambda: f"kubectl {' '.join(arguments)}: {self.kubectl(*arguments).stderr}",
        )

    def create_namespace(self, name: str, labels: Mapping[str, str] | None = None) -> None:
        """Create a namespace."""
        metadata = {"name": name, "labels": dict(labels or {})}
        self.request("POST", "/api/v1/namespaces", {"metadata": metadata}).ok()

    def service_account_token(self, namespace: str, name: str) -> str:
        """Return a token of a ServiceAccount, creating it if needed; bind roles to it as usual."""
        accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        created = self.request("POST", accounts, {"metadata": {"name": name}})
        assert created.status in {201, 409}, created.message
        request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
        return str(self.request("POST", f"{accounts}/{name}/token", request).ok()["status"]["token"])
