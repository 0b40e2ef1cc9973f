"""Run the benchmarks that need only this machine and `.venv`: ``make bench`` or ``python -m bench``.

Each result is shown next to a baseline from the same run and clock. The benchmarks use only loopback and terminate only
the processes that they started.
"""

import argparse
import dataclasses
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from bench.aggregator.replication import failover, replication
from bench.aggregator.uploads import memory, upload_rate
from bench.harness.machine import Others, describe, require_linux, wait_until_idle
from bench.harness.report import Section, write_json
from bench.hub.federation import federation
from bench.interfaces.views import views
from bench.rounds.members import idle_members, member_rounds
from bench.rounds.overhead import large_rounds, trivial_rounds
from bench.training.regression import regression

MEASUREMENTS: Final[dict[str, Callable[..., Section]]] = {
    "rounds": trivial_rounds,
    "upload": upload_rate,
    "memory": memory,
    "large": large_rounds,
    "replication": replication,
    "failover": failover,
    "regression": regression,
    "members": member_rounds,
    "idle-members": idle_members,
    "federation": federation,
    "views": views,
}


def main() -> None:
    """Run the selected benchmarks, print the results, and optionally write JSON."""
    require_linux()
    options = _options()
    machine = describe()
    print(", ".join(f"{name} {value}" for name, value in machine.items()), flush=True)
    sections = []
    for name in options.only or MEASUREMENTS:
        wait_until_idle()
        began, others = time.perf_counter(), Others()
        with tempfile.TemporaryDirectory(prefix="fedjob-bench-", dir=options.folder) as folder:
            section = MEASUREMENTS[name](Path(folder), quick=options.quick)
        section = dataclasses.replace(section, seconds=time.perf_counter() - began, others=others.cores())
        print(f"\n{section.text()}", flush=True)
        sections.append(section)
    if options.json:
        write_json(options.json, machine, sections)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description="Measure FederatedJob on this machine; leave it idle meanwhile.",
        epilog="`python -m bench --list` lists all benchmarks; `python -m bench NAME [ARGS]` runs one.",
    )
    parser.add_argument(
        "--only", action="append", choices=list(MEASUREMENTS), help="run only this benchmark; may be repeated"
    )
    parser.add_argument("--quick", action="store_true", help="fewer repeats and sizes: for a smoke test only")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write all values to FILE")
    parser.add_argument(
        "--folder", type=Path, metavar="DIR", help="disk to measure on [default: the folder for temporary files]"
    )
    return parser.parse_args()
