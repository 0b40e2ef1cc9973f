"""Answer the survey in a job with ``spec.privacy``, in which no site sends its own figures.

The manifest then declares the columns and their categories, in ``privacy.columns``. From these, every site derives the
same *blank*: a summary without figures. With secure aggregation, a site fills the blank as a vector of integers, of
which the server sees only the total over all sites. With differential privacy, the figures come from the manifest.
"""

from collections import Counter
from collections.abc import Iterable, Sequence

import numpy as np

from fedjob_client.errors import ColumnError
from fedjob_client.trainer import Array
from fedjob_protocol._numerics.sums import power_sums
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._tables.keys import key_among, name_key, short_answers, value_key
from fedjob_protocol._tables.summary import (
    MIN_CELL,
    NO,
    YES,
    ColumnSummary,
    Design,
    Kind,
    Level,
    Outcome,
    SampleCounts,
    SiteSummary,
)
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.table import Column
from fedjob_workloads._tables.site.cells import column_of
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.survey.open_label import UNSTATED
from fedjob_workloads._tables.survey.totals import COUNTS, SUMS, UNREADABLE, places, sample_figures, with_patient_rows


def declared_kinds(columns: Sequence[DeclaredColumn] | None) -> Wanted:
    """Return the kinds with which a file is read."""
    if not columns:
        remedy = "list the model's inputs there, and the outcome of a formula"
        raise ColumnError(f"privacy.columns is missing; {remedy}, since no site tells its columns")
    keys = frozenset(name_key(column.name) for column in columns)
    categorical = frozenset(name_key(column.name) for column in columns if column.categories)
    return Wanted(categorical=categorical, numeric=keys - categorical)


def declared_features(site: SiteTable, columns: Iterable[DeclaredColumn]) -> list[Column]:
    """Return the declared inputs of a table; raise `ColumnError` if it lacks one."""
    declared = _inputs(site, columns)
    # In a job without a model, the label, time and event are ordinary columns with a role, and need declaring too.
    for role, key in (site.design.roles or {}).items():
        needs_categories = role != "time" and site.design.positive
        if key not in declared or (needs_categories and not declared[key].categories):
            raise ColumnError(
                f"the {role} is column {key!r}; list it in privacy.columns, with its categories if it has any"
            )
    return [column_of(site.train.table, key, "that privacy.columns lists") for key in declared]


def blank_summary(site: SiteTable, columns: Sequence[DeclaredColumn]) -> SiteSummary:
    """Return the summary without figures, which is the same at every site."""
    is_label_kind_guessed_from_rows = site.label_guess == "Site"
    if is_label_kind_guessed_from_rows:
        raise ColumnError(f"no site tells whether the label has classes or numbers; {UNSTATED}")
    design = site.design
    table = site.train.table
    flow = table.flow  # only a project's table has one
    label_levels, outcome_levels = _levels_of_label(design)
    has_column_names = table.has_header or site.settings.columns
    return SiteSummary(
        design=design,
        rows=0,
        held_out=0,
        min_cell=design.clearance.min_cell if design.clearance else MIN_CELL,
        sample=SampleCounts(subset=flow.subset, missing=dict.fromkeys(flow.missing, 0)) if flow else None,
        keeps_gaps=site.keeps_gaps,
        width=None if has_column_names else len(table.keys),
        label=_blank(design.label, design.label, label_levels),
        outcome=_blank(design.label, design.label, outcome_levels),
        time=None if design.time is None else _blank(design.time, design.time, categories=None),
        columns=tuple(_blank(key, column.name, column.categories) for key, column in _inputs(site, columns).items()),
    )


def summary_figures(site: SiteTable, blank: SiteSummary, summary: SiteSummary) -> dict[str, int]:
    """Return a site's summary as a vector with the layout of the blank, by names such as ``label/missing``."""
    train, _ = site.used(site.usable_keys())
    label_columns = {"label/": train.label, "outcome/": train.outcome}
    figures = {name: getattr(summary, name) for name in COUNTS} | sample_figures(summary)
    if blank.design.data_set:
        figures[UNREADABLE] = summary.unreadable or 0
    # `places` yields the label, the outcome, the time and the inputs, each with the prefix of its names.
    for (prefix, declared), (_, summarised) in zip(places(blank), places(summary), strict=True):
        entries = {name: getattr(summarised, name) for name in SUMS}
        entries["hides_values"] = int(summarised.hides_values)
        if site.sends_true_sums:
            entries |= _true_level_figures(declared, summarised)
            figures |= {prefix + name: value for name, value in entries.items()}
            continue
        if summarised.leak:
            entries[summarised.leak.value] = 1
        column = label_columns.get(prefix) or train.table.columns[declared.key]
        true_rows = _rows_by_level(column, train.numbers)
        if declared.key in site.only_described:
            # No model uses the column, so it may have rare levels. Saying which would confirm the manifest's guess.
            entries["unlisted_rare"] = int(summarised.has_rare)
            true_rows.clear()
        entries |= _level_figures(declared, summarised, true_rows, is_outcome=prefix == "outcome/")
        figures |= {prefix + name: value for name, value in entries.items()}
    return with_patient_rows(figures, summary.patient_rows)


def manifest_summary(site: SiteTable, columns: Sequence[DeclaredColumn]) -> SiteSummary:
    """Return a summary with the manifest's means and scales, and only the number of rows from the table."""
    blank = blank_summary(site, columns)
    declared_by_key = {name_key(column.name): column for column in columns}

    def filled(column: ColumnSummary) -> ColumnSummary:
        """Give a column stand-in figures, from which pooling recovers the declared levels, mean and scale."""
        if column.kind is Kind.CATEGORY:
            levels = tuple(level.model_copy(update={"rows": 1}) for level in column.levels)
            return column.model_copy(update={"levels": levels})
        if not column.key and site.design.data_set:  # texts without a label
            return column
        declared = declared_by_key.get(column.key)
        if declared is None or declared.mean is None or declared.scale is None:
            raise ColumnError(f"privacy.columns needs mean and scale of {column.key!r}, since no site tells them")
        total, squares = power_sums(count=1, mean=declared.mean, squared_deviations=declared.scale**2)
        return column.model_copy(update={"levels": (), "counted": 1, "total": total, "squares": squares})

    train, _ = site.used(site.usable_keys())
    fields = {
        "rows": len(train.numbers),
        "label": filled(blank.label),
        "outcome": filled(blank.outcome),
        "columns": tuple(map(filled, blank.columns)),
    }
    return blank.model_copy(update=fields)


def _levels_of_label(design: Design) -> tuple[Sequence[str] | None, Sequence[str] | None]:
    """Return the declared levels of the label, and those after ``positive`` was applied; ``None`` for numbers."""
    if design.outcome not in (Outcome.CLASSES, Outcome.SURVIVAL):
        return None, None
    is_yes_or_no = design.positive is not None or design.outcome is Outcome.SURVIVAL
    if design.classes is None and not is_yes_or_no:
        raise ColumnError("data.parameters.classes is missing; list the labels, since no site tells them")
    default_levels = () if design.positive else (NO, YES)
    label_levels = design.classes or default_levels
    outcome_levels = (NO, YES) if is_yes_or_no else label_levels
    return label_levels, outcome_levels


def _inputs(site: SiteTable, columns: Iterable[DeclaredColumn]) -> dict[str, DeclaredColumn]:
    """Return the declared columns by key, without label and time."""
    outcome_keys = (site.design.label, site.design.time)
    by_key = {name_key(column.name): column for column in columns}
    return {key: column for key, column in by_key.items() if key not in outcome_keys}


def _blank(key: str, name: str, categories: Sequence[str] | None) -> ColumnSummary:
    """Return a column without figures. A number has the levels 0 and 1, in case it has no other values."""
    kind = Kind.CATEGORY
    if categories is None:
        kind = Kind.NUMBER
        categories = (NO, YES)
    spellings = {value_key(category): category for category in categories}
    yes_no_keys = short_answers(spellings)  # for letters such as y and n
    levels = tuple(Level(key=yes_no_keys.get(level, level), name=spelt, rows=0) for level, spelt in spellings.items())
    return ColumnSummary(key=key, name=name, kind=kind, levels=levels)


def _rows_by_level(column: Column, rows: Array) -> Counter[str]:
    """Count the rows of each level that occurs, including the rare ones."""
    if column.kind is not Kind.CATEGORY:
        return Counter()
    codes = column.values[rows]
    counts = np.bincount(codes[codes >= 0]).tolist()
    return Counter({level: count for level, count in zip(column.levels, counts, strict=False) if count})


def _true_level_figures(declared: ColumnSummary, summarised: ColumnSummary) -> dict[str, int]:
    """Return the rows of each level in a project, without any entry that only some sites would fill.

    So numbers have no levels: if only the sites with nothing but 0 and 1 counted them, the total would be their part.
    """
    is_withheld = summarised.has_unknown  # a true summary names all its values
    if is_withheld:
        return {"hides_values": 1}
    declared_levels = [level.key for level in declared.levels]
    figures = Counter[str]()
    for level in summarised.levels if declared.kind is Kind.CATEGORY else ():
        key = key_among(level.key, declared_levels)
        figures[f"rows/{key}" if key in declared_levels else "unlisted_rare"] += level.rows
    return figures


def _level_figures(
    declared: ColumnSummary, summarised: ColumnSummary, true_rows: Counter[str], *, is_outcome: bool
) -> dict[str, int]:
    """Return the rows of the levels that the site's limits let it tell, and flags for the others."""
    declared_levels = [level.key for level in declared.levels]
    common = {level.key: level.rows for level in summarised.levels}
    is_binary_outcome = is_outcome and len(declared_levels) == 2
    if is_binary_outcome and len(common) == 1:  # the count of the rare class follows from the total anyway
        common |= true_rows
    figures = Counter[str]()
    for level in {*common, *true_rows}:
        key = key_among(level, declared_levels)
        if key not in declared_levels:
            flag = "unlisted" if level in common else "unlisted_rare"
            figures[flag] = 1
        elif level in common:
            figures[f"rows/{key}"] += common[level]
        else:
            figures[f"rare/{key}"] = 1
    return figures
