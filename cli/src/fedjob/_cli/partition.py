"""``fedjob partition``."""

import os
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from rich.table import Table

from fedjob._api.job import Job
from fedjob._cli.output import answer
from fedjob._cli.tables import table_of
from fedjob._results.partition import MAX_COLUMNS, class_count, label_distance, padded
from fedjob_protocol.client_api import Survey


def show_partition(file: Path, overrides: Sequence[str], *, plot: Path | None) -> None:
    """Print the examples of each client, and draw them if ``plot`` is given."""
    os.environ["MPLBACKEND"] = "agg"  # a notebook sets a backend that may not be installed here
    found = Job.from_yaml(file, *overrides).partition(plot=plot)
    notes = (f"note: {note}" for note in found.notes)
    answer(found.details, *notes, *_summary(found.details), *([] if plot is None else [f"wrote {plot}"]))


def _summary(survey: Survey) -> tuple[Table, str]:
    """Return the table of clients, and a line about their differences."""
    shares = survey.clients
    classes = class_count(shares)
    if classes <= MAX_COLUMNS:
        columns = [str(label) for label in range(classes)]
        cells = [[str(count or "·") for count in padded(share, classes)] for share in shares]
    else:
        columns = ["classes"]
        cells = [[f"{sum(count > 0 for count in share.labels or ())} of {classes}"] for share in shares]
    rows = [[share.name, str(share.examples), *row] for share, row in zip(shares, cells, strict=True)]
    table = table_of(["client", "examples", *columns], rows, left=["client"])
    sizes = [share.examples for share in shares]
    text = f"{len(shares)} clients, {sum(sizes)} examples: {min(sizes)} to {max(sizes)}, median {median(sizes):g}"
    distance = label_distance(shares)
    return table, text if distance is None else f"{text}; label skew {distance:.2f} (0: equal, 1: nothing in common)"
