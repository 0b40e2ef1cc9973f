"""Features on a cluster with the installed chart, through kubectl, the command line and Python."""

import json
import os
import uuid
from pathlib import Path
from typing import Any, Final

from bench.features.inputs import ROUNDS, VARIANTS, group, manifest, repository
from bench.features.timing import FEDJOB, Command, Timer, python, run

HOST_VARIABLE: Final = "FEDJOB_BENCH_HOST"


def cluster(timer: Timer) -> None:
    """The features of `jobs`, and invitations. FEDJOB_BENCH_HOST is the address at which pods reach this machine."""
    namespace = f"bench-{uuid.uuid4().hex[:8]}"
    run(["kubectl", "create", "namespace", namespace])
    try:
        _jobs(timer, namespace)
        _invitations(timer, namespace)
    finally:
        run(["kubectl", "delete", "namespace", namespace, "--wait=false"])


def _kubectl(namespace: str, *arguments: str) -> Command:
    return ["kubectl", f"--namespace={namespace}", *arguments]


def _jobs(timer: Timer, namespace: str) -> None:
    clients = group(is_large=timer.is_large)
    scope = f"--namespace={namespace}"

    def applied(name: str, rounds: int = ROUNDS, **fields: Any) -> list[Command]:
        wait = ["wait", f"fj/{name}", "--timeout=10m"]
        return [
            _kubectl(namespace, "apply", f"--filename={manifest(name, clients, rounds=rounds, **fields)}"),
            _kubectl(namespace, *wait, f"--for=jsonpath={{.status.rounds.committed}}={rounds}"),
            _kubectl(namespace, *wait, "--for=condition=Complete"),
        ]

    timer.floor("lossless job: fedjob run", [FEDJOB, "run", manifest("local", clients)])
    timer.time("fedjob submit", [FEDJOB, "submit", manifest("command", clients), scope, "--watch"])
    file = manifest("python", clients)
    timer.time("submit: Python", python(f"fedjob.Job.from_yaml({file!r}).submit(namespace={namespace!r}).wait()"))
    code = json.loads(run(_kubectl(namespace, "get", "fj/command", "--output=jsonpath={.spec.code}")))
    timer.floor("lossless job: kubectl apply", *applied("plain", code=code))
    for name, fields in VARIANTS.items():
        timer.time(f"{name}: kubectl apply", *applied(name, code=code, **fields))
    clients = group(is_large=timer.is_large, rate=2)
    timer.time("edit, and one more round: kubectl apply", *applied("plain", ROUNDS + 1, code=code))
    with repository(os.environ[HOST_VARIABLE], is_large=timer.is_large) as git:
        timer.time("git: kubectl apply", *applied("git", code={"git": git.model_dump()}))

    opened = f"fedjob.open('kept', namespace={namespace!r})"
    timer.floor("kubectl get", _kubectl(namespace, "get", "fj/kept", "--output=yaml"))
    timer.time("kubectl describe", _kubectl(namespace, "describe", "fj/kept"))
    timer.time("fedjob describe", [FEDJOB, "describe", "kept", scope])
    timer.time("describe: Python", python(f"print({opened}.describe())"))
    timer.floor("kept round: fedjob model pull", [FEDJOB, "model", "pull", "kept", "--checkpoint=1", scope])
    timer.time("kept round: Python", python(f"{opened}.model(1).save('first.safetensors')"))


def _invitations(timer: Timer, namespace: str) -> None:
    names = [f"site-{number}" for number in range(100 if timer.is_large else 3)]
    spec = {"url": "https://labs.fedjob.invalid", "members": names}
    federation = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "Federation", "metadata": {"name": "labs"}, "spec": spec}
    Path("labs.json").write_text(json.dumps(federation))
    secret = f"secret/labs.{max(names)}.invitation"
    timer.floor(
        f"a hub and {len(names)} invitations: kubectl apply",
        _kubectl(namespace, "apply", "--filename=labs.json"),
        _kubectl(namespace, "wait", "--for=create", secret, "--timeout=5m"),
    )
    timer.time("fedjob federation invite", [FEDJOB, "federation", "invite", "labs", f"--namespace={namespace}"])
    timer.time("invite: Python", python(f"fedjob.Federation('labs', namespace={namespace!r}).invite(out='again')"))
