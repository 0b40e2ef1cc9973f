"""The public class `Report`, which offers the parts of a job's report as records, and saves it in each format.

It only rearranges a finished document, whose small counts are already hidden. A part that a job lacks is empty.
"""

import json
import os
from collections.abc import Iterator, Sequence
from numbers import Real
from pathlib import Path
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob._api.arguments import StrPath
from fedjob._api.display import bullets, framed
from fedjob._api.predictions import column_records, input_file
from fedjob._api.records import Records
from fedjob._errors import UsageError, file_errors
from fedjob._local.locations import location, written
from fedjob._results.inputs import Inputs
from fedjob._results.report_prediction import report_predictions
from fedjob_operator._report import document
from fedjob_operator._report.figures import figures
from fedjob_operator._report.plain_text import as_plain_text
from fedjob_operator._report.spreadsheet import as_csv
from fedjob_operator._report.webpage import as_html
from fedjob_operator._report.workload import author_of, workload_attributes
from fedjob_protocol.algorithms import Curve, Result, Table, Text
from fedjob_protocol.wire import Answer, printable


class Report:
    """The [report](../studies/report.md) of a complete job, from `fit` or `Run.report`.

    `print` shows its estimates and warnings, and a notebook shows its page.
    """

    def __init__(self, content: document.Report, draft_notes: Sequence[str] = ()) -> None:
        self._content = content
        self._draft_notes = draft_notes  # the choices that `fit` has made for the user

    @property
    def digest(self) -> str:
        """SHA-256 of the reported model and its history."""
        return self._content.digest

    @property
    def coefficients(self) -> Records[None]:
        """A record for each term of a regression, with odds or hazard ratios where they have a meaning."""
        return Records(map(self._estimate, self._content.coefficients), details=None, notes=self._content.caveats)

    @property
    def crude(self) -> Records[None]:
        """With a formula: the unadjusted estimates, from fitting each main effect alone to the same rows."""
        return Records(map(self._estimate, self._content.crude or ()), details=None)

    @property
    def thresholds(self) -> Records[None]:
        """A record for each threshold of an ordinal model."""
        return Records(map(_record, self._content.thresholds or ()), details=None)

    @property
    def model(self) -> dict[str, Any]:
        """With a formula: its text, subset and event, the deviance, and the standard deviation of random intercepts."""
        return _record(self._content.model) if self._content.model else {}

    @property
    def flow(self) -> dict[str, Any]:
        """With a formula: counts of the rows that were offered, left out and analysed. Hidden counts are `None`."""
        return _record(self._content.flow) if self._content.flow else {}

    @property
    def project(self) -> dict[str, Any]:
        """In a project: its name, and counts of the rows that its sample leaves out. Hidden counts are `None`."""
        return _record(self._content.project) if self._content.project else {}

    @property
    def baseline(self) -> Records[None]:
        """With a formula: Table 1, with a record for each line and group. The group of all rows is `None`."""
        return Records(_table_one_records(self._content.baseline) if self._content.baseline else (), details=None)

    @property
    def tests(self) -> Records[None]:
        """A record for each test: joint tests, and tests of survival curves, proportional hazards and site effects."""
        parts = self._content.all_tests.items()
        rows = ({"section": section, **_record(test)} for section, tests in parts for test in tests)
        return Records(rows, details=None)

    @property
    def survival(self) -> Records[list[dict[str, Any]]]:
        """A record for each point of the Kaplan-Meier curves. `details` has each group's median and numbers at risk."""
        rows = ({"group": curve.group, **_record(point)} for curve in self._content.survival for point in curve.points)
        return Records(rows, self.to_dict()["survival"])

    @property
    def site_effects(self) -> Records[list[dict[str, Any]]]:
        """A record for the effect of `by` at each site. `details` has their means and heterogeneity."""
        effects = self._content.site_effects or ()
        rows = ({"site": site, **self._estimate(effect)} for term in effects for site, effect in term.sites.items())
        return Records(rows, self.to_dict().get("siteEffects", []))

    @property
    def methods(self) -> str:
        """The text of the report's section on methods."""
        return self._content.methods

    @property
    def warnings(self) -> tuple[str, ...]:
        """Warnings about the data files and the results."""
        return self._content.warnings

    @property
    def figures(self) -> dict[str, str]:
        """Each figure as the text of an SVG file, by names such as `flow`, `forest` and `survival`."""
        return figures(self._content)

    @property
    def metrics(self) -> Records[None]:
        """The model's metrics: one record for all sites together, and one for each site."""
        metrics = self._content.metrics
        rows = [{"site": name, **values} for name, values in {"all sites": metrics.overall, **metrics.sites}.items()]
        return Records(rows, details=None, notes=self._content.warnings)

    @property
    def settings(self) -> dict[str, Any]:
        """For a training: its data set, model, local training, strategy and clients."""
        return dict(self._content.settings or {})

    @property
    def importance(self) -> Records[dict[str, Any]]:
        """For boosted trees: a record for each column, highest gain first. `details` also has settings and curve."""
        trees = self._content.trees
        return Records(map(_record, trees.importance if trees else ()), self.to_dict().get("trees", {}))

    @property
    def local_baseline(self) -> Records[dict[str, Any]]:
        """With `training.localBaseline`: a record for each site and metric. `details` also has matrices and curves."""
        baseline = self._content.local_baseline
        if baseline is None:
            return Records((), details={})
        rows: list[dict[str, Any]] = []
        for site in baseline.sites:
            verdict = {"site": site.site, "verdict": site.verdict}
            if site.metrics:
                rows += [{**verdict, "metric": name, **_record(figure)} for name, figure in site.metrics.items()]
            else:
                rows.append({**verdict, "metric": site.metric})
        return Records(rows, self.to_dict()["localBaseline"], baseline.caveats)

    @property
    def results(self) -> list[Records[Result]]:
        """The algorithm's results, in its order: the rows of a table, the points of a curve, or a text.

        `details` is the `Table`, `Curve` or `Text` itself, with its `title`.
        """
        return [Records(_rows(result), details=result, notes=[result.title]) for result in self._content.results or ()]

    @property
    def models(self) -> dict[str, "Report"]:
        """With a plan: the report of each further model by its name. One that failed has the reason in `warnings`."""
        models = author_of(self._content).models(self._content)
        return {name: Report(content) for name, content in models.items()}

    def __getattr__(self, name: str) -> Records[None]:
        """Return the records that a workload declares, such as `effects`."""
        attribute = None if name.startswith("_") else workload_attributes().get(name)
        if attribute is None:
            raise AttributeError(f"'Report' object has no attribute {name!r}", name=name, obj=self)
        return Records(attribute.read(self._content), details=None)

    @override
    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *workload_attributes()]

    def predict(self, rows: Any, *, time: float | None = None) -> Records[dict[str, Any]]:
        """With a formula: return a record for each new row, with its `prediction` and its `linear_predictor`.

        A row with a missing value or an unknown level has `None` for both, and a `reason`.

        Args:
            rows: A file, a data frame of pandas or Polars, or a list of mappings, with the columns of the terms.
            time: For a Cox model: that one of the study's `times` at which to predict the risk. Default: each of them.
        """
        if isinstance(time, bool) or not isinstance(time, Real | None):
            raise UsageError(f"time is {time!r}; give one number, or omit it for all of the study's times")
        with input_file(rows, by_name=True) as file:
            predicted = report_predictions(self._content, Inputs(inputs=file), None if time is None else float(time))
        return column_records(predicted, rows)

    def to_dict(self) -> dict[str, Any]:
        """Return the whole report as a dictionary, as `fedjob report -o json` does."""
        return self._content.model_dump(mode="json", by_alias=True)

    def to_text(self, format: str = "html") -> str:
        """Return the whole report as `html`, `json` or `csv`."""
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
        """Write the report to a file or an object URL, replacing any that exists; return the file.

        By default, the file's extension selects the format.
        """
        target = location(file)
        kind = format or Path(file).suffix.lower().removeprefix(".") or "html"
        # Without a byte-order mark, Excel does not take the file for UTF-8.
        data = f"{self.to_text(kind)}\n".encode("utf-8-sig" if kind == "csv" else "utf-8")
        with written(target) as path:
            path.write_bytes(data)
        return str(target)

    def save_figures(self, folder: StrPath) -> list[str]:
        """Write or replace each figure as `NAME.svg` in a folder, or below a URL; return the files."""
        files = []
        for name, svg in self.figures.items():
            target = location(f"{(os.fspath(folder) or '.').removesuffix('/')}/{name}.svg")
            if isinstance(target, Path):
                with file_errors(target.parent):
                    target.parent.mkdir(parents=True, exist_ok=True)
            with written(target) as path:
                path.write_bytes(svg.encode())
            files.append(str(target))
        return files

    def _estimate(self, item: document.Coefficient) -> dict[str, Any]:
        """Return the record of a coefficient. If the model has a ratio, such as the odds ratio, add exp(estimate)."""
        row = _record(item)
        if ratio := self._content.ratio:
            names = {"estimate": ratio.replace(" ", "_"), "low": "ratio_low", "high": "ratio_high"}
            with np.errstate(over="ignore"):
                row |= {new: float(np.exp(row[old])) for old, new in names.items() if row[old] is not None}
            if item.estimate is None:  # a term without an estimate gets the same keys, with None
                row |= dict.fromkeys(names.values())
        return row

    @override
    def __repr__(self) -> str:
        return f"<Report of {self._content.job}, round {self._content.round}: {printable(self._content.title)}>"

    @override
    def __str__(self) -> str:
        return as_plain_text(self._content, self._draft_notes)

    def _repr_pretty_(self, printer: Any, _cycle: object) -> None:
        printer.text(str(self))

    def _repr_html_(self) -> str:
        return bullets(self._draft_notes) + framed(self.to_text())


def _record(item: Answer) -> dict[str, Any]:
    return item.model_dump(by_alias=False)


def _table_one_records(table: document.ArmTable) -> Iterator[dict[str, Any]]:
    """Yield a record for each cell of Table 1: first the numbers of rows and events, then each variable."""

    def records(variable: str, level: str | None, row: document.ArmRow, difference: float | None = None) -> Any:
        for group, cell in (*row.groups.items(), (None, row.overall)):
            line = {"variable": variable, "level": level, "group": group}
            yield {**line, **_record(cell), "standardised_difference": difference}

    for row in filter(None, (table.rows, table.events)):
        yield from records(f"({row.name})", None, row)
    for described in table.variables:
        for row in filter(None, (described.numbers, *described.levels)):
            level = None if described.numbers else row.name  # a numeric variable has no levels
            yield from records(described.name, level, row, described.standardised_difference)
        if described.missing.overall.count != 0:  # also if the count is hidden, as None
            yield from records(described.name, "(missing)", described.missing)


def _rows(result: Result) -> list[dict[str, Any]]:
    if isinstance(result, Curve):
        return [{"line": name, "x": x, "y": y} for name, points in result.lines.items() for x, y in points]
    if isinstance(result, Text):
        return [{"text": result.text}]
    if not isinstance(result, Table):
        return []
    names = result.columns
    if len(set(names)) < len(names):  # a record has each key once
        names = tuple(f"{name} ({number})" for number, name in enumerate(names, 1))
    return [dict(zip(names, row, strict=True)) for row in result.rows]
