"""Run a project's rules against the totals that the hub sends. No I/O.

The rules are a generator, which yields this site's part of a secure sum, receives the totals, and finally returns the
verdict. The hub repeats its questions after a crash, and a member that has restarted meets them in the middle. So
each question brings all totals so far, and a `Replay` finds its place among them.
"""

from collections.abc import Generator, Mapping, Sequence
from typing import Final, TypeAlias

from fedjob_client.errors import RefusedError
from fedjob_protocol._messages.screening_api import MAX_COUNTS
from fedjob_workloads._tables.pooled.exchange import Verdict

Integers: TypeAlias = list[int]
Outcome: TypeAlias = Verdict | str
"""The verdict of the rules, or the text of an objection that precedes them."""
_TOO_LARGE: Final = (
    "project: the analysis does not pass with the patients of the refresh, and is too large to be checked without them "
    "as well; split it"
)


def with_objections(
    rules: Generator[Integers, Integers, Verdict], objections: Mapping[str, bool]
) -> Generator[Integers, Integers, Outcome]:
    """Add a flag for each possible objection to the first sum, so that nobody learns which site has raised it.

    There is always such a sum. It proves that the job has held its turn at all sites at once.
    """
    flags = [int(is_raised) for is_raised in objections.values()]
    step = _advanced(rules, None)
    totals = yield [*flags, *step] if isinstance(step, list) else flags
    for text, sites in zip(objections, totals, strict=False):
        if sites:
            return text
    if isinstance(step, list):
        step = _advanced(rules, totals[len(flags) :])
    while isinstance(step, list):
        totals = (yield step) if step else []
        step = _advanced(rules, totals)
    return step


def with_fallback(
    first: Generator[Integers, Integers, Outcome], second: Generator[Integers, Integers, Outcome]
) -> Generator[Integers, Integers, Outcome]:
    """Return the first outcome if it accepts or pauses, and else the second. Both share the sums, which are limited."""
    step = _advanced(first, None)
    other = _advanced(second, None)
    while isinstance(step, list):
        if not isinstance(other, list) or len(step) + len(other) > MAX_COUNTS:
            step = _advanced(first, (yield step))
            other = _TOO_LARGE if isinstance(other, list) else other
            continue
        totals = yield [*step, *other]
        other = _advanced(second, totals[len(step) :])
        step = _advanced(first, totals[: len(step)])
    if isinstance(step, Verdict) and (step.refusal is None or step.is_paused):
        return step
    while isinstance(other, list):
        other = _advanced(second, (yield other))
    return other


class Replay:
    """One run of the rules, which remembers its steps."""

    def __init__(self, rules: Generator[Integers, Integers, Outcome]) -> None:
        self._rules = rules
        self._received: list[Integers] = []
        self._steps = [_advanced(rules, None)]

    def after(self, all_totals: Sequence[Sequence[int]]) -> Integers | Outcome:
        """Return the step that follows some totals; raise `RefusedError` if they are not those of its sums."""
        for position, totals in enumerate(all_totals):
            own = self._steps[position]
            if not isinstance(own, list) or len(own) != len(totals):
                raise RefusedError("project: the totals do not fit this site's counts; use the same version everywhere")
            if position == len(self._received):
                self._steps.append(_advanced(self._rules, list(totals)))
                self._received.append(list(totals))
            elif list(totals) != self._received[position]:
                raise RefusedError("project: the hub has sent other totals before; run the analysis again")
        return self._steps[len(all_totals)]


def _advanced(rules: Generator[Integers, Integers, Outcome], totals: Integers | None) -> Integers | Outcome:
    try:
        counts = next(rules) if totals is None else rules.send(totals)
    except StopIteration as end:
        outcome: Outcome = end.value
        return outcome
    return [int(count) for count in counts]
