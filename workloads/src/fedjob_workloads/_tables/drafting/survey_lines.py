"""Describe a survey as lines for `fedjob survey`, and as records for `Job.survey`.

The survey's `Design` says how the job reads the sites' data. With differential privacy the survey's *basis* is the
manifest, so it has no figures but the numbers of rows. `BySite` has each site's summary of one column.
"""

from collections.abc import Iterator
from typing import Any, Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import in_order
from fedjob_protocol._tables.summary import Basis, Outcome, TableSurvey
from fedjob_workloads._tables.paper.columns import has_levels, name_of, spelling
from fedjob_workloads._tables.survey.columns import BySite, by_column, is_left_out, level_rows, spread

_WITHOUT_FIGURES: Final = "with differential privacy, the sites tell only their numbers of rows"


def findings(survey: TableSurvey) -> list[str]:
    """Return the notes, warnings and errors."""
    lines = [f"note: {_WITHOUT_FIGURES}"] if survey.basis is Basis.MANIFEST else []
    lines += [f"note: {note}" for note in survey.notes]
    lines += [f"warning: {warning}" for warning in survey.warnings]
    lines += [f"error: {error}" for error in survey.errors]
    return lines


def contents(survey: TableSurvey) -> Iterator[str]:
    """Yield a line for each site and column."""
    if survey.basis is Basis.MANIFEST:
        yield from (f"site {site.name}: {site.summary.rows} training rows" for site in survey.sites)
        return
    if survey.sites and survey.sites[0].summary.design.data_set:  # images or texts
        yield from _example_contents(survey)
        return
    for site in survey.sites:
        use = "analysed rows" if site.summary.design.has_formula else f"training rows, {site.summary.held_out} held out"
        yield f"site {site.name}: {site.summary.rows} {use}"
    for label in _labels(survey):
        yield f"label {_column(label)}"
    for column in _columns(survey).values():
        if not is_left_out(column):
            yield f"column {_column(column)}"


def _columns(survey: TableSurvey) -> dict[str, BySite]:
    """Return the columns by key, without their gaps if these include the rows in which a column is merely unused."""
    columns = dict(by_column(survey.sites))
    if any(site.summary.design.has_several_samples for site in survey.sites):
        for key, column in columns.items():
            columns[key] = {site: summary.model_copy(update={"missing": 0}) for site, summary in column.items()}
    return columns


def _example_contents(survey: TableSurvey) -> Iterator[str]:
    """Yield a line for each site with images or texts, with the training examples of its classes."""
    for site in survey.sites:
        summary = site.summary
        label = site.summary.label
        levels = {level.key: f"{level.name} {level.rows}" for level in label.levels}
        classes = [levels[key] for key in in_order(levels)]
        if label.has_rare:
            classes.append("rare classes")
        listed = f" ({shortened(classes, 20)})" if classes and summary.design.outcome is Outcome.CLASSES else ""
        yield f"site {site.name}: {summary.rows} training examples{listed}, {summary.held_out} held out"


def survey_rows(survey: TableSurvey) -> list[dict[str, Any]]:
    """Return a row for each column of the files, with a cell for each site."""
    rows: list[dict[str, Any]] = []
    uses_all_rows = any(site.summary.design.has_formula for site in survey.sites)
    fields = {"analysed rows": "rows"} if uses_all_rows else {"training rows": "rows", "held out": "held_out"}
    for title, field in fields.items():
        counts = {site.name: getattr(site.summary, field) for site in survey.sites}
        rows.append({"column name": f"({title})", **counts, "all sites": sum(counts.values())})
        if survey.basis is Basis.MANIFEST:
            return rows  # only the first count is known
    for column in (*_labels(survey), *_columns(survey).values()):
        if not is_left_out(column):
            cells = {site: _content({site: part}) for site, part in column.items()}
            rows.append({"column name": name_of(column), **cells, "all sites": _content(column)})
    return rows


def _labels(survey: TableSurvey) -> list[BySite]:
    """Return the label, unless the job has no model."""
    label = {site.name: site.summary.label for site in survey.sites if site.summary.design.outcome is not Outcome.NONE}
    return [label] if label else []


def _column(column: BySite) -> str:
    return f"{name_of(column)!r}: {_content(column)}"


def _content(column: BySite) -> str:
    """Describe a column by its categories, or by the mean and standard deviation of its numbers."""
    summaries = column.values()
    if has_levels(column):
        values = [spelling(column, key) for key in in_order(level_rows(summaries))]
        if any(summary.has_unknown for summary in summaries):
            values.append("rare values")
        content = shortened(values, 8)
    elif any(summary.counted for summary in summaries):
        mean, deviation = spread(summaries, is_sample=True)
        content = f"mean {mean:.4g}, standard deviation {deviation:.3g}"
    else:
        content = "too few numbers to describe"
    if any(summary.missing for summary in summaries):
        content += "; has missing values"
    return content
