"""Authorities, servers and proxies on loopback that record who arrives, and kubeconfigs for them."""

import json
import os
import select
import socket
import ssl
from base64 import b64decode, b64encode, urlsafe_b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from ipaddress import ip_address
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from threading import Thread
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from typing_extensions import override

from fedjob_protocol._http.threaded_server import Handler
from fedjob_protocol._runtime.process import utc_now

LOOPBACK = "127.0.0.1"
UNEXEMPT = "0.0.0.0"
"""Reaches the servers on loopback, but is not exempt from the proxies of the environment."""
EXEC_V1 = "client.authentication.k8s.io/v1"
DISCOVERY = {
    "api": {"kind": "APIVersions", "versions": ["v1"]},
    "apis": {"kind": "APIGroupList", "groups": []},
    "v1": {"groupVersion": "v1", "resources": [{"name": "pods", "namespaced": True, "kind": "Pod", "verbs": ["list"]}]},
    "pods": {"apiVersion": "v1", "kind": "PodList", "items": []},
}


def encoded(text: str) -> str:
    """Return a value for the fields that end in ``-data``."""
    return b64encode(text.encode()).decode()


def id_token(expiry: int) -> str:
    """Return an unsigned JSON Web Token."""
    return f"e30.{urlsafe_b64encode(json.dumps({'exp': expiry}).encode()).decode().rstrip('=')}.c2ln"


class Certificate:
    """A certificate with its key. Without ``hosts`` it is an authority; ``lacks`` names extensions to leave out."""

    def __init__(
        self,
        name: str,
        issuer: "Certificate | None" = None,
        hosts: list[str] | None = None,
        *,
        lacks: str = "",
        days: int = 1,
    ) -> None:
        self.secret: ec.EllipticCurvePrivateKey = ec.generate_private_key(ec.SECP256R1())
        self.name: x509.Name = x509.Name.from_rfc4514_string(f"CN={name}")
        issuer, public, end = issuer or self, self.secret.public_key(), utc_now() + timedelta(days)
        extensions: list[x509.ExtensionType] = [x509.BasicConstraints(hosts is None, None)]
        if lacks != "usage":
            extensions.append(x509.KeyUsage(True, False, False, False, False, hosts is None, False, False, False))
        if lacks != "identifiers":
            extensions.append(x509.SubjectKeyIdentifier.from_public_key(public))
            extensions.append(x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer.secret.public_key()))
        if hosts:
            names = [x509.IPAddress(ip_address(host)) if host[0].isdigit() else x509.DNSName(host) for host in hosts]
            extensions.append(x509.SubjectAlternativeName(names))
        builder = x509.CertificateBuilder(issuer.name, self.name, public, x509.random_serial_number())
        builder = builder.not_valid_before(end - timedelta(3)).not_valid_after(end)
        for extension in extensions:
            builder = builder.add_extension(extension, isinstance(extension, x509.BasicConstraints))
        self.pem = builder.sign(issuer.secret, hashes.SHA256()).public_bytes(Encoding.PEM).decode()
        self.key = self.secret.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


class _Server(ThreadingTCPServer):
    daemon_threads = True
    tls: ssl.SSLContext | None
    name: str
    scene: "Logins"

    @override
    def finish_request(self, request: Any, client_address: Any) -> None:
        try:
            with self.tls.wrap_socket(request, server_side=True) if self.tls else request as connection:
                super().finish_request(connection, client_address)
        except OSError:  # the client has refused the certificate, or left
            return


class _Api(Handler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    server: _Server

    def _answer(self) -> None:
        scene, path = self.server.scene, urlsplit(self.path).path
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        peer = self.connection.getpeercert() if self.server.tls else None
        headers = [(unquote(name.lower()), text.encode("latin-1").decode()) for name, text in self.headers.items()]
        seen = {
            "server": self.server.name + path.partition("/api")[0],
            "namespace": path.partition("/namespaces/")[2].partition("/")[0],
            "token": self.headers.get("Authorization", "").removeprefix("Bearer ").removeprefix("bearer "),
            "certificate": peer["subject"][0][0][1] if peer else "",
            "acts_as": sorted(f"{name[12:]}={text}" for name, text in headers if name.startswith("impersonate-")),
            "proxy": scene.tunnels.get(self.client_address[1], ""),
        }
        if seen["namespace"]:
            scene.arrivals.append(seen)
        answer = scene.answers.get(path.rpartition("/")[2])
        presented = {seen["token"], seen["certificate"], *parse_qs(body.decode()).get("refresh_token", ())}
        if isinstance(answer, str):
            self.send(307, b"", {"Location": answer})
            return
        status = 401 if presented & scene.revoked else 200 if answer else 404
        self.send(status, json.dumps(answer if status == 200 else {}).encode(), {"Content-Type": "application/json"})

    do_POST = do_PATCH = do_DELETE = do_GET = _answer  # noqa: N815 - called by the base class


class _Proxy(StreamRequestHandler):
    """Speaks HTTP and SOCKS 5, and only connects to the servers of the test."""

    rbufsize, timeout, disable_nagle_algorithm = 0, 30, True
    server: _Server

    @override
    def handle(self) -> None:
        if not (first := self.rfile.read(1)):
            return
        login, host, port, sent = self._socks() if first == b"\5" else self._http(first)
        if port not in self.server.scene.ports or login in self.server.scene.revoked:
            return
        with socket.create_connection((LOOPBACK, port)) as onward:
            self.server.scene.tunnels[onward.getsockname()[1]] = f"{self.server.name} {login}@{host}"
            onward.sendall(sent)
            other = {onward: self.connection, self.connection: onward}
            while (ready := select.select([*other], [], [], self.timeout)[0]) and (data := ready[0].recv(1 << 16)):
                other[ready[0]].sendall(data)

    def _http(self, head: bytes) -> tuple[str, str, int, bytes]:
        while (line := self.rfile.readline()).strip():
            head += line
        method, target = head.decode().split()[:2]
        login = b64decode(head.partition(b"Proxy-Authorization: Basic ")[2].partition(b"\r")[0]).decode()
        url = urlsplit(f"//{target}" if method == "CONNECT" else target)
        if login in self.server.scene.revoked:
            self.wfile.write(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
        elif method == "CONNECT":
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        return login, url.hostname or "", url.port or 0, b"" if method == "CONNECT" else head + b"\r\n"

    def _socks(self) -> tuple[str, str, int, bytes]:
        read, login = self.rfile.read, ""
        has_password = 2 in read(read(1)[0])
        self.wfile.write(b"\5\2" if has_password else b"\5\0")
        if has_password:
            login = (read(read(2)[1]) + b":" + read(read(1)[0])).decode()
            if login in self.server.scene.revoked:
                self.wfile.write(b"\1\1")
                return login, "", 0, b""
            self.wfile.write(b"\1\0")
        host = read(read(1)[0]).decode() if read(4)[3] == 3 else socket.inet_ntoa(read(4))
        port = int.from_bytes(read(2))
        self.wfile.write(b"\5\0\0\1" + bytes(6))
        return login, host, port, b""


class Logins:
    """The servers, files and environment of one test."""

    def __init__(self, folder: Path, stack: ExitStack, patch: pytest.MonkeyPatch) -> None:
        self.folder, self._stack, self._patch = folder, stack, patch
        self.root = Certificate("root")
        self.answers: dict[str, Any] = dict(DISCOVERY)
        """Documents by the end of their path; a text is the target of a redirect."""
        self.arrivals: list[dict[str, Any]] = []
        self.revoked: set[str] = set()
        self.tunnels: dict[int, str] = {}
        self.ports: list[int] = []

    def write(self, name: str, content: Any) -> str:
        """Write a text, or a document as YAML; return the absolute path."""
        file = self.folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(content if isinstance(content, str) else yaml.safe_dump(content), encoding="utf-8")
        return str(file)

    def export(self, **variables: str) -> None:
        """Set environment variables."""
        for name, value in variables.items():
            self._patch.setenv(name, value)

    def use(self, *files: str) -> None:
        """List files in KUBECONFIG."""
        self.export(KUBECONFIG=os.pathsep.join(files))

    def server(self, name: str = "lab", *chain: Certificate, at: str = f"https://{LOOPBACK}") -> str:
        """Start an API server, and return its URL."""
        return self._start(name, _Api, at, chain)

    def proxy(self, before: str = "http://", name: str = "gate") -> str:
        """Start a proxy, and return its URL with this scheme and login."""
        return self._start(name, _Proxy, before + LOOPBACK, ())

    def _start(self, name: str, handler: Any, at: str, chain: tuple[Certificate, ...]) -> str:
        server = self._stack.enter_context(_Server((LOOPBACK, 0), handler))
        server.name, server.scene, server.tls = name, self, None
        if at.startswith("https:"):
            chain = chain or (Certificate(name, self.root, [LOOPBACK, UNEXEMPT, "localhost"]),)
            server.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            server.tls.load_cert_chain(self.write("server.pem", chain[0].key + "".join(each.pem for each in chain)))
            server.tls.load_verify_locations(cadata=self.root.pem)
            server.tls.verify_mode = ssl.CERT_OPTIONAL
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self._stack.callback(server.shutdown)
        self.ports.append(server.server_address[1])
        return f"{at}:{self.ports[-1]}"

    def document(self, name: str = "lab", user: Any = None, namespace: str = "", **cluster: Any) -> dict[str, Any]:
        """Return a kubeconfig in which everything has this name, by default for a new server."""
        cluster = {"certificate_authority_data": encoded(self.root.pem), **cluster}
        cluster["server"] = cluster.get("server") or self.server(name)
        return {
            "current-context": name,
            "contexts": [{"name": name, "context": {"cluster": name, "user": name, "namespace": namespace}}],
            "clusters": [{"name": name, "cluster": {key.replace("_", "-"): item for key, item in cluster.items()}}],
            "users": [{"name": name, "user": {"token": name} if user is None else user}],
        }

    def config(self, name: str = "lab", **settings: Any) -> str:
        """Write such a kubeconfig to NAME/config, and make it the only one in KUBECONFIG."""
        self.use(file := self.write(f"{name}/config", self.document(name, **settings)))
        return file

    def plugin(self, *statuses: dict[str, Any], before: str = "", **settings: Any) -> dict[str, Any]:
        """Return a user whose plugin answers with one status after the other, and then repeats the last."""
        lines = [json.dumps({"apiVersion": EXEC_V1, "kind": "ExecCredential", "status": each}) for each in statuses]
        answers, calls = self.write("answers", "\n".join(lines)), self.write("calls", "")
        script = f"#!/bin/sh -e\n{before}\necho $KUBERNETES_EXEC_INFO >>{calls}\n"
        Path(self.write("lab/plugin", f"{script}head -n $(wc -l <{calls}) {answers} | tail -n 1\n")).chmod(0o700)
        return {"exec": {"apiVersion": EXEC_V1, "command": "./plugin", "interactiveMode": "Never", **settings}}

    def plugin_calls(self) -> list[Any]:
        """Return what the plugin was told in each call, and forget it."""
        calls = [json.loads(line) for line in (self.folder / "calls").read_text(encoding="utf-8").splitlines()]
        self.write("calls", "")
        return calls

    def issued(self, name: str) -> dict[str, str]:
        """Return a plugin's status with a client certificate."""
        certificate = Certificate(name, self.root, [])
        return {"clientCertificateData": certificate.pem, "clientKeyData": certificate.key}

    def oidc(self, token: str, renewed: str, *, is_trusted: bool = True) -> dict[str, Any]:
        """Start an issuer, and return a user of it."""
        issuer = self.server("issuer")
        self.answers["openid-configuration"] = {"token_endpoint": f"{issuer}/token"}
        self.answers["token"] = {"access_token": "unused", "id_token": renewed, "refresh_token": "second"}
        settings = {"idp-issuer-url": issuer, "client-id": "cli", "id-token": token, "refresh-token": "first"}
        settings |= {"idp-certificate-authority-data": encoded(self.root.pem)} if is_trusted else {}
        return {"auth-provider": {"name": "oidc", "config": settings}}


@contextmanager
def isolated_logins(folder: Path) -> Iterator[Logins]:
    """Yield a scene without the kubeconfig, proxies and cluster of this machine."""
    with pytest.MonkeyPatch.context() as patch, ExitStack() as stack:
        for name in [*os.environ]:
            if name.upper().endswith("_PROXY") or name.startswith(("KUBEC", "KUBER", "POD_", "SSL_CERT")):
                patch.delenv(name)
        patch.chdir(folder)
        scene = Logins(folder, stack, patch)
        scene.write("calls", "")
        # Without a server, kubectl would call localhost:8080.
        scene.export(HOME=str(folder), KUBERNETES_MASTER=scene.server("fallback", at=f"http://{LOOPBACK}"))
        yield scene
