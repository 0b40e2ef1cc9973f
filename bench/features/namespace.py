"""A new namespace on the cluster of the kubeconfig, which has the installed chart."""

import json
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final

from bench.features.inputs import ROUNDS, manifest
from bench.features.timing import FEDJOB, Command, Timer, python, run

HOST_VARIABLE: Final = "FEDJOB_BENCH_HOST"


@dataclass(frozen=True, slots=True)
class Namespace:
    """Builds the commands for one namespace."""

    name: str

    def kubectl(self, *arguments: str) -> Command:
        """Return a command of kubectl."""
        return ["kubectl", f"--namespace={self.name}", *arguments]

    def fedjob(self, *arguments: str) -> Command:
        """Return a command of fedjob."""
        return [FEDJOB, *arguments, f"--namespace={self.name}"]

    def field(self, resource: str, path: str) -> str:
        """Return a field of an object."""
        return run(self.kubectl("get", resource, f"--output=jsonpath={{.{path}}}"))

    def stored_code(self, clients: dict[str, Any]) -> Any:
        """Let a suspended job store the folder of the code, and return its ``spec.code`` for manifests of kubectl."""
        run(self.fedjob("submit", manifest("code", clients, suspend=True)))
        return json.loads(self.field("fj/code", "spec.code"))

    def apply(self, name: str, clients: dict[str, Any], **fields: Any) -> Command:
        """Return the command that applies a job."""
        return self.kubectl("apply", f"--filename={manifest(name, clients, **fields)}")

    def wait(self, resource: str, condition: str) -> Command:
        """Return the command that waits for an object."""
        return self.kubectl("wait", resource, "--timeout=4m", f"--for={condition}")

    def completed(self, name: str, rounds: int = ROUNDS) -> list[Command]:
        """Return the commands that wait for a job's end, also if it had fewer rounds before."""
        conditions = (f"jsonpath={{.status.rounds.committed}}={rounds}", "condition=Complete")
        return [self.wait(f"fj/{name}", condition) for condition in conditions]

    def applied(self, name: str, clients: dict[str, Any], rounds: int = ROUNDS, **fields: Any) -> list[Command]:
        """Return the commands that apply a job, and wait for its end."""
        return [self.apply(name, clients, rounds=rounds, **fields), *self.completed(name, rounds)]

    def submit_both(self, timer: Timer, name: str, clients: dict[str, Any], **fields: Any) -> None:
        """Time a job through the command line, as ``NAME``, and through Python."""
        timer.time(f"{name}: fedjob submit", self.fedjob("submit", manifest(name, clients, **fields), "--watch"))
        job = f"fedjob.Job.from_yaml({manifest(f'{name}-python', clients, **fields)!r})"
        timer.time(f"{name}: submit in Python", python(f"{job}.submit(namespace={self.name!r}).wait()"))


@contextmanager
def new_namespace() -> Iterator[Namespace]:
    """Create a namespace, and delete it afterwards."""
    name = f"bench-{uuid.uuid4().hex[:8]}"
    run(["kubectl", "create", "namespace", name])
    try:
        yield Namespace(name)
    finally:
        run(["kubectl", "delete", "namespace", name])
