"""Measure a round of a large model beside NVFLARE and beside the floor. It needs PyTorch.

The clients' scripts add constants to the parameters, without gradients or evaluation, so only the system's own work is
left. Round 1 is not counted. A party's memory is its peak PSS without the page cache, above that in the same job with a
tiny model. NVFLARE runs with and without its memory cleanup, and each ratio is to the better of the two.
"""

import argparse
import time
from dataclasses import replace
from pathlib import Path
from typing import Final

from bench import ROOT
from bench.harness.machine import Others, describe, require_linux
from bench.harness.network import has_own_network
from bench.harness.peers import environment_with
from bench.harness.report import Check, Row, Section, write_json
from bench.large.runs import Run, measure
from bench.large.systems import Fedjob, Floor, Nvflare, System
from bench.large.usage import EVERYTHING, SERVER, Memory
from bench.large.workload import COLUMNS, MAX_ROUNDS, TENSORS, Workload
from fedjob_protocol._privacy.settings import MIN_PARTIES

NVFLARE: Final = "nvflare==2.9.0"
PEERS: Final = ("nvflare", "nvflare-cleanup")
SYSTEMS: Final = ("fedjob", *PEERS, "floor")
TYPES: Final = ("float32", "bfloat16")
MASKS: Final = 'spec.privacy={"secureAggregation": {}}'

PROCESSOR: Final = "processor time of all processes"
WALL: Final = "wall time"
CLIENT_MEMORY: Final = "a client's memory"
SERVER_MEMORY: Final = "the server's memory"
LOOPBACK: Final = "bytes on loopback"
GOALS: Final = {PROCESSOR: 0.5, WALL: 0.5, CLIENT_MEMORY: 1.0, SERVER_MEMORY: 1.0, LOOPBACK: 1.0}
"""As multiples of NVFLARE's figures."""
MASKED_MEMORY_GOAL: Final = 1.5


def main() -> None:
    """Measure and print."""
    options = _options()
    require_linux()
    machine = describe() | {"loopback": "own" if has_own_network() else "shared with other programs"}
    print(", ".join(f"{name} {value}" for name, value in machine.items()), flush=True)
    systems = _systems(options)
    sections: list[Section] = []
    for dtype in options.type or TYPES:
        work = Workload(
            rows=max(options.parameters // (TENSORS * COLUMNS), 1),
            dtype=dtype,
            rounds=options.rounds,
            clients=MIN_PARTIES if options.masked else 2,
        )
        results: dict[str, Section] = {}
        for name, system in systems.items():
            results[name] = _section(name, system, work, options)
            print(f"\n{results[name].text()}", flush=True)
        sections += results.values()
        if checks := ratios(results):
            sections.append(Section(name=f"ratios, {dtype}", title=f"Ratios, {dtype}", rows=(), checks=checks))
            print("", sections[-1].title, *(check.line() for check in checks), sep="\n", flush=True)
    if options.json:
        write_json(options.json, machine, sections)


def ratios(results: dict[str, Section]) -> tuple[Check, ...]:
    """Compare fedjob with NVFLARE's best figures, and a masking client with a plain one."""
    medians = {name: {row.name: row.median for row in section.rows} for name, section in results.items()}
    if "fedjob" not in medians:
        return ()
    checks = []

    def compare(label: str, ours: float, theirs: float, goal: float) -> None:
        if theirs > 0:  # the memory for a small model may vanish in the noise
            checks.append(Check(name=label, value=round(ours / theirs, 2), unit="x", goal=goal))

    plain = medians["fedjob"]
    if peers := [medians[name] for name in PEERS if name in medians]:
        for figure, goal in GOALS.items():
            compare(f"{figure}, of NVFLARE's", plain[figure], min(peer[figure] for peer in peers), goal)
    if masked := medians.get("fedjob-masked"):
        label = "a masking client's memory, of a plain one's"
        compare(label, masked[CLIENT_MEMORY], plain[CLIENT_MEMORY], MASKED_MEMORY_GOAL)
    return tuple(checks)


def _systems(options: argparse.Namespace) -> dict[str, System]:
    systems: dict[str, System] = {}
    for name in options.only or SYSTEMS:
        if name in PEERS:
            python = environment_with(options.environment.resolve(), [NVFLARE], inherit=True)
            systems[name] = Nvflare(python=python, cleans_up=name.endswith("cleanup"))
        elif name == "floor":
            systems[name] = Floor()
        else:
            systems[name] = Fedjob(settings=tuple(options.set))
            if options.masked:
                systems["fedjob-masked"] = Fedjob(settings=(MASKS, "spec.strategy.weighting=Examples", *options.set))
    return systems


def _section(name: str, system: System, work: Workload, options: argparse.Namespace) -> Section:
    tiny = measure(system, replace(work, rows=1), options.folder)
    began = time.perf_counter()
    others = Others()
    run = measure(system, work, options.folder)
    section = Section(
        name=f"{name}, {work.dtype}",
        title=f"{name}: {work.parameters:,} parameters in {work.dtype}, {work.clients} clients, {work.rounds} rounds",
        rows=(*_round_rows(run), *_memory_rows(run, tiny)),
        checks=(Check(name="wrong values in the final model", value=run.wrong_values, unit="", goal=0),),
        seconds=time.perf_counter() - began,
        others=others.cores(),
        notes=(f"digest {run.digest}",) if run.digest else (),
    )
    if options.kill and isinstance(system, Fedjob):
        return _with_kill(section, system, work, run, options.folder)
    return section


def _with_kill(section: Section, system: Fedjob, work: Workload, undisturbed: Run, folder: Path | None) -> Section:
    """Repeat the job, and kill the aggregator when half of an upload is all that round 2 still has to move."""
    round_bytes = undisturbed.round_bytes()
    run = measure(system, work, folder, kill_at=round(round_bytes * (1 - 1 / (4 * work.clients))))
    share = 1.0 if run.killed_at is None else run.killed_at / round_bytes
    peak = Row(name="killed: peak memory of all processes", unit="MB", values=(run.peak / 1e6,))
    checks = (
        Check(name="killed: share of round 2's bytes at the kill", value=share, unit="", goal=0.99),
        Check(name="killed: different digests", value=len({run.digest, undisturbed.digest}), unit="", goal=1),
    )
    return replace(
        section,
        rows=(*section.rows, peak),
        checks=(*section.checks, *checks),
        notes=(*section.notes, f"digest {run.digest} after the kill"),
    )


def _round_rows(run: Run) -> list[Row]:
    costs = run.steady_rounds()
    parts = [
        Row(name=f"  {role}, {mode}", unit="s", values=tuple(cost.processor[role, mode] for cost in costs))
        for role, mode in sorted(run.ends[-1].processor)
    ]
    note = f"without the sampler's {run.sampler_cores:.2f} cores"
    return [
        Row(name=PROCESSOR, unit="s", values=tuple(cost.processor.total() for cost in costs), note=note),
        *parts,
        Row(name=WALL, unit="s", values=tuple(cost.wall for cost in costs)),
        Row(name=LOOPBACK, unit="MB", values=(run.round_bytes() / 1e6,)),
    ]


def _memory_rows(run: Run, tiny: Run) -> list[Row]:
    rows = []
    for name, large, small in (
        (SERVER_MEMORY, run.steady_peaks[SERVER], tiny.steady_peaks[SERVER]),
        (CLIENT_MEMORY, _largest_client(run), _largest_client(tiny)),
    ):
        mapped = (large.mapped_files - small.mapped_files) / 1e6
        note = f"above {small.own / 1e6:.0f} MB; maps {mapped:.0f} MB more of the page cache"
        rows.append(Row(name=name, unit="MB", values=((large.own - small.own) / 1e6,), note=note))
    everything = Row(name="peak memory of all processes", unit="MB", values=(run.peak / 1e6,), note="from start to end")
    return [*rows, everything]


def _largest_client(run: Run) -> Memory:
    return max(peak for party, peak in run.steady_peaks.items() if party not in (SERVER, EVERYTHING))


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--only", action="append", choices=SYSTEMS, help="run only this system; may be repeated")
    add("--type", action="append", choices=TYPES, help="use only this type; may be repeated")
    add("--parameters", type=lambda text: int(float(text)), default=10**8, metavar="N", help="[default: 1e8]")
    add("--rounds", type=int, choices=range(2, MAX_ROUNDS + 1), default=6, metavar="N", help="[default: %(default)s]")
    add("--masked", action="store_true", help=f"add secure aggregation; all jobs then have {MIN_PARTIES} clients")
    add("--kill", action="store_true", help="repeat fedjob's jobs with the aggregator killed during an upload")
    add("--set", action="append", default=[], metavar="PATH=VALUE", help="change fedjob's manifest; may be repeated")
    add("--json", type=Path, metavar="FILE", help="write all values to FILE")
    add("--folder", type=Path, metavar="DIR", help="disk to measure on [default: the folder for temporary files]")
    add(
        "--environment",
        type=Path,
        default=ROOT / ".cache" / "nvflare",
        metavar="DIR",
        help="environment to install NVFLARE into [default: .cache/nvflare in the repository]",
    )
    return parser.parse_args()
