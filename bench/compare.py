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
    for name in options.only or MEASUREMENTS:
        runs: dict[str, list[list[dict[str, Any]]]] = defaultdict(list)
        for run in range(options.runs):
            for label in sorted(checkouts, reverse=run % 2 == 1):
                runs[label].append(_checks(checkouts[label], name, quick=options.quick))
        print(f"{name}: a ratio above 1 means that this checkout is worse")
        for other, this in zip(zip(*runs["other"], strict=True), zip(*runs["this"], strict=True), strict=True):
            _print_pair(other, this)


def _checks(checkout: Path, name: str, *, quick: bool) -> list[dict[str, Any]]:
    """Run one benchmark of a checkout, and return its results."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "results.json"
        command = [checkout / ".venv/bin/python", "-c", ONE_REPEAT, "--only", name, "--json", file]
        subprocess.run([*command, *["--quick"] * quick], cwd=checkout / "bench", stdout=subprocess.DEVNULL, check=True)
        checks: list[dict[str, Any]] = json.loads(file.read_bytes())["sections"][0]["checks"]
    return checks


def _print_pair(other: tuple[dict[str, Any], ...], this: tuple[dict[str, Any], ...]) -> None:
    before, after = (
        Row(name=label, unit=checks[0]["unit"], values=tuple(check["value"] for check in checks))
        for label, checks in (("other", other), ("this", this))
    )
    cost, reference = (after, before) if this[0]["at_most"] else (before, after)
    ratio = f"{cost.median / reference.median:.2f}" if reference.median else "none"
    print(f"{this[0]['name']}: ratio {ratio}", before.line(), after.line(), sep="\n", flush=True)


if __name__ == "__main__":
    main()
