"""Find the entries of ``data.parameters`` that contradict a study's formula.

A formula names the outcome, and a study analyses all complete rows. So the parameters that choose a label or hold rows
out would be ignored. The operator refuses them in a manifest, and a site refuses them when it reads its table.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from fedjob_workloads._tables.formula.unsupported import IMPUTATION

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
"""Values that only state what a study does anyway."""


def contradictions(parameters: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the name and the message of each contradicting parameter, spelled as in a manifest."""
    for name in _FOR_PREDICTIONS:
        value = parameters.get(name)
        if value is not None and value != _HARMLESS.get(name):
            remedy = "move it to strategy.parameters" if name == "positive" else "remove it"
            if name == "missing":
                remedy += f" ({IMPUTATION})"
            yield name, f"a formula names the outcome and uses all complete rows; {remedy}"
    if parameters.get("user") is not None:  # the column by which one file is divided among clients
        yield "user", "does not work with a formula; remove it, and give each site a file of its own"
