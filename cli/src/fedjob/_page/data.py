"""Build the JSON that the live page of a job polls: its state, a row for each round, and one for each client.

The server keeps one `JobPage` for each job. That remembers the rounds that it has read, and sends a browser only those
that it lacks. ``page.js`` draws them. Round 0 holds the initial model. A client's ``reports`` counts its updates.
"""

import heapq
import time
from collections.abc import Iterable, Mapping
from dataclasses import asdict
from threading import Lock
from typing import Any, Final

from fedjob._errors import FedjobError
from fedjob._manifest.fields import fields_of
from fedjob._results.description import describe_source, hosts, timeline
from fedjob._results.models import choose_round, read_model
from fedjob._results.progress import position_text
from fedjob._results.report import read_report
from fedjob._results.source import Source
from fedjob._results.weights import counts_examples
from fedjob_operator._api.resolve import client_privacy, planned_rounds
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_indices, client_name
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._report.learning import counted_updates, weighted_mean
from fedjob_operator._report.privacy import epsilon_text, privacy_line
from fedjob_operator._report.webpage import as_html
from fedjob_protocol._numerics.tensors import Block
from fedjob_protocol.aggregator_api import LoggedFailure, RoundRecord

Row = dict[str, Any]
MAX_NAMED: Final = 20
"""Maximum number of clients that a row names."""
MAX_INCIDENTS: Final = 100
MAX_ROWS: Final = 100
"""Maximum number of clients in the table."""
MAX_FAILURES: Final = 10
ROUNDS_AT_ONCE: Final = 10
READ_SECONDS: Final = 0.2
"""Time for reading rounds in one request. The next one continues, so that a long job is shown at once."""


class JobPage:
    """The data of one job on the page."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._uid = ""
        self._rounds = Rounds()
        self._lock = Lock()

    def data(self, uid: str, since: int, *, has_ended: bool = False) -> dict[str, Any]:
        """Return the job, with its rounds from number ``since`` on, or with all if its id is not ``uid``.

        With ``has_ended``, the caller knows that nothing runs the job, whatever its lock says.

        Raises:
            FedjobError: If the job cannot be read.
        """
        with self._lock:
            source = self._source
            problem = None
            # Asked first: if the run has ended, the job below is its last version.
            is_running = not has_ended and source.is_running()
            job = source.load()
            if job.metadata.uid != self._uid:  # the job was deleted and created again
                self._uid = job.metadata.uid
                self._rounds = Rounds(has_examples=counts_examples(job))
            failures = []
            try:
                problem = self._read_new_rounds(job)
                failures = source.failures(job)
            except FedjobError as error:
                problem = error.message
            # Rounds and the failures of clients have their own sections.
            incidents = [moment for moment in timeline(job, (), source.events(job)) if moment.is_warning]
            status = job.status
            clients = client_rows(job, self._rounds.clients, failures)
            shown_clients = {row["client"] for row in clients}
            first_round = since if uid == self._uid else 0
            has_unread_rounds = status.rounds.committed >= len(self._rounds.rows)
            result = resulting_model(job)
            return {
                "name": job.metadata.name,
                "uid": self._uid,
                "target": source.target,
                **asdict(describe_source(source, job, is_running=is_running, reads_log=False)),
                "total": planned_rounds(job.spec),
                "committed": max(status.rounds.committed, 0),
                "objective": dump(job.spec.objective) if job.spec.objective else None,
                "summary": dump(status.summary) if status.summary else {},
                "lost": sorted(shown_clients.intersection(status.clients.lost_indices)),
                "rounds": self._rounds.rows[first_round:],
                "clients": clients,
                "population": population(job, self._rounds.clients),
                "result": {"round": result.round, "digest": result.digest} if result else None,
                "hosts": hosts(job),
                "privacy": privacy_line(job),
                "hides_clients": client_privacy(job.spec) is not None,
                "more": problem is None and has_unread_rounds,
                "problem": problem,
                "failures": [failure.model_dump(mode="json") for failure in failures[-MAX_FAILURES:]],
                "incidents": [{"at": item.at.timestamp(), "text": item.text} for item in incidents[-MAX_INCIDENTS:]],
                "progress": progress_rows(job) if is_running else None,
                "settings": dict(fields_of(dump(job)["spec"])),
                "models": {
                    name: model.round for name, model in (("best", status.best), ("newest", status.model)) if model
                },
            }

    def _read_new_rounds(self, job: FederatedJob) -> str | None:
        """Read committed rounds for up to `READ_SECONDS`; return a message if the log lacks some."""
        deadline = time.monotonic() + READ_SECONDS
        rows = self._rounds.rows
        total = job.status.rounds.committed + 1
        while len(rows) < total:
            known = len(rows)
            self._rounds.add(self._source.rounds(job, known, ROUNDS_AT_ONCE))
            if len(rows) == known:
                return f"only {known} of {total} rounds can be read"
            if time.monotonic() > deadline:
                break
        return None

    def report(self) -> str:
        """Return the report as HTML.

        Raises:
            FedjobError: If the job is not complete, or cannot be read.
        """
        with self._lock:
            return as_html(read_report(self._source))

    def model(self, which: str) -> tuple[str, Block]:
        """Return file name and content of the ``best`` or ``final`` model.

        Raises:
            FedjobError: If there is none, or it cannot be read.
        """
        job = self._source.load()
        number = choose_round(job, which)
        digest = next((record.digest for record in self._source.rounds(job) if record.round == number), None)
        content, _path, _header = read_model(self._source, job, number, digest)
        return f"{job.metadata.name}-round-{number}.safetensors", content


class Rounds:
    """The rounds of a job, which only grow."""

    def __init__(self, *, has_examples: bool = True) -> None:
        self._has_examples = has_examples
        self.rows: list[Row] = []
        """The row of each round, by its number."""
        self.clients: dict[int, Row] = {}
        """The latest row of each client, by its index."""

    def add(self, records: Iterable[RoundRecord]) -> None:
        """Add the rounds that are not known yet."""
        for record in records:
            if record.round == len(self.rows):
                self.rows.append(_row(record, has_examples=self._has_examples))
                self._add_clients(record)

    def _add_clients(self, record: RoundRecord) -> None:
        evaluated = {item.client: item.metrics for item in record.client_evaluations}
        new_reports = 1 if record.round > 0 else 0  # sending the initial model is no update
        for item in record.contributors:
            before = self.clients.get(item.client, {"reports": 0, "bytes": 0})
            self.clients[item.client] = {
                "client": item.client,
                "name": item.name,
                "reports": before["reports"] + new_reports,
                "bytes": before["bytes"] + item.bytes,
                "round": record.round,
                "at": record.started_at.timestamp() + item.received_seconds,
                "seconds": item.train_seconds,
                "examples": item.examples if self._has_examples else None,
                "metrics": {**item.metrics, **evaluated.get(item.client, {})},
                "problem": None,
            }
        problems = [(item.client, f"{item.reason}: {item.message}") for item in record.failed]
        problems += [(item.client, f"refused: {item.detail}") for item in record.refused]
        for client, problem in problems:
            known = self.clients.setdefault(client, {"client": client, "name": str(client), "reports": 0, "bytes": 0})
            known["problem"] = f"round {record.round}: {problem}"


def client_rows(job: FederatedJob, known: Mapping[int, Row], failures: Iterable[LoggedFailure]) -> list[Row]:
    """Return a row for each client, with its last problem, also if it has not reported yet.

    Of more than `MAX_ROWS` clients, those with a problem are chosen first, then lost ones, then the latest reports.
    """
    problems: dict[int, Row] = {}
    for failure in failures:
        last_reported_round = known.get(failure.client, {}).get("round", -1)
        if failure.round > last_reported_round:
            problems[failure.client] = {"problem": f"round {failure.round}: {failure.reason}: {failure.message}"}
    lost = frozenset(job.status.clients.lost_indices)
    indices = client_indices(job.status.layout)

    def rank(index: int) -> tuple[bool, bool, int]:
        row = known.get(index, {})
        has_problem = index in problems or bool(row.get("problem"))
        return has_problem, index in lost, row.get("round", -1)

    rows = []
    for index in sorted(heapq.nlargest(MAX_ROWS, indices, key=rank)):
        row = known.get(index) or {"client": index, "name": client_name(job, index), "reports": 0, "bytes": 0}
        rows.append(row | problems.get(index, {}))
    return rows


def progress_rows(job: FederatedJob) -> Row | None:
    """Return the figures of the clients that train in a long round, and their time."""
    current = job.status.current_round
    if current is None or current.progress is None or not current.progress.clients:
        return None
    rows = [
        {"name": client_name(job, row.client), "position": position_text(row), **row.model_dump()}
        for row in current.progress.clients
    ]
    pending = len(current.selected) - current.reported
    return {
        "round": current.number,
        "at": current.progress.observed_at.timestamp(),
        "pending": pending,
        "clients": rows,
    }


def population(job: FederatedJob, known: Mapping[int, Row]) -> dict[str, int]:
    """Count all clients, those that have sent an update, and the lost ones."""
    return {
        "all": len(client_indices(job.status.layout)),
        "trained": sum(row["reports"] > 0 for row in known.values()),
        "lost": len(job.status.clients.lost_indices),
    }


def _row(record: RoundRecord, *, has_examples: bool) -> Row:
    missing = sorted(set(record.participants) - {item.client for item in record.contributors})
    return {
        "round": record.round,
        "at": record.committed_at.timestamp(),
        "seconds": record.duration_seconds,
        "examples": record.examples if has_examples else None,
        "updates": len(record.contributors),
        "participants": len(record.participants),
        "missing": missing[:MAX_NAMED],
        "refused": len(record.refused),
        "judged": [f"{item.client} {item.verdict}" for item in record.judgements[:MAX_NAMED]],
        "bytes": sum(item.bytes for item in record.contributors),
        "metrics": record.metrics or {},
        "range": {name: (spread.lowest, spread.highest) for name, spread in record.spread.items()},
        "training": _training_metrics(record),
        "best": record.best,
        "epsilon": epsilon_text(record.spending.epsilon) if record.spending else None,
    }


def _training_metrics(record: RoundRecord) -> dict[str, tuple[float, float, float]]:
    """Return the mean, the lowest and the highest value among the clients of each metric in training."""
    by_metric: dict[str, list[tuple[float, int]]] = {}
    for update in counted_updates(record):
        for name, value in update.metrics.items():
            by_metric.setdefault(name, []).append((value, update.examples))
    return {name: (weighted_mean(pairs), min(pairs)[0], max(pairs)[0]) for name, pairs in by_metric.items()}
