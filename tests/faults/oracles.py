"""The six checks that every fault run must pass. Each returns a list of violations.

They are pure functions of a baseline run, a fault run and the fault's allowance, independent of the platform.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from itertools import pairwise
from types import MappingProxyType
from typing import Final

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import ConditionType, Phase
from fedjob_protocol.aggregator_api import Contribution
from tests.faults.allowances import WRITES_SHARE, Allowance
from tests.faults.evidence import Evidence

Oracle = Callable[[Evidence, Evidence, Allowance], list[str]]


def converges(undisturbed: Evidence, faulted: Evidence, allowance: Allowance) -> list[str]:
    """O1: the job ends in the same state."""
    if allowance.end is not None:
        seen = (str(faulted.status.phase), str(faulted.status.reason))
        return [] if seen == allowance.end else [f"the job ended as {_shown(seen)}, not as {_shown(allowance.end)}"]
    before, after = _end(undisturbed.status), _end(faulted.status)
    if allowance.same_reporters:
        before |= _learned(undisturbed.status)
        after |= _learned(faulted.status)
    return [
        f"{name} is {after[name]}, without the fault it is {before[name]}"
        for name in before
        if before[name] != after[name]
    ]


def rounds_once(undisturbed: Evidence, faulted: Evidence, allowance: Allowance) -> list[str]:
    """O2: every round is committed once, in order, with the recorded clients, and surviving clients train once."""
    return [
        *_order(undisturbed, faulted, allowance),
        *_chain(faulted),
        *_digests(undisturbed, faulted, allowance),
        *_recorded(faulted),
        *_trainings(faulted),
    ]


def nothing_left(_undisturbed: Evidence, faulted: Evidence, _allowance: Allowance) -> list[str]:
    """O3: nothing remains after the job is deleted."""
    return [f"{name} is still there after the job was deleted" for name in faulted.leftovers]


def monotonic(_undisturbed: Evidence, faulted: Evidence, allowance: Allowance) -> list[str]:
    """O4: the committed round and the term in the status never decrease, and the status stays small."""
    problems = [] if faulted.history else ["no version of the status was seen"]
    for before, after in pairwise(faulted.history):
        if after.term < before.term:
            problems.append(f"the term went back from {before.term} to {after.term}")
        if after.committed < before.committed:
            problems.append(f"the committed rounds went back from {before.committed} to {after.committed}")
    largest = max((seen.size for seen in faulted.history), default=0)
    if largest > allowance.status_bytes:
        problems.append(f"the status had {largest} bytes, at most {allowance.status_bytes} are expected")
    return problems


def few_writes(undisturbed: Evidence, faulted: Evidence, allowance: Allowance) -> list[str]:
    """O5: the fault costs no more writes than its class allows."""
    if undisturbed.writes <= 0 or faulted.writes <= 0:
        return [f"{undisturbed.writes} and {faulted.writes} writes were counted: the counts are missing"]
    margin = WRITES_SHARE * undisturbed.writes + allowance.writes
    if abs(faulted.writes - undisturbed.writes) <= margin:
        return []
    return [f"{faulted.writes} writes, {undisturbed.writes} ± {margin:g} are expected"]


def no_leaks(_undisturbed: Evidence, faulted: Evidence, _allowance: Allowance) -> list[str]:
    """O6: neither tokens nor weights are in logs and Events."""
    if not faulted.texts or not faulted.secrets:
        return [f"{len(faulted.texts)} texts were searched for {len(faulted.secrets)} secrets: nothing was checked"]
    return [
        f"{secret} is in {text}"
        for text, content in faulted.texts.items()
        for secret, value in faulted.secrets.items()
        if value in content
    ]


ORACLES: Final[Mapping[str, Oracle]] = MappingProxyType(
    {
        "O1 converges": converges,
        "O2 rounds once": rounds_once,
        "O3 nothing left": nothing_left,
        "O4 monotonic": monotonic,
        "O5 few writes": few_writes,
        "O6 no leaks": no_leaks,
    }
)
"""All oracles, by the names used in reports."""


def violations(undisturbed: Evidence, faulted: Evidence, allowance: Allowance) -> list[str]:
    """Run all oracles. Each violation starts with the name of its oracle."""
    return [f"{name}: {line}" for name, check in ORACLES.items() for line in check(undisturbed, faulted, allowance)]


def lost_rounds(evidence: Evidence) -> int:
    """Count the rounds that a status reported as committed but the round log lacks."""
    last = max((seen.committed for seen in evidence.history), default=-1)
    return len(set(range(last + 1)) - {record.round for record in evidence.rounds})


def repeated_work(evidence: Evidence) -> int:
    """Count repeated commits, and repeated training by surviving clients."""
    rounds = len(evidence.rounds) - len({record.round for record in evidence.rounds})
    return rounds + sum(_excess(evidence).values())


_MOMENTARY: Final = frozenset({ConditionType.CLIENTS_READY})
"""Conditions that depend on which pods were up at the end. A job does not wait for pods after its last commit."""


def _end(status: FederatedJobStatus) -> dict[str, object]:
    return {
        "the phase": str(status.phase),
        "the reason": str(status.reason),
        "the number of committed rounds": status.rounds.committed,
        "the layout": status.layout,
        "the list of conditions": sorted(
            (item.type, str(item.status), item.reason) for item in status.conditions if item.type not in _MOMENTARY
        ),
    }


def _learned(status: FederatedJobStatus) -> dict[str, object]:
    """Return the values that depend only on training."""
    return {
        "the model": status.model and (status.model.round, status.model.digest),
        "the best model": status.best and (status.best.round, status.best.value, status.best.digest),
        "the list of metrics": status.metrics,
    }


def _order(undisturbed: Evidence, faulted: Evidence, allowance: Allowance) -> list[str]:
    numbers = [record.round for record in faulted.rounds]
    expected = list(range(len(undisturbed.rounds)))
    if allowance.end is not None and allowance.end[0] == Phase.FAILED:
        expected = list(range(len(numbers)))  # it may end early, but must stay in order
    return [] if numbers == expected else [f"rounds {numbers} were committed, not {expected}"]


def _chain(faulted: Evidence) -> list[str]:
    parents = [None, *(record.digest for record in faulted.rounds)]
    return [
        f"round {record.round} was committed on {record.parent}, not on {parent}"
        for record, parent in zip(faulted.rounds, parents, strict=False)
        if record.parent != parent
    ]


def _digests(undisturbed: Evidence, faulted: Evidence, allowance: Allowance) -> list[str]:
    """Check that the models are identical as long as the same clients reported in every round."""
    problems = []
    alike = True
    for before, after in zip(undisturbed.rounds, faulted.rounds, strict=False):
        reporters, those = _clients(before.contributors), _clients(after.contributors)
        if reporters != those and allowance.same_reporters:
            problems.append(f"clients {those} reported in round {after.round}, not {reporters}")
        alike = alike and reporters == those
        if alike and before.digest != after.digest:
            problems.append(f"round {after.round} has digest {after.digest}, not {before.digest}, by the same clients")
        if alike and before.metrics != after.metrics:
            problems.append(f"round {after.round} has metrics {after.metrics}, not {before.metrics}")
    return problems


def _recorded(faulted: Evidence) -> list[str]:
    """Check that the status agrees with the round log."""
    log = {record.round: record for record in faulted.rounds}
    problems = []
    for row in faulted.status.recent_rounds:
        record = log.get(row.number)
        if record is None:
            problems.append(f"the status has round {row.number}, the round log has not")
            continue
        recorded = (row.digest, row.attempt, row.resample, list(row.contributors))
        truth = (record.digest, record.attempt, record.resample, _clients(record.contributors))
        if recorded != truth:
            problems.append(f"the status has {recorded} for round {row.number}, the round log {truth}")
    return problems


def _trainings(faulted: Evidence) -> list[str]:
    problems = [
        f"client {client} trained {faulted.trainings[client, number]} times in round {number}, "
        f"and died {faulted.died[client, number]} times"
        for client, number in _excess(faulted)
    ]
    for record in faulted.rounds:
        absent = [client for client in _clients(record.contributors) if not faulted.trainings[client, record.round]]
        if record.round > 0 and absent:
            problems.append(f"clients {absent} are in round {record.round}, and did not train")
    return problems


def _excess(faulted: Evidence) -> Counter[tuple[int, int]]:
    """Count the training runs beyond one per client process."""
    return Counter(
        {
            where: count - 1 - faulted.died[where]
            for where, count in faulted.trainings.items()
            if count > 1 + faulted.died[where]
        }
    )


def _clients(contributions: Iterable[Contribution]) -> list[int]:
    return sorted(item.client for item in contributions)


def _shown(end: tuple[str, str]) -> str:
    return f"{end[0]} ({end[1]})"
