"""The report of a complete job."""

import json
from pathlib import Path
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob._api.arguments import StrPath
from fedjob._api.display import framed
from fedjob._api.records import Records
from fedjob._errors import UsageError
from fedjob._local.locations import location, written
from fedjob._results.report import document
from fedjob._results.report.spreadsheet import as_csv
from fedjob._results.report.webpage import as_html
from fedjob_protocol.algorithms import Curve, Result, Table, Text
from fedjob_protocol.wire import printable


class Report:
    """The [report](../study.md) of a complete job, from `Run.report`. A notebook shows its page."""

    def __init__(self, content: document.Report) -> None:
        self._content = content

    @property
    def coefficients(self) -> Records[None]:
        """A record for each term of a regression, with odds or hazard ratios where they have a meaning."""
        rows = [item.model_dump(by_alias=False) for item in self._content.coefficients]
        if ratio := self._content.ratio:
            names = {"estimate": ratio.replace(" ", "_"), "low": "ratio_low", "high": "ratio_high"}
            with np.errstate(over="ignore"):
                for row in rows:
                    row.update({new: float(np.exp(row[old])) for old, new in names.items() if row[old] is not None})
        return Records(rows, None, self._content.caveats)

    @property
    def metrics(self) -> Records[None]:
        """A record for all sites, and one for each."""
        found = self._content.metrics
        rows = [{"site": name, **values} for name, values in {"all sites": found.overall, **found.sites}.items()]
        return Records(rows, None, self._content.warnings)

    @property
    def results(self) -> list[Records[Result]]:
        """The algorithm's results, in its order: the rows of a table, the points of a curve, or a text.

        `details` is the `Table`, `Curve` or `Text` itself, with its `title`.
        """
        return [Records(_rows(result), result, [result.title]) for result in self._content.results or ()]

    def to_dict(self) -> dict[str, Any]:
        """Return all of it, as `fedjob report -o json` does."""
        return self._content.model_dump(mode="json", by_alias=True)

    def to_text(self, format: str = "html") -> str:
        """Return all of it as `html`, `json` or `csv`."""
        match format:
            case "html":
                return as_html(self._content)
            case "json":
                return json.dumps(self.to_dict(), allow_nan=False)
            case "csv":
                return as_csv(self._content).removesuffix("\n")
            case _:
                raise UsageError(f"a report has no format {format!r}; use html, json or csv")

    def save(self, file: StrPath, *, format: str | None = None) -> str:
        """Write or replace a file or an object, by default in the format of its ending; return the file."""
        target = location(file)
        kind = format or Path(file).suffix.lower().removeprefix(".") or "html"
        # Without a byte-order mark, Excel does not take the file for UTF-8.
        data = f"{self.to_text(kind)}\n".encode("utf-8-sig" if kind == "csv" else "utf-8")
        with written(target) as path:
            path.write_bytes(data)
        return str(target)

    @override
    def __repr__(self) -> str:
        return f"<Report of {self._content.job}, round {self._content.round}: {printable(self._content.title)}>"

    def _repr_html_(self) -> str:
        return framed(self.to_text())


def _rows(result: Result) -> list[dict[str, Any]]:
    if isinstance(result, Curve):
        return [{"line": name, "x": x, "y": y} for name, points in result.lines.items() for x, y in points]
    if not isinstance(result, Table):
        return [{"text": result.text}] if isinstance(result, Text) else []
    names = result.columns
    if len(set(names)) < len(names):  # a record has each key once
        names = tuple(f"{name} ({number})" for number, name in enumerate(names, 1))
    return [dict(zip(names, row, strict=True)) for row in result.rows]
