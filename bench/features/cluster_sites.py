"""A hub and its sites in one cluster, which enforces NetworkPolicies."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

from bench.features.inputs import MASKED, SITES, group, write_rows
from bench.features.namespace import Namespace, new_namespace
from bench.features.timing import Timer, python, run
from bench.hub.chart_site import ChartSite, chart_site

IMAGE_VARIABLE: Final = "FEDJOB_BENCH_IMAGE"
NODE_PORT: Final = 30987


def cluster_sites(timer: Timer) -> None:
    """Invitations, and a job at three sites of the chart. FEDJOB_BENCH_IMAGE is the client's image."""
    with new_namespace() as space:
        _invite(timer, space)
    clients = group(is_large=timer.is_large)
    with new_namespace() as space, ExitStack() as stack:
        code = space.stored_code(clients)
        timer.floor("masked job without sites", *space.applied("here", clients, code=code, **MASKED))
        del clients["replicas"]
        clients["external"] = {"federation": "labs"}
        fields = {"code": code, "data": {"name": "patients"}, **MASKED}
        with timer.timing("a hub and three sites, until they have the job"):
            sites = _install(space, stack)
            run(space.apply("values", clients, **fields))
            statuses = [_status(site) for site in sites]
        with timer.timing("decide in the values: helm upgrade, until the job is complete"):
            for site, status in zip(sites, statuses, strict=True):
                site.decide(offer=status["offerDigest"], fingerprints=[status["fingerprint"]], jobs=[status["waiting"]])
            for command in space.completed("values"):
                run(command)
        timer.time("the approved job again: kubectl apply", *space.applied("again", clients, **fields))
        with timer.timing("another job, with show and approve: kubectl exec"):
            run(space.apply("person", clients, seed=1, **fields))
            for site in sites:
                _status(site)
                site.command("show", "person")
                site.command("approve", "person")
            for command in space.completed("person"):
                run(command)


def _invite(timer: Timer, space: Namespace) -> None:
    names = [f"site-{number}" for number in range(100 if timer.is_large else 3)]
    timer.floor(
        f"a hub and {len(names)} invitations: kubectl apply",
        space.kubectl("apply", f"--filename={_federation(url='https://labs.fedjob.invalid', members=names)}"),
        space.wait(f"secret/labs.{max(names)}.invitation", "create"),
    )
    timer.time("fedjob federation invite", space.fedjob("federation", "invite", "labs"))
    timer.time("invite: Python", python(f"fedjob.Federation('labs', namespace={space.name!r}).invite(out='again')"))
    for file in Path().glob("*.invitation"):
        file.unlink()


def _federation(**spec: Any) -> Path:
    document = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "Federation", "metadata": {"name": "labs"}, "spec": spec}
    Path("labs.json").write_text(json.dumps(document))
    return Path("labs.json")


def _install(space: Namespace, stack: ExitStack) -> list[ChartSite]:
    address = space.field("nodes", 'items[0].status.addresses[?(@.type=="InternalIP")].address')
    service = {"type": "NodePort", "nodePort": NODE_PORT}
    file = _federation(url=f"https://{address}:{NODE_PORT}", service=service, members=SITES)
    run(space.kubectl("apply", f"--filename={file}"))
    run(space.fedjob("federation", "invite", "labs"))

    def install(name: str) -> ChartSite:
        place = Path(os.environ["KUBECONFIG"]), os.environ[IMAGE_VARIABLE], Path(f"{name}.invitation")
        return stack.enter_context(chart_site(*place, write_rows(name), (), {"decisions": {"join": True}}))

    with ThreadPoolExecutor() as pool:
        return list(pool.map(install, SITES))


def _status(site: ChartSite) -> dict[str, str]:
    """Return a site's status once a job waits for its approval."""
    waiting = "wait", "configmap/agent-status", "--for=jsonpath={.data.waiting}", "--timeout=5m", "--output=json"
    status: dict[str, str] = json.loads(site.run("kubectl", *waiting))["data"]
    return status
