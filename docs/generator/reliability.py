"""The table of ``docs/concepts/reliability.md``, from the results of fault runs that are committed beside it."""

import json
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Final

from generator.markdown import table

PAGE: Final = Path(__file__).resolve().parents[1] / "concepts/reliability.md"
RESULTS: Final = PAGE.parents[1] / "results"
PLACES: Final[Mapping[str, str]] = MappingProxyType(
    {"local": "processes of one machine", "api": "a real API server", "e2e": "a kind cluster"}
)
"""The platforms of fault runs, as named in the results."""
COUNTS: Final = ("runs", "lost", "repeated", "violations")
BEGIN, END = "<!-- counts: made by `make generate` from docs/results -->", "<!-- end of counts -->"


def reliability() -> str:
    """Return the page, with its table up to date; the rest of it is written by hand."""
    before, _, rest = PAGE.read_text(encoding="utf-8").partition(BEGIN)
    _, _, after = rest.partition(END)
    return f"{before}{BEGIN}\n{_counts()}\n{END}{after}"


def _counts() -> str:
    results = json.loads((RESULTS / "faults.json").read_text(encoding="utf-8"))
    rows = [
        [place, *(str(sum(found[count] for found in classes.values())) for count in COUNTS)]
        for name, place in PLACES.items()
        if (classes := results.get(name, {}).get("classes"))
    ]
    return table(("where", *COUNTS), rows)
