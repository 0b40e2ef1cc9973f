"""Shorten the lists of a round's view, so that it fits the operator's limit with any number of clients. Pure.

Each list keeps all its clients. Entries are whole until the list has used its room. The others keep only the fields
from which the operator decides and warns. The round log has everything.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import lru_cache
from itertools import accumulate, takewhile
from typing import Final

from fedjob_protocol._codes.metric_names import is_loss
from fedjob_protocol._messages.client_api import non_finite_metrics
from fedjob_protocol.aggregator_api import (
    MAX_PARTICIPANTS,
    OMITTED,
    ClientEvaluation,
    Contribution,
    FailedClient,
)
from fedjob_protocol.wire import MAX_METRICS, Answer

ROOM_BYTES: Final = 512 << 10
"""Size of the whole entries of one list."""
SHOWN_FAILURES: Final = 3
"""Failures of each reason that a message of the operator may quote."""


def abridged_contributors(contributors: Sequence[Contribution]) -> list[Contribution]:
    """Return the contributors without their epochs. Of the shortened ones, each metric stays where it is highest."""
    num_whole = _num_fitting(_without_epochs(item) for item in contributors)
    others = contributors[num_whole:]
    peaks = _peaks(others)
    brief = (_brief(item, peaks.get(item.client, {})) for item in others)
    return [*map(_without_epochs, contributors[:num_whole]), *brief]


def abridged_failures(failures: list[FailedClient]) -> list[FailedClient]:
    """Return the failures with the first messages of each reason, and then the rarest ones, as far as they fit."""
    if sum(len(failure.message.encode()) for failure in failures) <= ROOM_BYTES:
        return failures
    kept: set[int] = set()
    seen = Counter[str]()
    for failure in failures:
        seen[failure.reason] += 1
        if seen[failure.reason] <= SHOWN_FAILURES:
            kept.add(failure.client)
    counts = Counter(failure.message for failure in failures)
    by_rarity = sorted(failures, key=lambda failure: counts[failure.message])
    kept.update(failure.client for failure in by_rarity[: _num_fitting(by_rarity)])
    return [item if item.client in kept else _without_message(item.client, item.reason) for item in failures]


def abridged_evaluations(evaluations: Sequence[ClientEvaluation]) -> list[ClientEvaluation]:
    """Return the clients' evaluations. A shortened one keeps one metric, which is a loss if it has any."""
    num_whole = _num_fitting(evaluations)
    return [*evaluations[:num_whole], *map(_brief_evaluation, evaluations[num_whole:])]


def _num_fitting(entries: Iterable[Answer]) -> int:
    """Return how many of the first entries fit into `ROOM_BYTES`."""
    totals = accumulate(len(entry.model_dump_json(by_alias=True).encode()) for entry in entries)
    return len(list(takewhile(lambda total: total <= ROOM_BYTES, totals)))


def _without_epochs(item: Contribution) -> Contribution:
    return item.model_copy(update={"epochs": ()}) if item.epochs else item


def _peaks(contributors: Iterable[Contribution]) -> dict[int, dict[str, float]]:
    """Return by client the metrics that are highest there."""
    highest: dict[str, tuple[float, int]] = {}
    for item in contributors:
        for name, value in item.metrics.items():
            known = highest.get(name)
            is_peak = value > known[0] if known else len(highest) < MAX_METRICS
            if is_peak:
                highest[name] = value, item.client
    peaks: dict[int, dict[str, float]] = {}
    for name, (value, client) in highest.items():
        peaks.setdefault(client, {})[name] = value
    return peaks


def _brief(item: Contribution, metrics: dict[str, float]) -> Contribution:
    return Contribution(
        client=item.client,
        name="",
        examples=item.examples,
        bytes=item.bytes,
        digest=item.digest,
        received_seconds=round(item.received_seconds, 3),
        transfer_seconds=round(item.transfer_seconds, 3),
        train_seconds=None if item.train_seconds is None else round(item.train_seconds, 6),
        metrics=metrics,
        unread=item.unread,
        notices=item.notices,
        spending=item.spending,
    )


@lru_cache(maxsize=MAX_PARTICIPANTS)  # each report of a failure is answered with a view
def _without_message(client: int, reason: str) -> FailedClient:
    return FailedClient(client=client, reason=reason, message=OMITTED)


def _brief_evaluation(item: ClientEvaluation) -> ClientEvaluation:
    names = [*filter(is_loss, item.metrics), *item.metrics][:1]
    problem = item.problem
    if problem and not non_finite_metrics(problem):
        problem = OMITTED
    baseline = item.baseline
    if baseline:
        baseline = baseline.model_copy(update={"confusion": None, "roc": None, "problem": None})
    metrics = {name: item.metrics[name] for name in names}
    return item.model_copy(update={"metrics": metrics, "problem": problem, "baseline": baseline})
