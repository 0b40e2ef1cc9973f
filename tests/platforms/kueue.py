"""Kueue's controller with its webhooks, as a process on loopback."""

import json
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml

from tests.platforms.tools import CACHE, go_build, go_module
from tests.support.certificates import make_certificate
from tests.support.cluster.access import Document, path
from tests.support.cluster.apiserver import ApiServer
from tests.support.cluster.daemons import Daemon
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

VERSION = "v0.17.8"
API = "/apis/kueue.x-k8s.io/v1beta2"
NAMESPACE = "kueue-system"


@contextmanager
def running_kueue(server: ApiServer, folder: Path) -> Iterator[Daemon]:
    """Build Kueue once, install it, and wait until its webhooks answer."""
    source = go_module(f"sigs.k8s.io/kueue@{VERSION}")
    program = go_build(source / "cmd/kueue", CACHE / f"kueue-{VERSION}")
    port = free_port()
    make_certificate(folder, "tls")
    _install_crds(server, source, port)
    # Kueue starts only after it has written a certificate for its Service here. It serves ours, from `certDir`.
    server.create_namespace(NAMESPACE)
    server.request("POST", path("secrets", NAMESPACE), {"metadata": {"name": "kueue-webhook-server-cert"}}).ok()
    config, webhooks = folder / "config.json", folder / "webhooks.yaml"
    config.write_text(json.dumps(_configuration(folder, port)))
    webhooks.write_text(yaml.safe_dump_all(_webhooks(source, folder / "tls.crt", port)))
    server.apply(webhooks)
    variables = {"KUBECONFIG": str(server.kubeconfig(folder / "kubeconfig"))}
    daemon = Daemon.start([program, f"--config={config}"], folder / "kueue.log", environment=variables)

    def answers() -> bool:
        assert daemon.is_running, daemon.tail()
        metadata = {"name": "probe", "labels": {"kueue.x-k8s.io/queue-name": "probe"}}
        pod = {"metadata": metadata, "spec": {"containers": [{"name": "probe", "image": "probe"}]}}
        answer = server.request("POST", path("pods", "default") + "?dryRun=All", pod)
        return answer.status == 201 and "schedulingGates" in answer.body["spec"]

    try:
        wait_until(answers, lambda: f"Kueue's webhooks:\n{daemon.tail()}", pause=0.5)
        yield daemon
    finally:
        server.kubectl("delete", "-f", webhooks)
        daemon.stop()


def _install_crds(server: ApiServer, source: Path, port: int) -> None:
    for file in sorted((source / "config/components/crd/bases").iterdir()):
        crd = yaml.load(file.read_bytes(), yaml.CSafeLoader)
        # With one version the conversion webhook is never called, but Kueue requires its entry.
        crd["spec"]["versions"] = [version for version in crd["spec"]["versions"] if version["storage"]]
        webhook = {"conversionReviewVersions": ["v1"], "clientConfig": {"url": f"https://127.0.0.1:{port}/convert"}}
        crd["spec"]["conversion"] = {"strategy": "Webhook", "webhook": webhook}
        server.request("POST", path("customresourcedefinitions"), crd).ok()
        where = f"{API}/{crd['spec']['names']['plural']}"
        wait_until(lambda where=where: server.request("GET", where).status == 200, where)


def _webhooks(source: Path, certificate: Path, port: int) -> Iterator[Document]:
    for document in yaml.safe_load_all((source / "config/components/webhook/manifests.yaml").read_bytes()):
        hooks = [hook for hook in document["webhooks"] if hook["rules"][0]["apiGroups"][0] in {"", "kueue.x-k8s.io"}]
        for hook in hooks:
            url = f"https://127.0.0.1:{port}{hook['clientConfig']['service']['path']}"
            hook["clientConfig"] = {"url": url, "caBundle": b64encode(certificate.read_bytes()).decode()}
        yield document | {"webhooks": hooks}


def _configuration(folder: Path, port: int) -> Document:
    return {
        "apiVersion": "config.kueue.x-k8s.io/v1beta2",
        "kind": "Configuration",
        "namespace": NAMESPACE,
        "webhook": {"host": "127.0.0.1", "port": port, "certDir": str(folder)},
        "health": {"healthProbeBindAddress": "0"},
        "metrics": {"bindAddress": "0"},
        "leaderElection": {"leaderElect": False},
        "featureGates": {"VisibilityOnDemand": False},
        "integrations": {"frameworks": ["pod"]},
    }
