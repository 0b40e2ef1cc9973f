"""Immutable evidence from one run of a job on any platform, as input for the oracles."""

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

from pydantic import ValidationError
from safetensors.numpy import load_file

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_protocol.aggregator_api import RoundRecord

NEVER: Final = float("inf")
WEIGHTS_SEARCHED: Final = 16
"""Number of values per tensor to search for in logs."""
SHORTEST_WEIGHT: Final = 8
"""Shorter strings could match unrelated numbers."""
ClientRound = tuple[int, int]
"""A client index and a round number."""


class StatusSeen(NamedTuple):
    """One version of the status, as it was written."""

    term: int
    committed: int
    """Number of the last committed round; -1 before the initial model."""
    size: int
    """Bytes of the status as JSON."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """One run of one job."""

    status: FederatedJobStatus
    """The final status."""
    history: tuple[StatusSeen, ...]
    """Every version of the status that was seen, in the order in which they were written."""
    rounds: tuple[RoundRecord, ...]
    """The aggregator's round log."""
    trainings: Counter[ClientRound] = field(default_factory=Counter)
    """Number of times a client started training in a round, across all its processes."""
    died: Counter[ClientRound] = field(default_factory=Counter)
    """Number of times a client process was killed before a round was committed."""
    writes: int
    """Writes to the API server or, locally, to the file that replaces it."""
    leftovers: tuple[str, ...] = ()
    """Names of the processes, pods and temporary files left after the job was deleted."""
    texts: Mapping[str, str] = field(default_factory=dict)
    """Logs and Events, by name."""
    secrets: Mapping[str, str] = field(default_factory=dict)
    """Tokens and printed weights that must not appear in the texts, keyed by a name that is safe to show."""


def interrupted(
    trainings: Iterable[Mapping[str, int]], deaths: Mapping[int, float], rounds: Iterable[RoundRecord]
) -> Counter[ClientRound]:
    """Count the training runs whose process was killed before the round was committed.

    Args:
        trainings: The trainers' log entries: client, round and process ID.
        deaths: Wall-clock times at which processes were killed, by process ID.
        rounds: The round log.
    """
    committed = {record.round: record.committed_at.timestamp() for record in rounds}
    return Counter(
        (note["client"], note["round"])
        for note in trainings
        if deaths.get(note["pid"], NEVER) < committed.get(note["round"], NEVER)
    )


def logged_rounds(log: Path) -> Iterator[RoundRecord]:
    """Return the records before the first unreadable one, since a fault may have damaged the log."""
    for line in log.read_bytes().splitlines() if log.exists() else ():
        try:
            yield RoundRecord.model_validate_json(line)
        except ValidationError:
            return


def lines_of(path: Path) -> list[dict[str, Any]]:
    """Read a JSON Lines file."""
    if not path.exists():
        return []
    return [json.loads(line) for line in path.read_text(encoding="utf-8").splitlines()]


def printed_weights(aggregator: Path) -> Iterator[tuple[str, str]]:
    """Return weights from the existing checkpoints, as Python prints them and as hexadecimal bytes."""
    for path in sorted(aggregator.glob("checkpoints/round-*.safetensors")):
        try:
            tensors = load_file(path)
        except Exception:  # noqa: BLE001 - a fault may have damaged it; then it holds no weights
            continue
        for name, tensor in tensors.items():
            where = f"{name} of {path.stem}"
            yield f"bytes of {where}", tensor.tobytes()[:SHORTEST_WEIGHT].hex()
            for value in tensor.flat[:WEIGHTS_SEARCHED]:
                for form in {str(value), str(float(value))}:
                    if len(form) >= SHORTEST_WEIGHT:
                        yield f"{form[:4]}… of {where}", form
