"""A table whose columns the manifest declares, in a job in which no site tells its own figures."""

from collections import Counter
from collections.abc import Iterable, Sequence

import numpy as np

from fedjob_client._datasets.reading.keys import key_among, name_key, short_answers, value_key
from fedjob_client._datasets.reading.options import Wanted
from fedjob_client._datasets.reading.table import Column
from fedjob_client._tables.cells import column_of
from fedjob_client._tables.site_table import SiteTable
from fedjob_client._tables.statistics import usable
from fedjob_client.errors import ColumnError
from fedjob_client.trainer import Array
from fedjob_protocol._numerics.sums import power_sums
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._survey.open_label import UNSTATED
from fedjob_protocol._survey.totals import COUNTS, SUMS, UNREADABLE, places, with_patient_rows
from fedjob_protocol._tables.summary import NO, YES, ColumnSummary, Kind, Level, Outcome, SiteSummary


def declared_kinds(columns: Sequence[DeclaredColumn] | None) -> Wanted:
    """Return the kinds with which a file is read."""
    if not columns:
        remedy = "list the model's inputs there, and the outcome of a formula"
        raise ColumnError(f"privacy.columns is missing; {remedy}, since no site tells its columns")
    categorical = frozenset(name_key(column.name) for column in columns if column.categories)
    return Wanted(categorical=categorical, numeric=frozenset(name_key(each.name) for each in columns) - categorical)


def declared_features(site: SiteTable, columns: Iterable[DeclaredColumn]) -> list[Column]:
    """Return the declared inputs of a table; raise `ColumnError` if it lacks one."""
    declared = _inputs(site, columns)
    for role, key in (site.design.roles or {}).items():
        if key not in declared or (role != "time" and site.design.positive and not declared[key].categories):
            raise ColumnError(
                f"the {role} is column {key!r}; list it in privacy.columns, with its categories if it has any"
            )
    return [column_of(site.train.table, key, "that privacy.columns lists") for key in declared]


def blank_summary(site: SiteTable, columns: Sequence[DeclaredColumn]) -> SiteSummary:
    """Return the summary without figures, which is the same at every site."""
    design, table = site.design, site.train.table
    if site.label_guess == "Site":
        raise ColumnError(f"no site tells whether the label has classes or numbers; {UNSTATED}")
    label = outcome = _blank(design.label, design.label, None)
    if design.outcome in (Outcome.CLASSES, Outcome.SURVIVAL):
        is_yes_or_no = design.positive is not None or design.outcome is Outcome.SURVIVAL
        if design.classes is None and not is_yes_or_no:
            raise ColumnError("data.parameters.classes is missing; list the labels, since no site tells them")
        label = _blank(design.label, design.label, design.classes or (() if design.positive else (NO, YES)))
        outcome = _blank(design.label, design.label, (NO, YES)) if is_yes_or_no else label
    return SiteSummary(
        design=design,
        rows=0,
        held_out=0,
        keeps_gaps=site.keeps_gaps,
        width=None if table.has_header or site.settings.columns else len(table.keys),
        label=label,
        outcome=outcome,
        time=None if design.time is None else _blank(design.time, design.time, None),
        columns=tuple(_blank(key, each.name, each.categories) for key, each in _inputs(site, columns).items()),
    )


def summary_figures(site: SiteTable, blank: SiteSummary, summary: SiteSummary) -> dict[str, int]:
    """Return a site's own summary as a vector with the layout of the blank."""
    train, _ = site.used(column.key for column in usable(site))
    sources = {"label/": train.label, "outcome/": train.outcome}
    figures = {name: getattr(summary, name) for name in COUNTS}
    if blank.design.data_set:
        figures[UNREADABLE] = summary.unreadable or 0
    for (place, declared), (_, told) in zip(places(blank), places(summary), strict=True):
        own = {name: getattr(told, name) for name in SUMS} | {"is_masked": int(told.is_masked)}
        own |= {told.leak.value: 1} if told.leak else {}
        column = sources.get(place) or train.table.columns[declared.key]
        rows = _rows_by_level(column, train.numbers)
        if declared.key in site.only_described:  # a flag for a declared value would confirm a guess at it
            own["unlisted_rare"] = int(told.has_rare)
            rows.clear()
        own |= _level_figures(declared, told, rows, fills=place == "outcome/")
        figures |= {place + name: value for name, value in own.items()}
    return with_patient_rows(figures, summary.patient_rows)


def manifest_summary(site: SiteTable, columns: Sequence[DeclaredColumn]) -> SiteSummary:
    """Return a summary with the manifest's means and scales, and only the number of rows from the table."""
    blank, by_key = blank_summary(site, columns), {name_key(each.name): each for each in columns}

    def filled(column: ColumnSummary) -> ColumnSummary:
        if column.kind is Kind.CATEGORY:
            levels = tuple(level.model_copy(update={"rows": 1}) for level in column.levels)
            return column.model_copy(update={"levels": levels})
        if not column.key and site.design.data_set:  # texts without a label
            return column
        given = by_key.get(column.key)
        if given is None or given.mean is None or given.scale is None:
            raise ColumnError(f"privacy.columns needs mean and scale of {column.key!r}, since no site tells them")
        total, squares = power_sums(1, given.mean, given.scale**2)
        return column.model_copy(update={"levels": (), "counted": 1, "total": total, "squares": squares})

    rows = len(site.used(column.key for column in usable(site))[0].numbers)
    parts = {"label": filled(blank.label), "outcome": filled(blank.outcome)}
    return blank.model_copy(update={"rows": rows, **parts, "columns": tuple(map(filled, blank.columns))})


def _inputs(site: SiteTable, columns: Iterable[DeclaredColumn]) -> dict[str, DeclaredColumn]:
    outcome = (site.design.label, site.design.time)
    return {key: column for column in columns if (key := name_key(column.name)) not in outcome}


def _blank(key: str, name: str, categories: Sequence[str] | None) -> ColumnSummary:
    """Return a column without figures. A number has the levels 0 and 1, in case it has no other values."""
    names = {value_key(cell): cell for cell in ((NO, YES) if categories is None else categories)}
    answers = short_answers(names)
    levels = tuple(Level(key=answers.get(level, level), name=cell, rows=0) for level, cell in names.items())
    return ColumnSummary(key=key, name=name, kind=Kind.NUMBER if categories is None else Kind.CATEGORY, levels=levels)


def _rows_by_level(column: Column, rows: Array) -> Counter[str]:
    if column.kind is not Kind.CATEGORY:
        return Counter()
    codes = column.values[rows]
    return +Counter(dict(zip(column.levels, np.bincount(codes[codes >= 0]).tolist(), strict=False)))


def _level_figures(declared: ColumnSummary, told: ColumnSummary, rows: Counter[str], *, fills: bool) -> dict[str, int]:
    """Return the rows of the values that the site's limits let it tell, and flags for the others."""
    known, common = [level.key for level in declared.levels], {level.key: level.rows for level in told.levels}
    if fills and len(known) == 2 and len(common) == 1:  # the rows of the other class follow from the total
        common |= rows
    figures = Counter[str]()
    for found in {*common, *rows}:
        key = key_among(found, known)
        if key not in known:
            figures["unlisted" if found in common else "unlisted_rare"] = 1
        elif found in common:
            figures[f"rows/{key}"] += common[found]
        else:
            figures[f"rare/{key}"] = 1
    return figures
