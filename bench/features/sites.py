"""Sites that are processes on this machine, through the command line and Python."""

import json
import socket
import sys
import threading
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

from bench.features.inputs import MASKED, SITES, group, manifest, write_rows
from bench.features.timing import FEDJOB, Command, Timer, daemon, python, run, until
from bench.harness.children import free_port
from bench.harness.machine import wait_until_idle
from bench.hub.link import Direction, relay
from bench.large.systems import LINK_BITS_PER_SECOND, LINK_ROUND_TRIP_SECONDS

CUTS: Final = 3
"""Of a job, in each direction."""


def sites(timer: Timer) -> None:
    """Invitations, approval, and a job at three sites: on loopback, behind a slow link, and with cut connections."""
    with ExitStack() as stack:
        is_slow = threading.Event()
        ways = [Direction(LINK_BITS_PER_SECOND, LINK_ROUND_TRIP_SECONDS / 2, is_slow.is_set) for _ in range(2)]
        listening = socket.create_server(("127.0.0.1", 0))
        port = free_port()
        threading.Thread(target=relay, args=(listening, port, *ways), daemon=True).start()
        options = [f"--url=https://localhost:{listening.getsockname()[1]}", f"--port={port}"]
        stack.enter_context(daemon("hub", [FEDJOB, "federation", "serve", "labs", *options]))
        until(Path("federations/labs/access.json").exists)
        wait_until_idle()  # the hub is still starting
        _invite(timer)
        _join(stack)
        clients = group(is_large=timer.is_large)
        timer.floor("masked job without sites", [FEDJOB, "run", manifest("here", clients, **MASKED)])
        del clients["replicas"]
        clients["external"] = {"federation": "labs"}
        _run_both(timer, "masked", clients)
        is_slow.set()
        _run_both(timer, "slow-int2", clients, training={"updateType": "Int2"})
        moved = sum(way.shaped_bytes for way in ways) / 2
        print(f"  the {moved / 1e6:.1f} MB of such a job need {8 * moved / LINK_BITS_PER_SECOND:.1f} s", flush=True)
        for way in ways:
            way.cut_each_bytes = way.shaped_bytes / 2 / CUTS
        _run_both(timer, "cut-int2", clients, training={"updateType": "Int2"})


def _run_both(timer: Timer, name: str, clients: dict[str, Any], **fields: Any) -> None:
    command, api = (
        manifest(f"{name}-{end}", clients, data={"name": "rows"}, **MASKED, **fields) for end in ("command", "python")
    )
    _run_at_sites(timer, f"{name}-command", [FEDJOB, "run", command])
    _run_at_sites(timer, f"{name}-python", python(f"fedjob.Job.from_yaml({api!r}).run()"))


def _invite(timer: Timer) -> None:
    names = [f"site-{number}" for number in range(100 if timer.is_large else 3)]
    timer.floor("import the API", python("fedjob.Federation"))
    timer.time(f"fedjob federation invite, {len(names)} sites", [FEDJOB, "federation", "invite", "labs", *names])
    run([FEDJOB, "federation", "remove", "labs", *names])
    timer.time("invite: Python", python(f"fedjob.Federation('labs').invite(*{names}, out='again')"))
    run([FEDJOB, "federation", "remove", "labs", *names])


def _at(site: str, *arguments: str) -> Command:
    return [sys.executable, "-m", "fedjob_client", *arguments, f"--state-dir={site}"]


def _join(stack: ExitStack) -> None:
    run([FEDJOB, "federation", "invite", "labs", *SITES])
    for site in SITES:
        options = [f"--data=rows={write_rows(site)}", "--set=code=Ask", "--yes"]
        stack.enter_context(daemon(site, _at(site, "join", f"{site}.invitation", *options)))
    until(lambda: all(", ".join(SITES) in Path(f"{site}.log").read_text() for site in SITES))  # all keys are known
    code = json.loads(run(_at(SITES[0], "keys", "--output=json")))["code"]
    for site in SITES:
        run(_at(site, "confirm", code))


def _run_at_sites(timer: Timer, name: str, command: Command) -> None:
    def requests() -> int:
        return min(Path(f"{site}.log").read_text().count("waits for your approval") for site in SITES)

    earlier = requests()
    with timer.timing(f"at sites, with show and approve: {name}"), daemon(name, command) as job:
        until(lambda: requests() > earlier or job.poll() is not None)
        for site in SITES if job.poll() is None else ():
            run(_at(site, "show", name))
            run(_at(site, "approve", name))
        if job.wait() != 0:
            sys.exit(f"bench: the job at sites has failed:\n{Path(f'{name}.log').read_text()[-2000:]}")
