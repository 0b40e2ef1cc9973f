"""Measure a round of a large model: plain, masked, with few bits, behind a slow link, and in NVFLARE. It needs PyTorch.

The clients' scripts add fixed random tensors to the parameters, without gradients or evaluation, so only the system's
own work is left. Figures are means from round 2 on. Bytes are those on loopback, up and down, with all headers.

In the case int2-link, all clients share one link of 100 Mbit/s in each direction, with a round trip of 50 ms. A client
downloads before it uploads, so the time that the bytes need is that of both directions, one after the other. The cases
few-tensors and many-tensors have a tenth of the parameters, in 25 and in 25,000 tensors.
"""

import argparse
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean
from typing import Final

from bench import ROOT
from bench.harness.machine import Others, describe, require_linux
from bench.harness.network import has_own_network
from bench.harness.peers import environment_with
from bench.harness.report import Check, Row, Section, write_json
from bench.large.runs import Run, measure
from bench.large.systems import LINK_BITS_PER_SECOND, Fedjob, Nvflare, System
from bench.large.usage import EVERYTHING, SERVER, Memory
from bench.large.workload import COLUMNS, Workload

NVFLARE: Final = "nvflare==2.9.0"


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """A line of the table."""

    system: Fedjob | None
    """None for NVFLARE."""
    tensors: int = 25
    share: float = 1.0
    """Of the parameters."""
    is_default: bool = True


CASES: Final = {
    "plain": Case(system=Fedjob()),
    "masked": Case(system=Fedjob(is_masked=True)),
    "int4": Case(system=Fedjob(update_type="Int4"), is_default=False),
    "int4-masked": Case(system=Fedjob(update_type="Int4", is_masked=True)),
    "int2": Case(system=Fedjob(update_type="Int2")),
    "int2-masked": Case(system=Fedjob(update_type="Int2", is_masked=True)),
    "int2-link": Case(system=Fedjob(update_type="Int2", has_link=True)),
    "few-tensors": Case(system=Fedjob(), share=0.1),
    "many-tensors": Case(system=Fedjob(), share=0.1, tensors=25_000),
    "nvflare": Case(system=None),
    "nvflare-cleanup": Case(system=None, is_default=False),
}
EQUAL_DIGESTS: Final = (("plain", "masked"), ("int4", "int4-masked"), ("int2", "int2-masked"))
MAX_ERRORS: Final = {"float32": 1e-4, "bfloat16": 0.05, "Int4": 0.3, "Int2": 0.9}
"""Of the final model. Two bits leave much noise after a few rounds, so `MAX_BIAS` is the sharper check there."""
MAX_BIAS: Final = 0.1

PROCESSOR: Final = "processor"
WALL: Final = "wall"
BYTES: Final = "bytes"
NEEDED: Final = "time that the bytes need"
HEAD: Final = (
    f"{'one round':<16}{'processor, s':>13}{'aggregator':>11}{'kernel':>7}{'wall, s':>8}"
    f"{'bytes/parameter':>16}{'error':>9}{'bias':>7}  model  digest    others' cores"
)


def main() -> None:
    """Measure and print."""
    options = _options()
    require_linux()
    machine = describe() | {"loopback": "own" if has_own_network() else "shared with other programs"}
    print(", ".join(f"{name} {value}" for name, value in machine.items()))
    print(f"{options.parameters:,} parameters in {options.type}, {options.clients} clients, {options.rounds} rounds")
    print(f"\n{HEAD}", flush=True)
    names = options.only or [name for name, case in CASES.items() if case.is_default]
    results = {name: _measured(name, options) for name in names}
    checks = targets(results)
    print("", *(check.line() for check in checks), sep="\n")
    if options.json:
        summary = Section(name="targets", title="Targets", rows=(), checks=checks)
        write_json(options.json, machine, [*results.values(), summary])


def targets(results: Mapping[str, Section]) -> tuple[Check, ...]:
    """Return the targets whose cases have run."""
    means = {(name, row.name): fmean(row.values) for name, section in results.items() for row in section.rows}
    checks = []

    def compare(label: str, ours: tuple[str, str], theirs: tuple[str, str], goal: float) -> None:
        if ours in means and theirs in means:
            checks.append(Check(name=label, value=means[ours] / means[theirs], unit="x", goal=goal))

    compare("processor: plain, to NVFLARE", ("plain", PROCESSOR), ("nvflare", PROCESSOR), 0.33)
    compare("processor: masked, to plain", ("masked", PROCESSOR), ("plain", PROCESSOR), 2.5)
    compare("processor: int4-masked, to NVFLARE", ("int4-masked", PROCESSOR), ("nvflare", PROCESSOR), 0.5)
    for name, goal in (("int2", 0.55), ("int2-masked", 0.8)):
        if name in results:
            checks.append(Check(name=f"bytes/parameter: {name}", value=means[name, BYTES], unit="", goal=goal))
    compare("wall: int2-link, to what the bytes need", ("int2-link", WALL), ("int2-link", NEEDED), 1.3)
    compare("processor: many tensors, to few", ("many-tensors", PROCESSOR), ("few-tensors", PROCESSOR), 2)
    compare("wall: many tensors, to few", ("many-tensors", WALL), ("few-tensors", WALL), 2)
    for pair in EQUAL_DIGESTS:
        if results.keys() >= set(pair):
            digests = {results[name].notes for name in pair}
            checks.append(Check(name=f"digests of {' and '.join(pair)}", value=len(digests), unit="", goal=1))
    return tuple(checks)


def _measured(name: str, options: argparse.Namespace) -> Section:
    """Run a case, and print its lines."""
    case = CASES[name]
    system = _system(name, options)
    work = Workload(
        tensors=case.tensors,
        rows=max(round(options.parameters * case.share / (case.tensors * COLUMNS)), 1),
        dtype=options.type,
        rounds=options.rounds,
        clients=options.clients,
    )
    began = time.perf_counter()
    others = Others()
    run = measure(system, work, options.folder, with_memory=options.memory)
    max_error = MAX_ERRORS[(case.system and case.system.update_type) or work.dtype]
    section = Section(
        name=name,
        title=f"{name}: {work.parameters:,} parameters in {work.dtype}, {work.clients} clients, {work.rounds} rounds",
        rows=tuple(_round_rows(run, work)),
        checks=(
            Check(name="error of the final model", value=run.error, unit="", goal=max_error),
            Check(name="bias of the final model", value=run.bias, unit="", goal=MAX_BIAS),
        ),
        seconds=time.perf_counter() - began,
        others=others.cores(),
        notes=(run.digest,),
    )
    print(_line(section, run), flush=True)
    details = [*_link_rows(run)]
    if options.memory:
        details += _memory_rows(run, measure(system, replace(work, rows=1), options.folder, with_memory=True))
    for row in details:
        print(f"  {row.name}: {row.median:.1f} {row.unit} {row.note}".rstrip(), flush=True)
    return replace(section, rows=(*section.rows, *details))


def _system(name: str, options: argparse.Namespace) -> System:
    if ours := CASES[name].system:
        return replace(ours, settings=tuple(options.set))
    python = environment_with(options.environment.resolve(), [NVFLARE], inherit=True)
    return Nvflare(python=python, cleans_up=name.endswith("cleanup"))


def _line(section: Section, run: Run) -> str:
    means = {row.name: fmean(row.values) for row in section.rows}
    server = sum(mean for name, mean in means.items() if name.startswith(("aggregator,", "server,")))
    kernel = sum(mean for name, mean in means.items() if name.endswith(", system"))
    verdict = "right" if all(check.is_met for check in section.checks) else "WRONG"
    digest = run.digest.removeprefix("sha256:")[:8]
    return (
        f"{section.name:<16}{means[PROCESSOR]:>13.2f}{server:>11.2f}{kernel:>7.2f}{means[WALL]:>8.2f}"
        f"{means[BYTES]:>16.3f}{run.error:>9.2g}{run.bias:>7.3f}  {verdict}  {digest:<8}  {section.others:.2f}"
    )


def _round_rows(run: Run, work: Workload) -> Iterator[Row]:
    costs = run.steady_rounds()
    yield Row(name=PROCESSOR, unit="s", values=tuple(cost.processor.total() for cost in costs))
    for role, mode in sorted(run.ends[-1].processor):
        yield Row(name=f"{role}, {mode}", unit="s", values=tuple(cost.processor[role, mode] for cost in costs))
    yield Row(name=WALL, unit="s", values=tuple(cost.wall for cost in costs))
    each = run.round_bytes() / (work.parameters * work.clients)
    yield Row(name=BYTES, unit="", values=(each,), note="for each parameter and client")


def _link_rows(run: Run) -> Iterator[Row]:
    if run.link_bytes:
        note = " and ".join(f"{count / 1e6:.1f} MB {way}" for way, count in run.link_bytes.items())
        yield Row(name=NEEDED, unit="s", values=(8 * run.round_bytes() / LINK_BITS_PER_SECOND,), note=f"for {note}")


def _memory_rows(run: Run, tiny: Run) -> Iterator[Row]:
    for name, large, small in (
        ("the server's memory", run.steady_peaks[SERVER], tiny.steady_peaks[SERVER]),
        ("a client's memory", _largest_client(run), _largest_client(tiny)),
    ):
        mapped = (large.mapped_files - small.mapped_files) / 1e6
        note = f"above {small.own / 1e6:.0f} MB; maps {mapped:.0f} MB more of the page cache"
        yield Row(name=name, unit="MB", values=((large.own - small.own) / 1e6,), note=note)
    yield Row(name="peak memory of all processes", unit="MB", values=(run.peak / 1e6,), note="from start to end")


def _largest_client(run: Run) -> Memory:
    return max(peak for party, peak in run.steady_peaks.items() if party not in (SERVER, EVERYTHING))


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--only", action="extend", nargs="+", choices=CASES, help="[default: all but int4 and nvflare-cleanup]")
    add("--type", choices=("float32", "bfloat16"), default="float32", help="of the model [default: %(default)s]")
    add("--parameters", type=lambda text: int(float(text)), default=10**8, metavar="N", help="[default: 1e8]")
    add("--clients", type=int, default=5, metavar="N", help="[default: %(default)s]")
    add("--rounds", type=int, default=3, metavar="N", help="[default: %(default)s]")
    add("--memory", action="store_true", help="add each party's peak PSS, above that in a second job with a tiny model")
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
    options = parser.parse_args()
    if options.rounds < 2:
        parser.error(f"--rounds is {options.rounds}, but round 1 is not counted; give at least 2")
    return options
