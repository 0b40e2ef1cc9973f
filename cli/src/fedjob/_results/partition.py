"""Count and draw the examples of a job's clients before anything is trained, for `fedjob partition`.

A child process reads the data as the clients would, and returns each client's *share*: its examples by class. A custom
trainer may load other data than the manifest names, so its group's data are *unknown*. A *hopeful* count assumes that
it loads the manifest's data set, and the user gets a note. A `Survey` is here just the shares of all clients.
"""

from collections.abc import Sequence
from itertools import cycle
from pathlib import Path
from typing import Final

import numpy as np

from fedjob._errors import EXIT_USAGE, DataError, ManifestError, UsageError, file_errors
from fedjob._local.data_paths import unmounted_claims
from fedjob._local.processes import ask_module
from fedjob._manifest.coverage import data_at_sites
from fedjob._manifest.reading import with_layout
from fedjob_operator._api.resolve import federation_group
from fedjob_operator._api.spec import ClientGroup
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._messages.client_api import ClientShare, Survey, SurveyedClient, SurveyRequest
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._registry.builtin import DATA_SETS

MAX_COLUMNS: Final = 20
"""Limit of the classes with a column in the table, and with an entry in the legend of the chart."""
MAX_BARS: Final = 1000
ROW_INCHES: Final = 0.22
"""Height of a client's row in the chart."""


def count_readable(job: FederatedJob, home: Path) -> tuple[Survey, list[str]]:
    """Return the examples of each client whose data fedjob can read, and notes on the groups with their own trainer.

    Raises:
        DataError: If the data cannot be read or divided.
    """
    if problems := unmounted_claims(job):
        raise ManifestError(problems)
    certain_request, uncertain_groups = survey_request(job)
    _, unknown = survey_request(job, is_hopeful=True)
    assumed = [name for name in uncertain_groups if name not in unknown]
    notes = []
    try:
        survey = count_examples(job, home, is_hopeful=True)
    except DataError as error:
        if not assumed:
            raise
        # A trainer with its own loader may use the name of a data set for files in another layout.
        problem = f"{error.message} (a trainer with its own loader may not need this)"
        if not certain_request.clients:
            raise DataError(f"{job.metadata.name}: the examples cannot be counted: {problem}") from error
        survey = count_examples(job, home)
        notes.append(f"the examples of {', '.join(assumed)} cannot be counted: {problem}")
    else:
        if assumed:
            notes.append(f"the counts of {', '.join(assumed)} hold if the trainer uses the manifest's dataset as it is")
    return survey, [*(f"group {name} has its own trainer, which reads its own data" for name in unknown), *notes]


def count_examples(job: FederatedJob, home: Path, *, is_hopeful: bool = False) -> Survey:
    """Return the examples of each client whose data are known; see `survey_request`.

    Raises:
        DataError: If the data cannot be read or divided.
    """
    request, unknown_groups = survey_request(job, is_hopeful=is_hopeful)
    if not request.clients:
        cause = "all groups have their own trainer, and their data are at other sites or are no dataset of fedjob"
        remedy = "to count them, name a dataset such as npz in spec.data.name; to divide it, set spec.data.partition"
        raise DataError(f"{job.metadata.name}: {cause}; {remedy}")
    site_group = federation_group(job.spec)
    if site_group and site_group.name not in unknown_groups and (problem := data_at_sites(job)):
        raise UsageError(problem)
    # The client program reads the data. Relative paths start at the folder of the manifest.
    text = request.model_dump_json(by_alias=True)
    module = "fedjob_client._checks.shares"
    return ask_module(module, Survey.model_validate_json, folder=home, task="reading the data", text=text)


def survey_request(job: FederatedJob, *, is_hopeful: bool = False) -> tuple[SurveyRequest, list[str]]:
    """Return the request for a job's data, and the groups with their own trainer, whose data are not known.

    If it ``is_hopeful``, each trainer on this machine is taken to use the built-in data set that its group has.
    """
    accepted = with_layout(job)
    groups = job.spec.client_groups
    unknown_groups = {group.name for group in groups if group.trainer}
    if is_hopeful:
        unknown_groups -= {group.name for group in groups if _has_data_set(job, group)}
    elif len(unknown_groups) == len(groups):
        # All groups have a custom trainer, so a partition in the manifest can only be meant for those trainers.
        unknown_groups = {group.name for group in groups if not _is_divided(job, group)}
    clients = []
    for entry in accepted.status.layout:
        if entry.group in unknown_groups:
            continue
        for index in range(entry.first, entry.first + entry.count):
            config = client_config(accepted, role=PodRole.CLIENT, index=index)
            clients.append(SurveyedClient(index=index, name=config.name, data=config.data))
    request = SurveyRequest(
        model=None if job.spec.client_groups[0].trainer else job.spec.model.name,
        seed=job.spec.seed,
        clients=tuple(clients),
    )
    return request, sorted(unknown_groups)


def _is_divided(job: FederatedJob, group: ClientGroup) -> bool:
    """Return whether a group has a part of a built-in data set, which its trainer gets from ``load_data``."""
    return _has_data_set(job, group) and effective_data(job.spec.data, group.data).partition is not None


def _has_data_set(job: FederatedJob, group: ClientGroup) -> bool:
    return group.external is None and effective_data(job.spec.data, group.data).name in DATA_SETS


def class_count(shares: Sequence[ClientShare]) -> int:
    """Return the number of classes."""
    return max(len(share.labels or ()) for share in shares)


def padded(share: ClientShare, classes: int) -> list[int]:
    """Return a client's examples of every class."""
    labels = share.labels or ()
    return list(labels) + [0] * (classes - len(labels))


def label_distance(shares: Sequence[ClientShare]) -> float | None:
    """Return the mean total variation distance between the labels of a client and all labels, weighted by examples.

    This is half the sum of the absolute differences in the proportion of each class: 0 if all clients are alike.
    """
    if any(share.labels is None for share in shares):
        return None
    classes = class_count(shares)
    rows = [padded(share, classes) for share in shares]
    totals = [sum(column) for column in zip(*rows, strict=True)]
    everything = sum(totals)
    if not everything:
        return None
    # A client with the pooled proportions would have total * size / everything examples of a class.
    deviation = sum(
        abs(count - total * size / everything)
        for row, size in zip(rows, map(sum, rows), strict=True)
        for count, total in zip(row, totals, strict=True)
    )
    return float(deviation / 2 / everything)


def draw(survey: Survey, file: Path, *, title: str) -> None:
    """Write a bar chart as PNG: a bar for each client, divided into its classes.

    Raises:
        FedjobError: If Matplotlib is not installed, there are too many clients, or the file cannot be written.
    """
    try:
        from matplotlib import color_sequences  # noqa: PLC0415 - optional
        from matplotlib.figure import Figure  # noqa: PLC0415 - optional
    except ImportError:
        message = "--plot needs Matplotlib, from the extra [plot]: pip install matplotlib"
        raise UsageError(message) from None
    shares = survey.clients
    if len(shares) > MAX_BARS:
        raise UsageError(f"--plot shows at most {MAX_BARS} clients, the job has {len(shares)}")
    classes = class_count(shares)
    counts = np.array([padded(share, classes) for share in shares])
    sizes = [share.examples for share in shares]
    names = [share.name for share in shares]
    figure = Figure(figsize=(10, 1.8 + ROW_INCHES * len(shares)), layout="constrained")
    axes = figure.add_subplot(title=f"{title}: {len(shares)} clients, {sum(sizes)} examples", xlabel="examples")
    bars = axes.barh(names, sizes, color="none" if classes else "grey")  # with classes, they only carry the totals
    axes.bar_label(bars, fmt="%d", padding=4)
    colours = cycle(color_sequences["tab10" if classes <= 10 else "tab20"])
    for label, (widths, ends) in enumerate(zip(counts.T, counts.cumsum(axis=1).T, strict=True)):
        # Thick lines, because Matplotlib draws thousands of bars slowly.
        axes.hlines(names, ends - widths, ends, next(colours), linewidth=13, label=str(label) if widths.any() else "")
    axes.set(xlim=(0, 1.08 * max(sizes)), ylim=(len(shares) - 0.5, -0.5))
    if 0 < classes <= MAX_COLUMNS:
        figure.legend(title="class", loc="outside lower center", ncols=10)
    with file_errors(file, exit_code=EXIT_USAGE):
        figure.savefig(file, format="png")
