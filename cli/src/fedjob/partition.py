"""``fedjob partition``: show how a job's data are divided among its clients, before anything is trained."""

import os
from collections.abc import Sequence
from itertools import cycle
from pathlib import Path
from statistics import median
from typing import Final

import numpy as np
from pydantic import ValidationError
from rich.table import Table

from fedjob import EXIT_USAGE, CommandError, answer, file_errors
from fedjob.child import run_module
from fedjob.manifest import load_manifest, with_layout
from fedjob.show import table_of
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.build.config import client_config
from fedjob_operator.core.observed import PodRole
from fedjob_protocol.client_api import ClientShare, Survey, SurveyedClient, SurveyRequest

MAX_COLUMNS: Final = 20
"""Limit of the classes with a column in the table, and with an entry in the legend of the chart."""
MAX_BARS: Final = 1000
ROW_INCHES: Final = 0.22
"""Height of a client's row in the chart."""


def show_partition(file: Path, overrides: Sequence[str], *, plot: Path | None) -> None:
    """Print the examples of each client, and draw them if ``plot`` is given.

    Raises:
        CommandError: If the manifest is wrong, the data cannot be read or divided, or the chart cannot be written.
    """
    job = load_manifest(file, overrides)
    request, own = survey_request(job)
    if not request.clients:
        raise CommandError(f"{job.metadata.name}: all groups have their own trainer, which reads its own data")
    # The client program reads the data. Relative paths start at the folder of the manifest.
    text = request.model_dump_json(by_alias=True)
    done = run_module("fedjob_client.checks.shares", folder=file.resolve().parent, task="reading the data", text=text)
    if done.returncode != 0:
        raise CommandError(done.stderr)
    try:
        survey = Survey.model_validate_json(done.stdout)
    except ValidationError as error:
        raise CommandError(f"unexpected output while reading the data: {done.stdout[:200]!r}") from error
    if plot is not None:
        draw(survey, plot, title=job.metadata.name)
    answer(
        survey,
        *(f"note: group {name} has its own trainer, which reads its own data" for name in own),
        *_summary(survey),
        *([] if plot is None else [f"wrote {plot}"]),
    )


def survey_request(job: FederatedJob) -> tuple[SurveyRequest, list[str]]:
    """Return the request for a job's data, and the groups with their own trainer, whose data are not known."""
    accepted = with_layout(job)
    own = {group.name for group in job.spec.client_groups if group.trainer is not None}
    clients = []
    for entry in accepted.status.layout:
        for index in range(entry.first, entry.first + entry.count) if entry.group not in own else ():
            config = client_config(accepted, role=PodRole.CLIENT, index=index)
            clients.append(SurveyedClient(index=index, name=config.name, data=config.data))
    return SurveyRequest(
        model=None if job.spec.client_groups[0].trainer else job.spec.model.name,
        seed=job.spec.seed,
        clients=tuple(clients),
    ), sorted(own)


def _summary(survey: Survey) -> tuple[Table, str]:
    """Return the table of clients, and a line about their differences."""
    shares = survey.clients
    classes = _classes(shares)
    if classes <= MAX_COLUMNS:
        columns = [str(label) for label in range(classes)]
        cells = [[str(count or "·") for count in _padded(share, classes)] for share in shares]
    else:
        columns = ["classes"]
        cells = [[f"{sum(count > 0 for count in share.labels or ())} of {classes}"] for share in shares]
    rows = [[share.name, str(share.examples), *row] for share, row in zip(shares, cells, strict=True)]
    table = table_of(["client", "examples", *columns], rows, left=["client"])
    sizes = [share.examples for share in shares]
    text = f"{len(shares)} clients, {sum(sizes)} examples: {min(sizes)} to {max(sizes)}, median {median(sizes):g}"
    distance = label_distance(shares)
    return table, text if distance is None else f"{text}; label skew {distance:.2f} (0: equal, 1: nothing in common)"


def _classes(shares: Sequence[ClientShare]) -> int:
    return max(len(share.labels or ()) for share in shares)


def _padded(share: ClientShare, classes: int) -> list[int]:
    labels = share.labels or ()
    return [*labels, *(0,) * (classes - len(labels))]


def label_distance(shares: Sequence[ClientShare]) -> float | None:
    """Return the mean total variation distance between the labels of a client and all labels, weighted by examples.

    This is half the sum of the absolute differences of the shares of each class: 0 if all clients are alike.
    """
    if any(share.labels is None for share in shares):
        return None
    rows = [_padded(share, _classes(shares)) for share in shares]
    totals = [sum(column) for column in zip(*rows, strict=True)]
    everything = sum(totals)
    apart = sum(
        abs(count - total * sum(row) / everything) for row in rows for count, total in zip(row, totals, strict=True)
    )
    return apart / 2 / everything if everything else None


def draw(survey: Survey, file: Path, *, title: str) -> None:
    """Write a bar chart as PNG: a bar for each client, divided into its classes.

    Raises:
        CommandError: If Matplotlib is not installed, there are too many clients, or the file cannot be written.
    """
    os.environ["MPLBACKEND"] = "agg"  # a notebook sets a backend that may not be installed here
    try:
        from matplotlib import color_sequences  # noqa: PLC0415 - optional
        from matplotlib.figure import Figure  # noqa: PLC0415 - optional
    except ImportError:
        message = "--plot needs Matplotlib, from the extra [plot]: pip install matplotlib"
        raise CommandError(message, exit_code=EXIT_USAGE) from None
    shares = survey.clients
    if len(shares) > MAX_BARS:
        raise CommandError(f"--plot shows at most {MAX_BARS} clients, the job has {len(shares)}", exit_code=EXIT_USAGE)
    classes = _classes(shares)
    counts = np.array([_padded(share, classes) for share in shares])
    sizes, names = [share.examples for share in shares], [share.name for share in shares]
    figure = Figure(figsize=(10, 1.8 + ROW_INCHES * len(shares)), layout="constrained")
    axes = figure.add_subplot(title=f"{title}: {len(shares)} clients, {sum(sizes)} examples", xlabel="examples")
    axes.bar_label(axes.barh(names, sizes, color="none" if classes else "grey"), fmt="%d", padding=4)
    colours = cycle(color_sequences["tab10" if classes <= 10 else "tab20"])
    for label, (widths, ends) in enumerate(zip(counts.T, counts.cumsum(axis=1).T, strict=True)):
        # Thick lines, because Matplotlib draws thousands of bars slowly.
        axes.hlines(names, ends - widths, ends, next(colours), linewidth=13, label=str(label) if widths.any() else "")
    axes.set(xlim=(0, 1.08 * max(sizes)), ylim=(len(shares) - 0.5, -0.5))
    if 0 < classes <= MAX_COLUMNS:
        figure.legend(title="class", loc="outside lower center", ncols=10)
    with file_errors(file, exit_code=EXIT_USAGE):
        figure.savefig(file, format="png")
