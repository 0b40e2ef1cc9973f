"""Measure a round at a site with a training pod, beside one at a site that trains in a process.

A real hub runs jobs of one site each, in alternating order and without secure aggregation. The trainer sleeps, and
changes its whole model and state. A round lasts from one commit to the next; the first has the start, and is left out.

By default, a pod is a process under a stand-in for Kubernetes, so its start lacks the scheduler, the container runtime
and the check of the NetworkPolicy. With ``--kubeconfig``, the sites with pods are installed in a real cluster.
"""

import argparse
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Any, Final

from bench.harness.children import free_port
from bench.harness.machine import Others, describe, require_linux, wait_until_idle
from bench.harness.report import Check, Row, Section, write_json
from bench.hub.chart_site import chart_site
from tests.support.pod_sites import PodConsortium
from tests.support.runs import manifest

PROCESS: Final = "process"
POD: Final = "pod"
PODS: Final[dict[str, dict[str, Any]]] = {POD: {"idleSeconds": None}, "pod-per-turn": {"idleSeconds": 0}}
"""The settings of the sites with pods."""
JOIN_OPTIONS: Final = ("--without-secure-aggregation", "--set", "limits.maxModelBytes=4Gi")
SLEEP_SECONDS: Final = 1.0
MAX_EXTRA_SECONDS: Final = 3.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """The rounds of one job, without the first."""

    seconds: float
    """The mean of a round."""
    new_processes: int
    """The rounds that began in a new process or pod."""


def main() -> None:
    """Measure and print."""
    options = _options()
    require_linux()
    machine = describe()
    print(", ".join(f"{name} {value}" for name, value in machine.items()), flush=True)
    sections = []
    for state_megabytes in dict.fromkeys((0, options.state_megabytes)):
        wait_until_idle()
        began = time.perf_counter()
        others = Others()
        section = _measure(options, state_megabytes)
        sections.append(replace(section, seconds=time.perf_counter() - began, others=others.cores()))
        print(f"\n{sections[-1].text()}", flush=True)
    if options.json:
        write_json(options.json, machine, sections)


def _measure(options: argparse.Namespace, state_megabytes: int) -> Section:
    sites = [PROCESS, *PODS]
    timings: dict[str, list[Timing]] = {site: [] for site in sites}
    parameters = {"modelMegabytes": options.megabytes, "stateMegabytes": state_megabytes, "seconds": SLEEP_SECONDS}
    with _federation(options) as heart:
        for number in range(options.pairs):
            for site in reversed(sites) if number % 2 else sites:
                timings[site].append(_time_job(heart, f"{site}-{number}", site, parameters, options.rounds))
    rows = []
    for site, found in timings.items():
        note = f"{sum(each.new_processes for each in found)} of {options.pairs * options.rounds} in a new process"
        rows.append(Row(name=f"a round, {site}", unit="s", values=tuple(each.seconds for each in found), note=note))
    extra = {}
    for site in PODS:
        pairs = zip(timings[site], timings[PROCESS], strict=True)
        extra[site] = tuple(pod.seconds - process.seconds for pod, process in pairs)
        rows.append(Row(name=f"{site} minus {PROCESS}", unit="s", values=extra[site]))
    check = Check(name=f"{POD} minus {PROCESS}", value=median(extra[POD]), unit="s", goal=MAX_EXTRA_SECONDS)
    place = "a real cluster" if options.kubeconfig else "a stand-in for a cluster"
    sizes = f"a model of {options.megabytes} MB, a state of {state_megabytes} MB, {SLEEP_SECONDS:g} s of sleep"
    return Section(
        name=f"site-pods-{state_megabytes}",
        title=f"Training pods on {place}: {sizes}",
        rows=tuple(rows),
        checks=() if state_megabytes else (check,),
    )


@contextmanager
def _federation(options: argparse.Namespace) -> Iterator[PodConsortium]:
    url = f"https://{options.hub_host}:{free_port()}"
    with (
        tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder,
        PodConsortium(Path(folder), "--host", options.hub_host, url=url) as heart,
    ):
        shutil.copy(Path(__file__).with_name("large_sleeper.py"), heart.home)
        heart.add_sites({PROCESS: None, **({} if options.kubeconfig else PODS)}, *JOIN_OPTIONS)
        if options.kubeconfig:
            _install_sites(heart, options.kubeconfig, options.image)
        yield heart


def _install_sites(heart: Any, kubeconfig: Path, image: str) -> None:
    heart.command("federation", "invite", "heart", *PODS)
    for name, values in PODS.items():
        invitation = heart.home / f"{name}.invitation"
        site = chart_site(kubeconfig, image, invitation, heart.agents[PROCESS].file, JOIN_OPTIONS, values)
        heart.agents[name] = heart.enter_context(site)
    heart.confirm_keys()


def _time_job(heart: Any, name: str, site: str, parameters: dict[str, float], rounds: int) -> Timing:
    external = {"federation": "heart", "members": [site]}
    document = manifest(
        name,
        rounds=rounds + 1,
        model={"name": "sleeper", "parameters": parameters},
        data={"name": "patients"},
        evaluation={"modes": []},
        clientGroups=[{"name": "sites", "external": external, "trainer": "large_sleeper:LargeSleeper"}],
    )
    run = heart.approved(document, sites=[site])
    heart.complete(run)
    records = run.folder.rounds()[1:]
    shutil.rmtree(run.folder.path)
    seconds = [(later.committed_at - earlier.committed_at).total_seconds() for earlier, later in pairwise(records)]
    new_processes = sum(round(record.contributors[0].metrics["loss"]) for record in records[1:])
    return Timing(seconds=sum(seconds) / rounds, new_processes=new_processes)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=100, help="size of the model (default: %(default)s)")
    state = "size of the kept state in a second measurement; 0 leaves it out (default: %(default)s)"
    parser.add_argument("--state-megabytes", type=int, default=200, help=state)
    parser.add_argument("--pairs", type=int, default=3, help="jobs at each site (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=4, help="measured rounds of a job (default: %(default)s)")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write all values to FILE")
    cluster = parser.add_argument_group("a real cluster, which enforces NetworkPolicies; needs kubectl and helm")
    cluster.add_argument("--kubeconfig", type=Path, metavar="FILE", help="a login that may create namespaces")
    cluster.add_argument("--image", metavar="NAME:TAG", help="the client's image")
    cluster.add_argument("--hub-host", metavar="ADDRESS", help="an address of this machine that the pods can reach")
    options = parser.parse_args()
    if len({not value for value in (options.kubeconfig, options.image, options.hub_host)}) > 1:
        parser.error("give all of --kubeconfig, --image and --hub-host, or none")
    if min(options.megabytes, options.pairs, options.rounds) < 1 or options.state_megabytes < 0:
        parser.error("--megabytes, --pairs and --rounds have to be at least 1, and --state-megabytes at least 0")
    options.hub_host = options.hub_host or "127.0.0.1"
    return options
