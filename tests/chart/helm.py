"""Calls helm on our chart."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from tests.support.repository import ROOT

Document = dict[str, Any]

CHART = ROOT / "charts/fedjob"
SITE_CHART = ROOT / "charts/fedjob-site"
RELEASE, NAMESPACE = "fedjob", "fedjob-system"
KUBE_VERSION = "1.35.0"
"""Kubernetes version for offline rendering. A helm built from source defaults to an old one."""
SECONDS = 90.0
CRD_FILE = "files/federatedjobs.fedjob.dev.yaml"


class HelmError(Exception):
    """Helm failed. The message contains its output."""


@dataclass(frozen=True, slots=True)
class Rendered:
    """The objects of a chart."""

    documents: tuple[Document, ...]

    def of(self, kind: str) -> list[Document]:
        """Return all objects of a kind."""
        return [document for document in self.documents if document["kind"] == kind]

    def one(self, kind: str, name: str | None = None, namespace: str | None = None) -> Document:
        """Return the only object of a kind, optionally filtered by name and namespace."""
        found = [
            document
            for document in self.of(kind)
            if (name is None or document["metadata"]["name"] == name)
            and (namespace is None or document["metadata"].get("namespace") == namespace)
        ]
        assert len(found) == 1, [(document["kind"], document["metadata"]["name"]) for document in self.documents]
        return found[0]

    def operator(self) -> Document:
        """The operator's container."""
        (container,) = self.one("Deployment")["spec"]["template"]["spec"]["containers"]
        return container


class Helm:
    """Helm.

    Args:
        kubeconfig: Selects the API server. Without it, helm only renders.
    """

    def __init__(self, kubeconfig: Path | None = None) -> None:
        self._kubeconfig = kubeconfig

    def run(self, *arguments: str | Path) -> str:
        """Run helm and return its output.

        Raises:
            HelmError: It failed.
        """
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("HELM_", "KUBE"))}
        environment["KUBECONFIG"] = str(self._kubeconfig or os.devnull)
        done = subprocess.run(
            ["helm", *map(str, arguments)],
            check=False,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env=environment,
            timeout=SECONDS,
        )
        if done.returncode:
            raise HelmError(done.stderr)
        return done.stdout

    def lint(self, **values: Any) -> str:
        """Lint the chart."""
        return self.run("lint", CHART, "--strict", *setting(values))

    def template(self, *flags: str, release: str = RELEASE, namespace: str = NAMESPACE, **values: Any) -> Rendered:
        """Render the chart."""
        kube_version = ("--kube-version", KUBE_VERSION)
        return parse(
            self.run("template", release, CHART, "--namespace", namespace, *kube_version, *flags, *setting(values))
        )

    def install(self, release: str, namespace: str, *flags: str, chart: Path = CHART, **values: Any) -> str:
        """Install the chart without waiting for pods; return the notes."""
        return self.run("install", release, chart, "--namespace", namespace, *flags, *setting(values))

    def upgrade(self, release: str, namespace: str, *flags: str, chart: Path = CHART, **values: Any) -> str:
        """Upgrade the release without waiting for pods; return the notes."""
        return self.run("upgrade", release, chart, "--namespace", namespace, *flags, *setting(values))

    def uninstall(self, release: str, namespace: str) -> str:
        """Remove a release."""
        return self.run("uninstall", release, "--namespace", namespace)


def setting(values: Document) -> Iterable[str]:
    """Return flags that set values; ``__`` stands for a dot."""
    return [
        part
        for name, value in values.items()
        for part in ("--set-json", f"{name.replace('__', '.')}={json.dumps(value)}")
    ]


def parse(text: str) -> Rendered:
    """Parse the objects in a stream of YAML."""
    return Rendered(tuple(document for document in yaml.safe_load_all(text) if document))


def older_chart(folder: Path) -> Path:
    """Copy the chart into a folder, with a CRD that lacks `ttlSecondsAfterFinished`."""
    chart = folder / "older"
    shutil.copytree(CHART, chart)
    crd = yaml.safe_load((chart / CRD_FILE).read_text())
    del spec_of(crd)["ttlSecondsAfterFinished"]
    (chart / CRD_FILE).write_text(json.dumps(crd))
    return chart


def spec_of(crd: dict[str, object]) -> dict[str, object]:
    """Return the schemas of the fields of `spec` in a CRD."""
    (version,) = crd["spec"]["versions"]  # type: ignore[index]
    return version["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]  # type: ignore[no-any-return]
