"""Print the tables of ``fedjob list``, for runs on this machine, and of ``fedjob rounds``."""

import json
import sys
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from rich.table import Table
from rich.text import Text

from fedjob._cli.output import answer, say, wants_json
from fedjob._errors import FedjobError
from fedjob._local.folder import RunFolder
from fedjob._manifest.fields import fields_of
from fedjob._results.progress import rounded
from fedjob_operator._api.resolve import rounds_text
from fedjob_operator._api.status import resulting_metrics
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._report.privacy import epsilon_text
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol.aggregator_api import RoundRecord

MAX_NAMED = 10
"""Limit of the clients that a row names for each verdict on updates, such as ``Rejected`` or ``Clipped``."""
MAX_CONTRIBUTORS = 20
"""Limit of the clients that a row lists."""
_OPTIONAL_COLUMNS = ("judged", "epsilon", "seal")
"""Shown only if a round has a value. The seal identifies the parties of a round under secure aggregation."""


def table_of(columns: Iterable[str], rows: Iterable[Iterable[str]], *, left: Iterable[str]) -> Table:
    """Return a table for `answer`.

    Args:
        columns: Headings.
        rows: Cells.
        left: Columns that are aligned to the left; the others have numbers.
    """
    table = Table(box=None, pad_edge=False, header_style="bold")
    for column in columns:
        table.add_column(column, justify="left" if column in left else "right", overflow="fold")
    for row in rows:
        table.add_row(*map(Text, row))
    return table


def show_runs(paths: Sequence[Path]) -> None:
    """Print runs, the oldest first, and the fields in which those of one job differ."""
    jobs = {}
    for path in paths:
        try:
            jobs[path] = RunFolder(path).load()
        except FedjobError as error:
            say(f"fedjob: {error.message}", stream=sys.stderr)
    oldest_first = sorted(jobs, key=lambda path: _created(jobs[path]))
    rows = [_run_row(path, jobs[path], jobs.values()) for path in oldest_first]
    columns = ("run", "state", "rounds", "metrics", "differs in")
    cells = []
    for path, row in zip(oldest_first, rows, strict=True):
        rounds = rounds_text(jobs[path].spec, max(row["committed"], 0))
        metrics = " ".join(f"{name} {rounded(value)}" for name, value in row["metrics"].items())
        differs = " ".join(f"{name}={json.dumps(value)}" for name, value in row["differs"].items() if value is not None)
        cells.append((row["run"], row["phase"], rounds, metrics or "-", differs or "-"))
    answer(rows, table_of(columns, cells, left=columns))


def _created(job: FederatedJob) -> datetime:
    return job.metadata.creation_timestamp or datetime.min.replace(tzinfo=UTC)


def _run_row(path: Path, job: FederatedJob, others: Iterable[FederatedJob]) -> dict[str, Any]:
    its_fields = dict(fields_of(dump(job)["spec"]))
    differing: set[str] = set()
    for other in others:
        if other.metadata.name == job.metadata.name:
            fields = dict(fields_of(dump(other)["spec"]))
            differing |= {name for name in fields.keys() | its_fields if fields.get(name) != its_fields.get(name)}
    is_interrupted = not is_finished(job.status) and not RunFolder(path).is_running()
    return {
        "run": str(path),
        "phase": "Interrupted" if is_interrupted else job.status.phase.value,
        "committed": job.status.rounds.committed,
        "rounds": job.spec.rounds,
        "metrics": {metric.name: metric.value for metric in resulting_metrics(job.status)},
        "differs": {name: its_fields.get(name) for name in sorted(differing)},
    }


def show_rounds(records: list[RoundRecord], *, has_examples: bool = True) -> None:
    """Print rounds. Without ``has_examples``, the log has only weights in their place."""
    metric_names = sorted({name for record in records for name in record.metrics or {}})
    optional = [name for name in _OPTIONAL_COLUMNS if any(_optional_cells(record)[name] for record in records)]
    weight = "examples" if has_examples else "weight"
    columns = ("round", "clients", weight, *metric_names, "seconds", "refused", "failed", *optional, "digest")
    rows = [_row(record, metric_names, optional) for record in records]
    answer(records, table_of(columns, rows, left=("clients", "judged", "seal", "digest")))
    if records and records[0].round == 0 and records[0].contributors and not wants_json():
        note = "round 0 is the initial model: its client has created it, but has not trained"
        say(f"note: {note}", stream=sys.stderr)  # scripts read the table from standard output


def _optional_cells(record: RoundRecord) -> dict[str, str]:
    return {
        "judged": _judged(record),
        "epsilon": epsilon_text(record.spending.epsilon) if record.spending else "",
        "seal": (record.seal or "").removeprefix("sha256:")[:12],
    }


def _row(record: RoundRecord, metric_names: list[str], optional: list[str]) -> list[str]:
    metrics = record.metrics or {}
    return [
        # A round has a base if it did not start from the previous one, as after the training has diverged.
        str(record.round) if record.base is None else f"{record.round} (from {record.base.round})",
        _contributors(record),
        str(record.examples),
        *(rounded(metrics[name]) if name in metrics else "-" for name in metric_names),
        f"{record.duration_seconds:.3f}",
        str(len(record.refused)),
        str(len(record.failed)),
        *(_optional_cells(record)[name] or "-" for name in optional),
        record.digest.removeprefix("sha256:")[:12],
    ]


def _contributors(record: RoundRecord) -> str:
    """Name the clients of a round, or count them if they are many."""
    clients = sorted(item.client for item in record.contributors)
    return ",".join(map(str, clients)) if len(clients) <= MAX_CONTRIBUTORS else f"{len(clients)} clients"


def _judged(record: RoundRecord) -> str:
    """Name the clients whose updates were rejected or adjusted, by verdict."""
    verdicts: dict[str, list[int]] = {}
    for judgement in record.judgements:
        verdicts.setdefault(judgement.verdict, []).append(judgement.client)
    return "; ".join(f"{name} {shortened(clients, MAX_NAMED)}" for name, clients in sorted(verdicts.items()))
