"""Compare upload times with another checkout: ``python bench/compare_uploads.py OTHER``, after ``make init`` in both.

An aggregator of each checkout runs, and they receive the same updates in turns, so that both meet the same noise. Both
must speak this checkout's protocol. Pass this checkout as ``OTHER`` to see the noise that remains.
"""

import argparse
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from typing import Final

from aggregator import Connection, Rounds, aggregator, model_and_update
from children import HERE
from report import print_pairs
from uploads import UPLOADS_PER_ROUND

from fedjob_protocol.tensors import xxh3_of

ROUNDS: Final = 12


def main() -> None:
    """Print, for staging in memory and on disk, both medians and the ratio within the pairs."""
    parser = argparse.ArgumentParser(description="Compare the upload times of this checkout with another one's.")
    parser.add_argument("other", type=Path, help="folder of the other checkout")
    parser.add_argument("--runs", type=int, default=5, help="pairs of aggregators for each staging [default: 5]")
    options = parser.parse_args()
    checkouts = {"other": options.other.resolve(), "this": HERE.parent}
    model, update = model_and_update()
    for where, staging_bytes in (("in memory", None), ("on disk", 0)):
        pairs = [_pair(checkouts, model, update, staging_bytes, reverse=run % 2 == 1) for run in range(options.runs)]
        print_pairs(f"upload of 100 MB, staged {where}", pairs)


def _pair(
    checkouts: dict[str, Path], model: memoryview, update: memoryview, staging_bytes: int | None, *, reverse: bool
) -> dict[str, float]:
    """Upload to one aggregator of each checkout in turns, and return their milliseconds per upload."""
    digest = xxh3_of(update)
    seconds: dict[str, list[float]] = {label: [] for label in checkouts}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="fedjob-bench-")))
        sides = []
        for label in sorted(checkouts, reverse=reverse):
            python = str(checkouts[label] / ".venv/bin/python")
            child = stack.enter_context(aggregator(folder / label, staging_bytes=staging_bytes, python=python))
            rounds = stack.enter_context(closing(Rounds(child)))
            rounds.start_with(model)
            sides.append((label, rounds, stack.enter_context(closing(Connection(child.url)))))
        for number in range(1, ROUNDS + 1):
            for _, rounds, _ in sides:
                rounds.open(number, UPLOADS_PER_ROUND)
            for client in range(UPLOADS_PER_ROUND):
                for label, rounds, connection in sides:
                    seconds[label].append(rounds.upload(connection, number, client, update, digest))
                    if client == UPLOADS_PER_ROUND - 1:
                        rounds.wait_committed(number)  # or the commit would slow the other's upload
            sides.reverse()
    return {label: 1e3 * median(values) for label, values in seconds.items()}


if __name__ == "__main__":
    main()
