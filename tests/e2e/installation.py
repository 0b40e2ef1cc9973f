"""Installing the chart as a user does."""

import os
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.support.kubectl import Kubectl, command
from tests.support.repository import ROOT

CHART = ROOT / "charts" / "fedjob"
OPERATOR_NAMESPACE = "fedjob-system"
RELEASE = "fedjob"
OPERATOR_SELECTOR = "app.kubernetes.io/name=fedjob-operator"
VALUES = {"operator": "operator.image", "client": "jobs.client.image", "aggregator": "jobs.aggregator.image"}
"""Chart values that set each image."""
RESOURCE_SELECTOR = "app.kubernetes.io/part-of=fedjob,app.kubernetes.io/instance"
CLUSTER_WIDE = "clusterroles,clusterrolebindings,validatingadmissionpolicies,validatingadmissionpolicybindings"
INSTALL_SECONDS = 180
IMAGE_SECONDS = 900


def images(tag: str) -> dict[str, str]:
    """Return the names of our images, by program."""
    return {program: f"fedjob.invalid/{program}:{tag}" for program in ("operator", "client", "aggregator")}


def build_and_load(cluster: str, image: str, folder: Path, **arguments: str) -> None:
    """Build an image from a folder with a Dockerfile and load it onto the nodes.

    Args:
        cluster: Name of the kind cluster.
        image: Image name.
        folder: Build context.
        arguments: Build arguments.
    """
    flags = shlex.split(os.environ.get("DOCKER_BUILD_FLAGS", ""))
    chosen = [word for name, value in arguments.items() for word in ("--build-arg", f"{name}={value}")]
    command("docker", "build", *flags, *chosen, "--tag", image, folder, seconds=IMAGE_SECONDS)
    load(cluster, image)


def load(cluster: str, image: str) -> None:
    """Load an existing image onto the nodes."""
    command("kind", "load", "docker-image", "--name", cluster, image, seconds=IMAGE_SECONDS)


@dataclass(frozen=True, slots=True)
class Installation:
    """One release of the chart."""

    images: Mapping[str, str]
    namespace: str = OPERATOR_NAMESPACE
    release: str = RELEASE
    chart: Path = CHART

    @property
    def kubectl(self) -> Kubectl:
        """Kubectl in the operator's namespace."""
        return Kubectl(self.namespace)

    def install(self, *options: str) -> None:
        """Install or upgrade, and wait until the operator is ready."""
        tags = {program: image.rsplit(":", 1) for program, image in self.images.items()}
        values = [
            word
            for program, (repository, tag) in tags.items()
            for word in ("--set", f"{VALUES[program]}.repository={repository}", "--set", f"{VALUES[program]}.tag={tag}")
        ]
        command(
            "helm",
            "upgrade",
            "--install",
            self.release,
            self.chart,
            "--namespace",
            self.namespace,
            "--create-namespace",
            "--set=registry=",
            *values,
            *options,
            "--wait",
            f"--timeout={INSTALL_SECONDS}s",
            seconds=INSTALL_SECONDS + 30,
        )

    def uninstall(self) -> None:
        """Uninstall the release. The CRD and the jobs remain."""
        command("helm", "uninstall", self.release, "--namespace", self.namespace, "--wait", "--ignore-not-found")

    def remove_leftovers(self) -> None:
        """Clean up after a release whose namespace was deleted, as described in docs/operate/install.md."""
        roles = f"{RESOURCE_SELECTOR}={self.release}"
        self.kubectl("delete", CLUSTER_WIDE, "-l", roles)

    def test(self) -> None:
        """Run the chart's tests."""
        command("helm", "test", self.release, "--namespace", self.namespace, "--timeout=240s", seconds=300)
