"""``fedjob partition``: print each client's share of the examples by class, and how much the shares differ."""

import os
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import Final

from rich.table import Table

from fedjob._api.job import Job
from fedjob._cli.output import answer
from fedjob._cli.tables import table_of
from fedjob._results.partition import MAX_COLUMNS, class_count, label_distance, padded
from fedjob_protocol._messages.client_api import ClientShare, Survey

MAX_ROWS: Final = 100
SAMPLED_ROWS: Final = 21


def show_partition(file: Path, overrides: Sequence[str], *, plot: Path | None) -> None:
    """Print the examples of each client, and draw them if ``plot`` is given."""
    os.environ["MPLBACKEND"] = "agg"  # a notebook sets a backend that may not be installed here
    records = Job.from_yaml(file, *overrides).partition(plot=plot)
    table, differences = _summary(records.details)
    written = [] if plot is None else [f"wrote {plot}"]
    answer(records.details, *(f"note: {note}" for note in records.notes), table, differences, *written)


def _summary(survey: Survey) -> tuple[Table, str]:
    """Return the table of clients, and a line about their differences."""
    shares = survey.clients
    shown = _shown(survey.clients)
    classes = class_count(shares)
    if classes <= MAX_COLUMNS:
        columns = [str(label) for label in range(classes)]
        cells = [[str(count or "·") for count in padded(share, classes)] for share in shown]
    else:  # too many for a column each, so only count the classes that a client has
        columns = ["classes"]
        cells = [[f"{sum(count > 0 for count in share.labels or ())} of {classes}"] for share in shown]
    rows = [[share.name, str(share.examples), *row] for share, row in zip(shown, cells, strict=True)]
    table = table_of(["client", "examples", *columns], rows, left=["client"])
    sizes = [share.examples for share in shares]
    text = f"{len(shares)} clients, {sum(sizes)} examples: {min(sizes)} to {max(sizes)}, median {median(sizes):g}"
    if (distance := label_distance(shares)) is not None:
        text += f"; label skew {distance:.2f} (0: equal, 1: nothing in common)"
    if len(shown) < len(shares):
        text += f"\nthe table has {len(shown)} clients, from the smallest to the largest; -o json has all"
    return table, text


def _shown(shares: Sequence[ClientShare]) -> Sequence[ClientShare]:
    """Return all clients, or of many those at evenly spaced ranks by size."""
    if len(shares) <= MAX_ROWS:
        return shares
    ranked = sorted(shares, key=lambda share: share.examples)
    return [ranked[step * (len(ranked) - 1) // (SAMPLED_ROWS - 1)] for step in range(SAMPLED_ROWS)]
