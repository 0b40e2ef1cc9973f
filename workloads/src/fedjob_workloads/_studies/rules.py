"""The parameters of a table that contradict a formula."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

_FOR_PREDICTIONS: Final = (
    "label",
    "time",
    "event",
    "positive",
    "classes",
    "classWeights",
    "heldOut",
    "testPath",
    "split",
    "missing",
)
_HARMLESS: Final = {"heldOut": 0, "missing": "Drop"}


def contradictions(given: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the name and the problem of each, given ``data.parameters`` as in a manifest."""
    for name in _FOR_PREDICTIONS:
        if given.get(name) not in (None, _HARMLESS.get(name)):
            remedy = "move it to strategy.parameters" if name == "positive" else "remove it"
            yield name, f"a formula names the outcome and uses all complete rows; {remedy}"
    if given.get("user") is not None:
        yield "user", "does not work with a formula; remove it, and give each site a file of its own"
