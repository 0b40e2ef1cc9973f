"""Compare this checkout with another one: ``python bench/compare.py OTHER``, after ``make init`` in both.

Each checkout runs its own `bench.py`. The two alternate, so that a machine whose speed changes affects both alike.
"""

import argparse
import json
import subprocess
import tempfile
from collections import defaultdict
from pathlib import Path
from typing import Any, Final

from children import HERE
from report import Row

from bench import MEASUREMENTS

ONE_REPEAT: Final = "import bench, rounds; rounds.REPEATS = 1; bench.main()"
"""Runs `bench.py` without repeats of its own."""


def main() -> None:
    """Print both medians of each result, and their ratio."""
    parser = argparse.ArgumentParser(description="Compare the benchmarks of this checkout with those of another one.")
    parser.add_argument("other", type=Path, help="folder of the other checkout")
    parser.add_argument("--only", action="append", choices=list(MEASUREMENTS), help="run only this; may be repeated")
    parser.add_argument("--runs", type=int, default=5, help="runs of each checkout [default: 5]")
    parser.add_argument("--quick", action="store_true", help="fewer sizes, as for bench.py")
    options = parser.parse_args()
    checkouts = {"other": options.other.resolve(), "this": HERE.parent}
    available = _benchmarks_of(checkouts["other"])
    for name in options.only or MEASUREMENTS:
        if name not in available:
            print(f"{name}: skipped, the other checkout does not have this benchmark")
            continue
        runs: dict[str, list[dict[str, Any]]] = defaultdict(list)
        for run in range(options.runs):
            for label in sorted(checkouts, reverse=run % 2 == 1):
                runs[label].append(_measure(checkouts[label], name, quick=options.quick))
        print(f"{name}: each ratio is this checkout's median divided by the other's")
        for kind, key in (("rows", "median"), ("checks", "value")):
            for position, result in enumerate(runs["this"][0][kind]):
                other, this = (
                    Row(name=label, unit=result["unit"], values=tuple(run[kind][position][key] for run in runs[label]))
                    for label in checkouts
                )
                ratio = f"{this.median / other.median:.2f}" if other.median else "none"
                print(f"{result['name']}: ratio {ratio}", other.line(), this.line(), sep="\n", flush=True)


def _benchmarks_of(checkout: Path) -> list[str]:
    """Return the names of a checkout's benchmarks."""
    command = [str(checkout / ".venv/bin/python"), "-c", "import bench; print(*bench.MEASUREMENTS)"]
    return subprocess.check_output(command, cwd=checkout / "bench", text=True).split()


def _measure(checkout: Path, name: str, *, quick: bool) -> dict[str, Any]:
    """Run one benchmark of a checkout, and return its results."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "results.json"
        command = [str(checkout / ".venv/bin/python"), "-c", ONE_REPEAT, "--only", name, "--json", str(file)]
        subprocess.run([*command, *["--quick"] * quick], cwd=checkout / "bench", stdout=subprocess.DEVNULL, check=True)
        section: dict[str, Any] = json.loads(file.read_bytes())["sections"][0]
    return section


if __name__ == "__main__":
    main()
