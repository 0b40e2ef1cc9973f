"""The systems under test: their commands, the roles of their processes, and their final models."""

import json
import shutil
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, Final, Protocol

import psutil
from safetensors import safe_open

from bench.large.usage import SERVER, Role
from bench.large.workload import Workload
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME, checkpoint_name
from fedjob_protocol.config import ONE_THREAD

OUTPUT: Final = "output.log"
AGGREGATOR: Final = Role("aggregator")
LINK: Final = Role("link")
RUN: Final = (sys.executable, "-P", "-m", "fedjob", "run", "job.yaml", "--dir", "run")
LINK_BITS_PER_SECOND: Final = 100e6
"""In each direction."""
LINK_ROUND_TRIP_SECONDS: Final = 0.05
LINK_BYTES: Final = "link.json"
"""The file with the bytes that the link has carried in each direction after round 1."""


class System(Protocol):
    """A program that runs the workload in a folder."""

    log: ClassVar[str]
    """The file that shows the progress."""
    mark: ClassVar[bytes]
    """A pattern that appears in it before round 1, and after each round."""
    environment: ClassVar[Mapping[str, str]]

    def prepare(self, work: Workload, folder: Path) -> list[str]:
        """Write the job's files, and return the command."""

    def role(self, process: psutil.Process, parent: Role | None) -> Role:
        """Return the role of a process."""

    def final_model(self, work: Workload, folder: Path) -> Iterator[Any]:
        """Read the final tensors, one at a time."""

    def digest(self, folder: Path) -> str:
        """Return the digest of the final model, or nothing if the system has none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fedjob:
    """``fedjob run`` with a training script."""

    log: ClassVar[str] = f"run/aggregator/{ROUND_LOG_NAME}"
    mark: ClassVar[bytes] = rb"\n"
    environment: ClassVar[Mapping[str, str]] = {}

    update_type: str | None = None
    is_masked: bool = False
    has_link: bool = False
    """True if the clients are members behind one shaped link."""
    settings: tuple[str, ...] = ()
    """Changes to the manifest, as for ``--set``."""

    def prepare(self, work: Workload, folder: Path) -> list[str]:
        """Write the script and the manifest."""
        shutil.copy(Path(__file__).with_name("fedjob_script.py"), folder / "train.py")
        place = {"external": {"minClients": work.clients}} if self.has_link else {"replicas": work.clients}
        group = {"name": "clients", **place, "trainer": "train.py", "args": work.arguments()}
        spec: dict[str, Any] = {
            "rounds": work.rounds,
            "model": {"name": "layers"},
            "strategy": {"weighting": "Uniform"},
            "clientGroups": [group],
            "evaluation": {"modes": []},
        }
        if self.update_type:
            spec["training"] = {"updateType": self.update_type}
        if self.is_masked:
            spec["privacy"] = {"secureAggregation": {}}
        job = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "bench"}, "spec": spec}
        (folder / "job.yaml").write_text(json.dumps(job), encoding="utf-8")
        changes = [f"--set={setting}" for setting in self.settings]
        if self.has_link:
            return [sys.executable, "-m", "bench.large.behind_link", *work.arguments(), *changes]
        return [*RUN, *changes]

    def role(self, process: psutil.Process, parent: Role | None) -> Role:
        """Go by the names that the programs give their processes."""
        if parent and parent.party != SERVER:
            return Role("scripts", parent.party)
        if self.has_link and parent is None:
            return LINK
        if parent == LINK and "fedjob_client" in process.cmdline():
            return Role("clients", f"client-{process.pid}")
        name = process.name()
        if name.startswith("client-"):
            return Role("clients", name)
        return AGGREGATOR if name == AGGREGATOR.name else Role("operator")

    def final_model(self, work: Workload, folder: Path) -> Iterator[Any]:
        """Read the last checkpoint."""
        with safe_open(folder / "run" / "aggregator" / checkpoint_name(work.rounds), "pt") as file:
            yield from map(file.get_tensor, sorted(file.keys()))

    def digest(self, folder: Path) -> str:
        """Read the round log."""
        return str(json.loads((folder / self.log).read_bytes().splitlines()[-1])["digest"])


@dataclass(frozen=True, slots=True, kw_only=True)
class Nvflare:
    """NVFLARE's simulator."""

    log: ClassVar[str] = OUTPUT
    mark: ClassVar[bytes] = rb"Round \d+ started|Finished FedAvg"
    environment: ClassVar[Mapping[str, str]] = ONE_THREAD

    python: Path
    cleans_up: bool
    """True if it returns memory to the system after each round, which takes time."""

    def prepare(self, work: Workload, folder: Path) -> list[str]:  # noqa: ARG002
        """Return the command of the recipe."""
        return [str(self.python), "-u", "-m", "bench.large.nvflare_job", str(int(self.cleans_up)), *work.arguments()]

    def role(self, process: psutil.Process, parent: Role | None) -> Role:
        """Count the simulator's workers as the clients."""
        if parent and parent.party != SERVER:
            return parent
        is_worker = any(argument.endswith(".simulator_worker") for argument in process.cmdline())
        return Role("clients", f"client-{process.pid}") if is_worker else Role("server")

    def final_model(self, work: Workload, folder: Path) -> Iterator[Any]:  # noqa: ARG002
        """Read the file of its persistor."""
        import torch  # noqa: PLC0415 - the help needs none

        (file,) = folder.glob("bench/server/**/FL_global_model.pt")
        tensors = torch.load(file, mmap=True)["model"]
        return (tensors[name] for name in sorted(tensors))

    def digest(self, folder: Path) -> str:  # noqa: ARG002
        """Return nothing."""
        return ""
