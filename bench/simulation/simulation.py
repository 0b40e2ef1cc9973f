"""Measure simulations of 100 to 10,000 clients; those with PyTorch side by side with pfl-research.

The contenders of a row take turns, after a short run that fills the caches. A run's time per round is the median of its
rounds after the first. Memory is the peak of the summed PSS of all processes. It is sampled every 0.1 s in runs of its
own, which are not timed.
"""

import argparse
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from statistics import fmean, median
from typing import Final

from bench.harness.machine import Others, describe, require_linux, wait_until_idle
from bench.harness.report import Check, Row, Section, write_json
from bench.simulation.experiment import Experiment, Outcome
from bench.simulation.systems import Fedjob, System, add_options, install_pfl, pfl_configurations, positive, versions

ROUGHLY: Final = 1.25
"""Largest ratio that counts as the same."""
SAMPLED_ROUNDS: Final = 10
"""Length of the runs that measure sizes. The status has as many rounds."""


@dataclass(frozen=True, slots=True)
class Series:
    """The runs of one contender."""

    name: str
    timed: list[Outcome] = field(default_factory=list)
    sampled: list[Outcome] = field(default_factory=list)

    def per_round(self) -> Row:
        """Return the seconds per round. The note has the mean, which shows rare slow rounds."""
        note = f"mean {fmean(gap for run in self.timed for gap in run.gaps):.3g}"
        return replace(self._row("per round", "s", [median(run.gaps) for run in self.timed]), note=note)

    def start(self) -> Row:
        """Return the seconds from the command to the end of round 1."""
        return self._row("command to end of round 1", "s", [run.ends[0] for run in self.timed])

    def accuracy(self) -> Row:
        """Return the accuracy after the last round."""
        return self._row("final accuracy", "%", [100 * run.final_accuracy for run in self.timed])

    def memory(self) -> Row:
        """Return the peak memory of all processes."""
        return self._row("peak memory", "MB", [run.memory / 1e6 for run in self.sampled])

    def status(self) -> Row:
        """Return the largest size of the status."""
        return self._row("largest status", "bytes", [run.status for run in self.sampled])

    def _row(self, what: str, unit: str, values: list[float]) -> Row:
        return Row(name=f"{self.name}: {what}", unit=unit, values=tuple(values))


def alternate(contenders: Mapping[str, tuple[System, Experiment]], options: argparse.Namespace) -> list[Series]:
    """Run the contenders in turn, with a new seed and the reverse order each time."""
    results = [Series(name) for name in contenders]
    for system, experiment in contenders.values():
        system.run(replace(experiment, rounds=2))
    for pair in range(options.pairs):
        for series in results[:: -1 if pair % 2 else 1]:
            system, experiment = contenders[series.name]
            if not options.quick:
                wait_until_idle()
            series.timed.append(system.run(replace(experiment, seed=pair)))
            series.sampled.append(
                system.run(replace(experiment, seed=pair, rounds=min(experiment.rounds, SAMPLED_ROUNDS)), sample=True)
            )
    return results


def pytorch(fedjob: Fedjob, options: argparse.Namespace) -> Section:
    """Compare 1,000 small PyTorch clients with pfl-research."""
    experiment = _small_clients(options)
    systems: list[System] = [fedjob, *pfl_configurations(install_pfl(options.environment))]
    ours, *theirs = alternate({system.name: (system, experiment) for system in systems}, options)
    best = min(theirs, key=lambda series: series.per_round().median)
    earliest = min(theirs, key=lambda series: series.start().median)
    smallest = min(theirs, key=lambda series: series.memory().median)
    quantities = (Series.per_round, Series.accuracy, Series.start, Series.memory)
    lost = best.accuracy().median - ours.accuracy().median
    checks = (
        _ratio(f"per round, of {best.name}", Series.per_round, ours, best, 0.5),
        Check(name="accuracy below pfl's, in points", value=lost, unit="", goal=2.0),
        _ratio("end of round 1, of pfl's best", Series.start, ours, earliest, 1.5),
        _ratio("memory, of pfl's best", Series.memory, ours, smallest, 2.0),
    )
    return Section(
        name="pytorch",
        title=f"1,000 PyTorch clients, 50 per round; pfl's fastest configuration: {best.name}",
        rows=tuple(quantity(series) for quantity in quantities for series in (ours, *theirs)),
        checks=checks,
    )


def logistic(fedjob: Fedjob, options: argparse.Namespace) -> Section:
    """Measure rounds whose training takes almost no time."""
    experiment = Experiment(work="logistic", clients=1000, per_round=10, rounds=20 if options.quick else 200)
    (ours,) = alternate({"fedjob": (fedjob, experiment)}, options)
    return Section(
        name="logistic",
        title="1,000 clients of the built-in logistic, 10 per round",
        rows=(ours.per_round(), ours.start(), ours.memory()),
        checks=(Check(name="per round", value=ours.per_round().median, unit="s", goal=0.03),),
    )


def start(fedjob: Fedjob, options: argparse.Namespace) -> Section:
    """Measure the start and the memory of 100 NumPy clients, which all train."""
    experiment = Experiment(work="logistic", clients=100, per_round=100, rounds=5 if options.quick else 20)
    (ours,) = alternate({"fedjob": (fedjob, experiment)}, options)
    return Section(
        name="start",
        title="100 NumPy clients, all in each round",
        rows=(ours.start(), ours.memory(), ours.per_round()),
        checks=(
            Check(name="command to end of round 1", value=ours.start().median, unit="s", goal=4.0),
            Check(name="peak memory", value=ours.memory().median, unit="MB", goal=400.0),
        ),
    )


def scale(fedjob: Fedjob, options: argparse.Namespace) -> Section:
    """Measure the cost of clients that are not selected."""
    experiment = Experiment(work="logistic", clients=1000, per_round=100, rounds=8 if options.quick else 50)
    contenders = {f"{count:,} clients": (fedjob, replace(experiment, clients=count)) for count in (1000, 10_000)}
    few, many = alternate(contenders, options)
    compared = {"per round": Series.per_round, "memory": Series.memory, "status": Series.status}
    return Section(
        name="scale",
        title="10,000 against 1,000 clients of the built-in logistic, 100 per round",
        rows=tuple(quantity(series) for quantity in (*compared.values(), Series.start) for series in (few, many)),
        checks=tuple(_ratio(f"{name}, of 1,000 clients", each, many, few, ROUGHLY) for name, each in compared.items()),
    )


ROWS: Final = {"pytorch": pytorch, "logistic": logistic, "start": start, "scale": scale}


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=list(ROWS), help="measure only this row")
    parser.add_argument("--pairs", type=positive, metavar="N", help="runs of each contender [default: 3; --quick: 1]")
    parser.add_argument("--quick", action="store_true", help="run few rounds, and do not wait for an idle machine")
    add_options(parser)
    options = parser.parse_args()
    require_linux()
    options.pairs = options.pairs or (1 if options.quick else 3)
    names, machine = options.only or list(ROWS), {**describe(), "hosts": str(options.hosts)}
    if "pytorch" in names:
        install_pfl(options.environment)
        machine |= versions()
    print(", ".join(f"{key} {value}" for key, value in machine.items()), flush=True)
    sections = []
    for name in names:
        began, others = time.monotonic(), Others()
        section = ROWS[name](Fedjob(hosts=options.hosts, folder=options.folder), options)
        sections.append(replace(section, seconds=time.monotonic() - began, others=others.cores()))
        print(f"\n{sections[-1].text()}", flush=True)
        if options.json:
            write_json(options.json, machine, sections)


def _small_clients(options: argparse.Namespace) -> Experiment:
    return Experiment(work="small", clients=1000, per_round=50, rounds=8 if options.quick else 30)


def _ratio(name: str, quantity: Callable[[Series], Row], first: Series, second: Series, goal: float) -> Check:
    return Check(name=name, value=quantity(first).median / quantity(second).median, unit="x", goal=goal)
