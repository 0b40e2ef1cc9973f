"""A site that the chart fedjob-site installs in a new namespace of a real cluster."""

import json
import secrets
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench import ROOT
from tests.support.kubectl import command


@dataclass(frozen=True, slots=True, kw_only=True)
class ChartSite:
    """The agent of such a site."""

    kubeconfig: Path
    namespace: str

    def run(self, program: str, *arguments: object, text: str | None = None) -> str:
        """Run kubectl or helm in the namespace, and return its output."""
        place = "--kubeconfig", self.kubeconfig, "--namespace", self.namespace
        return command(program, *place, *arguments, text=text, seconds=600)

    def command(self, *arguments: object) -> str:
        """Run `fedjob-client` in the agent's pod."""
        return self.run("kubectl", "exec", "deployment/agent", "--", "fedjob-client", *arguments)

    def decide(self, **decisions: object) -> None:
        """Upgrade the release with further decisions."""
        values = json.dumps({"decisions": decisions})
        self.run("helm", "upgrade", "site", ROOT / "charts/fedjob-site", "--reuse-values", "--values", "-", text=values)

    def log(self) -> str:
        """Return the agent's log."""
        return self.run("kubectl", "logs", "deployment/agent")


@contextmanager
def chart_site(
    kubeconfig: Path, image: str, invitation: Path, table: Path, options: Sequence[str], values: Mapping[str, Any]
) -> Iterator[ChartSite]:
    """Install a site that offers a small table as ``patients``, and joins with ``options``; remove it afterwards."""
    site = ChartSite(kubeconfig=kubeconfig, namespace=f"fedjob-bench-{secrets.token_hex(4)}")
    repository, _, tag = image.rpartition(":")
    pod = {
        "image": {"repository": repository, "tag": tag},
        "extraVolumes": [{"name": "data", "configMap": {"name": "data"}}],
        "extraVolumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    joining = {"data": {"patients": f"/data/{table.name}"}, "code": "Ask", "joinArgs": options}
    given = json.dumps({"registry": "", "agent": pod, "training": pod, **joining, **values})
    site.run("kubectl", "create", "namespace", site.namespace)
    try:
        site.run("kubectl", "create", "configmap", "data", "--from-file", table)
        release = "site", ROOT / "charts/fedjob-site", "--set-file", f"invitation={invitation}"
        site.run("helm", "install", *release, "--values", "-", "--wait", text=given)
        yield site
    finally:
        site.run("kubectl", "delete", "namespace", site.namespace, "--wait=false")
