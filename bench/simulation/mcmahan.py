"""Repeat the experiment of McMahan et al. (arXiv 1602.05629) on Fashion-MNIST, in fedjob and in pfl-research.

A 784-200-200-10 network, 100 clients, 10 per round, one epoch in batches of 10; IID, and two shards per client.
Memory is the peak of the summed PSS, in a short run of its own.
The curves agree if the distance between their means is at most the spread of the seeds (largest minus smallest,
averaged over the two systems). Both are averaged over all evaluated rounds, and again over the later half of them.
"""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from statistics import fmean, median
from typing import Final, NamedTuple

from bench.harness.machine import Others, describe, require_linux
from bench.harness.report import Check, Row
from bench.simulation.experiment import Experiment, Outcome
from bench.simulation.systems import Fedjob, System, add_options, install_pfl, pfl_configurations, positive, versions

DEBIAN_FOLDER: Final = Path("/usr/share/datasets/fashion-mnist")
FILES: Final = [f"{part}-{kind}-ubyte.gz" for part in ("train", "t10k") for kind in ("images-idx3", "labels-idx1")]
PARTITIONS: Final = {"IID": "IID", "Shards": "Two shards per client"}
SHORT_ROUNDS: Final = 6
COLOURS: Final = ("#3084d0", "#38a078", "#dd8038")


class Point(NamedTuple):
    """Test accuracy of the seeds after one round, in percent."""

    round: int
    mean: float
    low: float
    high: float


@dataclass(frozen=True, slots=True)
class Comparison:
    """The runs of some systems on one partition. The last is the peer."""

    title: str
    runs: Mapping[str, Sequence[Outcome]]

    def curves(self) -> dict[str, list[Point]]:
        """Return the accuracy by round of each system."""
        return {name: _curve(runs) for name, runs in self.runs.items()}

    def checks(self) -> list[Check]:
        """Compare the distance of the means with the spread. The steep first rounds could hide a late difference."""
        *own, (_, peer) = self.curves().items()
        checks = []
        for name, curve in own:
            pairs = list(zip(curve, peer, strict=True))
            checks += [
                Check(
                    name=f"{name}: distance, rounds {part[0][0].round} to {part[-1][0].round}",
                    value=fmean(abs(ours.mean - theirs.mean) for ours, theirs in part),
                    unit="%",
                    goal=fmean(point.high - point.low for pair in part for point in pair),
                )
                for part in (pairs, pairs[len(pairs) // 2 :])
            ]
        return checks

    def ratios(self) -> list[Check]:
        """Compare the times per round with the peer's."""
        seconds = {name: median(fmean(run.gaps) for run in runs) for name, runs in self.runs.items()}
        *own, (_, peer) = seconds.items()
        return [Check(name=f"{name}: per round, of pfl's", value=ours / peer, unit="x", goal=1.0) for name, ours in own]

    def agrees(self) -> bool | None:
        """Return the verdict, or ``None`` for a single seed, which has no spread."""
        has_spread = all(len(runs) > 1 for runs in self.runs.values())
        return all(check.is_met for check in self.checks()) if has_spread else None

    def times(self) -> list[Row]:
        """Return the seconds of the whole command, and the mean seconds per round with evaluations."""
        whole = {f"{name}: whole command": [run.seconds for run in runs] for name, runs in self.runs.items()}
        rounds = {f"{name}: per round": [fmean(run.gaps) for run in runs] for name, runs in self.runs.items()}
        return [Row(name=name, unit="s", values=tuple(values)) for name, values in (whole | rounds).items()]

    def text(self) -> str:
        """Format the curves, the times and the verdict."""
        curves = self.curves()
        lines = [f"{self.title}: test accuracy in %, mean [smallest - largest]"]
        lines.append("  round" + "".join(f"{name:>24}" for name in curves))
        for points in zip(*curves.values(), strict=True):
            cells = (f"{point.mean:.1f} [{point.low:.1f} - {point.high:.1f}]" for point in points)
            lines.append(f"  {points[0].round:>5}" + "".join(f"{cell:>24}" for cell in cells))
        lines += [row.line() for row in self.times()] + [check.line() for check in self.ratios()]
        if self.agrees() is None:
            return "\n".join([*lines, "  no verdict: it needs two seeds or more"])
        verdict = f"  the curves {'agree' if self.agrees() else 'DO NOT AGREE'} within the spread of the seeds"
        return "\n".join([*lines, *(check.line() for check in self.checks()), verdict])

    def document(self) -> dict[str, object]:
        """Return the comparison for JSON."""
        return {
            "title": self.title,
            "agrees": self.agrees(),
            "checks": [check.document() for check in self.checks()],
            "ratios": [check.document() for check in self.ratios()],
            "times": [row.document() for row in self.times()],
            "curves": {name: [point._asdict() for point in curve] for name, curve in self.curves().items()},
            "accuracyBySeed": {name: [run.accuracy for run in runs] for name, runs in self.runs.items()},
        }


def main() -> None:
    """Run, compare and print."""
    options = _options()
    require_linux()
    if missing := [name for name in FILES if not (options.data / name).is_file()]:
        sys.exit(f"bench: {options.data} has no {missing[0]}; install Debian's dataset-fashion-mnist, or pass --data")
    experiment = Experiment(
        work="mcmahan",
        clients=100,
        per_round=10,
        rounds=options.rounds,
        batch_size=10,
        learning_rate=0.05,
        evaluate_every=options.evaluate_every,
        images=str(options.data.resolve()),
    )
    python, others = install_pfl(options.environment), Others()
    systems = _warmed_up(Fedjob(hosts=options.hosts, folder=options.folder), python, experiment)
    comparisons = []
    for partition, title in list(PARTITIONS.items())[: 1 if options.quick else None]:
        runs: dict[str, list[Outcome]] = {system.name: [] for system in systems}
        for seed in range(options.seeds):
            for system in systems[:: -1 if seed % 2 else 1]:
                run = system.run(replace(experiment, partition=partition, seed=seed))
                runs[system.name].append(run)
                print(
                    f"{partition}, seed {seed}, {system.name}: {run.final_accuracy:.1%}, {run.seconds:.1f} s",
                    flush=True,
                )
        comparisons.append(Comparison(title, runs))
    print(*(f"\n{comparison.text()}" for comparison in comparisons), sep="\n")
    short = replace(experiment, rounds=min(experiment.rounds, SHORT_ROUNDS), partition="IID")
    peaks = {system.name: system.run(short, sample=True).memory / 1e6 for system in systems}
    memory = [Row(name=f"{name}: peak memory", unit="MB", values=(peak,)) for name, peak in peaks.items()]
    print("", *(row.line() for row in memory), sep="\n")
    print(f"\nothers used {others.cores():.2f} cores")
    if options.json:
        document = {
            "machine": {**describe(), **versions(), "hosts": str(options.hosts)},
            "othersCores": others.cores(),
            "experiment": {key: value for key, value in asdict(experiment).items() if key not in {"seed", "partition"}},
            "memory": [row.document() for row in memory],
            "comparisons": [comparison.document() for comparison in comparisons],
        }
        options.json.write_text(json.dumps(document, indent=1) + "\n", encoding="utf-8")
    if options.plot:
        plot(comparisons, options.plot)


def plot(comparisons: Sequence[Comparison], file: Path) -> None:
    """Draw one panel per partition: a line for the mean of the seeds, and a band for their range."""
    from matplotlib.figure import Figure  # noqa: PLC0415 - only for --plot

    figure = Figure(figsize=(10, 3.8), dpi=100, layout="constrained")
    for number, comparison in enumerate(comparisons, 1):
        axes = figure.add_subplot(1, len(comparisons), number, facecolor="#f5f7f9")
        for (name, curve), colour in zip(comparison.curves().items(), COLOURS, strict=False):
            rounds, means, lows, highs = zip(*curve, strict=True)
            seconds = median(run.seconds for run in comparison.runs[name])
            axes.fill_between(rounds, lows, highs, color=colour, alpha=0.2, linewidth=0)
            axes.plot(rounds, means, color=colour, label=f"{name}: {means[-1]:.1f} % in {seconds:.0f} s")
        axes.set_title(comparison.title, loc="left", fontweight="bold")
        axes.set(xlabel="round", ylabel="test accuracy in %")
        axes.grid(axis="y", color="#d8dde3")
        axes.spines[:].set_visible(False)
        axes.tick_params(length=0)
        axes.legend(loc="lower right", frameon=False)
    figure.savefig(file)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=positive, metavar="N", help="rounds of a run [default: 40; --quick: 16]")
    parser.add_argument("--seeds", type=positive, metavar="N", help="runs of each setting [default: 3; --quick: 1]")
    parser.add_argument("--quick", action="store_true", help="run few rounds, and only the partition IID")
    parser.add_argument(
        "--evaluate-every", type=positive, default=2, metavar="N", help="rounds between evaluations [default: 2]"
    )
    parser.add_argument(
        "--data", type=Path, default=DEBIAN_FOLDER, metavar="DIR", help="gzipped IDX files [default: %(default)s]"
    )
    parser.add_argument("--plot", type=Path, metavar="FILE", help="also draw the curves")
    add_options(parser)
    options = parser.parse_args()
    options.rounds = options.rounds or (16 if options.quick else 40)
    options.seeds = options.seeds or (1 if options.quick else 3)
    if options.rounds < 2:
        parser.error("argument --rounds: a time per round needs two rounds or more")
    return options


def _warmed_up(fedjob: Fedjob, python: Path, experiment: Experiment) -> list[System]:
    """Fill the caches with short runs; return fedjob, and pfl in its fastest configuration."""
    short = replace(experiment, rounds=min(experiment.rounds, SHORT_ROUNDS), partition="IID")
    fedjob.run(replace(short, rounds=1))
    return [fedjob, min(pfl_configurations(python), key=lambda pfl: median(pfl.run(short).gaps))]


def _curve(runs: Sequence[Outcome]) -> list[Point]:
    by_round = {number: [100 * run.accuracy[number] for run in runs] for number in runs[0].accuracy}
    return [Point(number, fmean(values), min(values), max(values)) for number, values in by_round.items()]
