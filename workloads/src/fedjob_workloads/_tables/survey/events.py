"""Refuse an outcome of yes and no whose event is not settled.

By default the event is the value that is sorted last, which is wrong for Dead and Living. And every value that is not
the event counts as none, even Unknown. These checks run before any model is fitted.
Values are compared by their *keys*, in lower case and with 1 and 0 for yes and no.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from fedjob_protocol._tables.keys import in_order, is_number, value_key
from fedjob_protocol._tables.summary import NO, YES

_DEAD: Final = frozenset({"dead", "death", "died", "deceased", "expired"})
_UNKNOWN: Final = re.compile(
    r"(\d+[\W_]+)?(unk(nown)?|unclear|uncertain|unsure|undetermined|indeterminate|missing|refused|pending|n/a|\?"
    r"|(not|don.?t)[ _](known?|sure|recorded|reported|assessed|available|done|stated|evaluable)|no (data|answer)"
    r"|unbekannt|keine angabe|inconnu|desconocido|onbekend)|-9+|9{2,}|8{3,}"
)
_EVENT: Final = re.compile(
    r"1|y|case|dead|death|died|deceased|event|ill|sick|diseased?|malignant|pos(itive)?|present|relapsed?|success"
)
_NO_EVENT: Final = re.compile(
    r"0|n|no|none|(no|non|not)[\W_].*|absent|alive|benign|censored|control|healthy|neg(ative)?|normal"
)
_ORDERED: Final = re.compile(r"[\d<>≤≥-].*")
"""A number or a range, such as ``>50``, whose place in the order has a meaning."""
_CENSORING: Final = re.compile(r"cnsr|(is[ _]?)?censored", re.IGNORECASE)
MISCOUNTED: Final = {
    "unknown": (
        "the outcome {!r} has a value such as Unknown or 9, which would count as no event; in data.parameters.recode, "
        "list it under missing to leave these rows out, or map it to another value under values"
    ),
    "dead": "the outcome {!r} has several words for death, of which one would count as no event; list all in positive",
}


def miscounted(events: Collection[str], others: Collection[str]) -> Iterator[str]:
    """Yield the keys of `MISCOUNTED` for the values that count as no event, but seem to mean something else."""
    numbers = {key for key in (*events, *others) if is_number(key)}
    is_nine_a_code = "9" in others and numbers <= {"0", "1", "2", "3", "4", "9"}  # and not the end of a scale
    if is_nine_a_code or any(map(_UNKNOWN.fullmatch, others)):
        yield "unknown"
    if _DEAD.intersection(events) and _DEAD.intersection(others):
        yield "dead"


def event_problems(
    name: str, events: Sequence[str], others: Sequence[str], *, is_stated: bool, parameters: str = "data.parameters"
) -> Iterator[str]:
    """Yield the reasons to refuse an outcome of yes and no.

    Args:
        name: The name of the outcome's column.
        events: The values that count as the event. With ``others``, they are quoted only if there are just two.
        others: The values that count as no event.
        is_stated: The user or a convention has chosen the events.
        parameters: The place of ``positive`` in the manifest.
    """
    events = [*map(value_key, events)]
    others = [*map(value_key, others)]
    remedy = f"name the event in {parameters}.positive (--positive)"
    yield from (MISCOUNTED[kind].format(name) for kind in miscounted(events, others))
    if is_stated or len(events) != 1 or len(others) != 1:
        return
    if _CENSORING.fullmatch(name) and (events, others) == ([YES], [NO]):
        yield f"the outcome {name!r} seems to mark censored rows, but these would count as the events; {remedy}"
    elif not _is_plausible_event(events[0], others[0]):
        problem = f"{events[0]!r} would count as the event, and not {others[0]!r}, only because it is sorted last"
        yield f"in the outcome {name!r}, {problem}; {remedy}"


def _is_plausible_event(event: str, other: str) -> bool:
    """Return whether more than the order of the alphabet speaks for taking ``event`` as the event."""
    if in_order([event, other]) == (event, other):  # the event is not sorted last, so the user has chosen the order
        return True
    without_numbering = event.lstrip("0123456789_-.:= ")  # "2: alive" becomes "alive"
    if other == YES or _UNKNOWN.fullmatch(event) or _NO_EVENT.fullmatch(without_numbering):
        return False
    if _EVENT.fullmatch(event) or _NO_EVENT.fullmatch(other):
        return True
    return bool(_ORDERED.fullmatch(event) and _ORDERED.fullmatch(other))
