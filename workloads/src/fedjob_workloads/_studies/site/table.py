"""A site's table as a formula reads it. Survey and analyses then see the same rows, and only the columns in use."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import cast

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.reading.keys import name_key, value_key
from fedjob_client._datasets.reading.options import Wanted
from fedjob_client._datasets.reading.reader import read_table
from fedjob_client._datasets.reading.table import Column, Table
from fedjob_client._datasets.shared import SharedData
from fedjob_client._datasets.table import TableParameters
from fedjob_client._models.family import family_of
from fedjob_client._tables.cells import as_category, column_of
from fedjob_client._tables.declared import declared_kinds
from fedjob_client._tables.site_table import Rows, SiteTable
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError, SettingsError
from fedjob_protocol._formula import functions
from fedjob_protocol._formula.tree import FormulaError
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._schemas.study_parameters import Selection, StudyParameters
from fedjob_protocol._tables.keys import is_number
from fedjob_protocol._tables.patients import (
    patients_of,
)
from fedjob_protocol._tables.summary import NO, UNUSABLE, YES, Design, Kind, Outcome
from fedjob_protocol.config import ClientConfig, ModelConfig
from fedjob_workloads._studies.design.model_frame import Consent, Family, model_frame
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.rules import contradictions


class StudyTable(SiteTable):
    """Reads a client's file, and builds its model frame. Raises `ClientError`."""

    def __init__(
        self,
        config: ClientConfig,
        study: StudyParameters,
        consent: Consent,
        shared: SharedData | None,
        screen: Callable[[Table, Selection, Mapping[str, Values], Array | None], None] | None = None,
    ) -> None:
        self._study = study
        declared = declared_kinds(config.privacy.columns) if config.privacy else None
        super().__init__(config.data, config.model.name, declared, shared)
        table, rows = self.train.table, self._own_rows()
        listed = declared.categorical | declared.numeric if declared else frozenset()
        useless = {key for key, each in table.columns.items() if each.kind in UNUSABLE | {Kind.EMPTY}}
        useless -= {key for key in useless & listed if table.columns[key].kind is Kind.EMPTY}
        with _refusing():
            selection = study.selection(table.columns.keys() - useless)
            columns = {key: _values(table, key, rows) for key in sorted(selection.read)}
            groups = {key: _groups(table, key, rows) for key in sorted(selection.grouping)}
            if screen:  # first, since an error of the frame could answer a guess at a value
                screen(table, selection, columns, patients_of(table.patients, rows))
            frame = model_frame(selection, columns, groups, client=config.index, consent=consent, family=_family)
        is_cut = (config.data.max_train_samples or table.rows) < table.rows
        self.frame = replace(
            frame, is_partial=self.holds_out or is_cut, offered_patients=patients_of(table.patients, rows)
        )
        self.train = replace(self.train, numbers=rows[self.frame.rows])
        if consent.min_cell > 1:
            self.only_described = _only_described(selection)
        self.features = [*_surveyed(table, selection)]
        # A policy sets references for all jobs. One that the file lacks stays, so that the survey refuses it.
        idle = {*filter(self.offers, table.keys)} - selection.surveyed
        reference = {key: level for key, level in self.design.reference.items() if key not in idle}
        self.design = self.design.model_copy(update={"reference": reference})
        if declared and config.privacy:
            self.features = [column for column in self.features if column.key not in useless]
            _check_declared(self.features, selection, declared)
            _check_slopes(config.privacy.columns or (), selection.plain - selection.categorical - self._factors)
        table = replace(table, columns={**table.columns, **{column.key: column for column in self.features}})
        self.train = replace(self.train, table=table)

    def _own_rows(self) -> Array:
        """If clients share a file, each cluster goes to the one that has its first row."""
        table, rows, cluster = self.train.table, self.train.numbers, self._study.selection().formula.cluster
        if self.config.partition is None or cluster is None or not cluster.columns:
            return rows
        every = self._all_rows(table)[0].numbers
        codes = _groups(table, name_key(cluster.name), every).data
        _, first, places = np.unique(codes, return_index=True, return_inverse=True)
        return np.asarray(every[np.isin(every[first], rows)[places]])

    @property
    def _factors(self) -> frozenset[str]:
        """The columns that the parameters make factors, whatever the formula says."""
        offered = self._offer.strict.categorical if self._offer and self._offer.strict else ()
        return frozenset(map(name_key, (*self.settings.categorical, *self.settings.reference, *offered)))

    @override
    def _checked(self, settings: TableParameters) -> TableParameters:
        given = settings.model_dump(by_alias=True, exclude_unset=True)
        own = self._offer.own if self._offer else frozenset()
        for name, problem in contradictions(given):
            if name not in own:
                raise SettingsError(f"data.parameters.{name}: {problem}")
        return settings.model_copy(update={"held_out": given.get("heldOut", 0.0), "test_path": None})

    @override
    def _read(self, path: Path, kinds: Wanted) -> tuple[Table, Design]:
        settings, named = self.settings, self._study.selection()
        listed, numeric, ignored = (
            frozenset(map(name_key, names)) for names in (settings.categorical, settings.numeric, settings.ignore)
        )
        has_dot = self._study.has_dot
        stated = (functions.bound(node)["x"] for node in self._study.formula.walk() if node.is_call(*functions.FACTORS))
        factors = named.categorical.union(filter(None, map(functions.source_column, stated)))
        # The kind of a column in a term must not change because `by` or `factor` also needs its levels.
        natural = factors - (named.formula.outcome.columns - named.plain) if has_dot else factors & named.plain
        categorical = self._factors | ((factors | kinds.categorical) - natural)
        declared = kinds.categorical | kinds.numeric
        only = named.read | declared if has_dot else named.read
        wanted = Wanted(
            expected=frozenset(key for key in named.read if not key.isdecimal()),
            ignored=ignored,
            only=None if has_dot and not declared else only,
            categorical=categorical,
            numeric=(numeric | kinds.numeric) - categorical,
            dates=named.read,
            groups=named.grouping,
        )
        wanted = self._offer.limited(wanted) if self._offer else wanted
        table = read_table(path, settings, wanted.with_roles(settings.group))
        for key in sorted((listed | numeric) - {*table.keys}):
            column_of(table, key, "that categorical or numeric lists")
        reference = dict(sorted((name_key(name), value_key(level)) for name, level in settings.reference.items()))
        return table, Design(outcome=Outcome.NONE, label="", reference=reference, has_formula=True)

    @override
    def used(self, keys: object) -> tuple[Rows, Rows]:
        return self.train, self.test


@contextmanager
def _refusing() -> Iterator[None]:
    try:
        yield
    except FormulaError as error:
        raise ColumnError(str(error)) from None


@cache
def _family(name: str) -> Family:
    return cast("Family", family_of(ModelConfig(name=name)))


def _values(table: Table, key: str, rows: Array) -> Values:
    column = column_of(table, key, "that the study names")
    if column.days is not None:
        values = Values(column.days, "Date")
    elif column.kind in UNUSABLE:
        remedy = "to use it, list it in data.parameters.categorical or numeric (a member does that in its policy)"
        raise ColumnError(f"column {key!r} seems to have identifiers, times or free text; {remedy}")
    elif column.kind is Kind.CATEGORY:
        spelt = zip(column.levels, column.spellings, strict=True)
        is_worded = any(level in (NO, YES) and spelling.isalpha() for level, spelling in spelt)
        values = Values(np.where(column.values < 0, np.nan, column.values), "Category", column.levels, is_worded)
    else:
        values = Values(column.values, is_worded=column.is_worded)
    return values if len(rows) == table.rows else values.of(rows)


def _groups(table: Table, key: str, rows: Array) -> Values:
    if key not in table.groups:
        column_of(table, key, "that the study names")
    codes = table.groups[key][rows]
    return Values(np.where(codes < 0, np.nan, codes))


def _only_described(selection: Selection) -> frozenset[str]:
    analysed = (*selection.required, *selection.formula.variables, selection.by, selection.parameters.subset)
    used = {key for node in analysed if node is not None for key in node.columns}
    return frozenset(map(name_key, selection.parameters.describe)) - used


def _surveyed(table: Table, selection: Selection) -> Iterator[Column]:
    """Yield the columns in use, and those that the dot leaves out, so that the survey names them."""
    for key, column in table.columns.items():
        if column.kind in UNUSABLE or (column.kind is Kind.EMPTY and key not in selection.surveyed):
            if key not in selection.read | selection.grouping:
                yield column
        elif key in selection.surveyed:
            yield _with_levels(column) if key in selection.categorical else column


def _with_levels(column: Column) -> Column:
    category = as_category(column)
    words = tuple("yes" if level == YES else "no" for level in category.levels)
    return replace(category, spellings=words) if column.is_worded else category


def _check_slopes(declared: Iterable[DeclaredColumn], keys: Collection[str]) -> None:
    """Without masks, such a column would have one slope."""
    for column in declared:
        levels = {*map(value_key, column.categories or ())}
        if name_key(column.name) in keys and all(map(is_number, levels)) and not levels <= {NO, YES}:
            found = f"privacy.columns lists categories of {column.name!r}, but the formula uses its numbers"
            raise ColumnError(f"{found}; write factor() of it, or remove the categories")


def _check_declared(features: Collection[Column], selection: Selection, declared: Wanted) -> None:
    for column in features:
        needs_levels = column.key in selection.categorical or column.kind is Kind.CATEGORY
        if column.key not in declared.categorical and (needs_levels or column.key not in declared.numeric):
            what = " with its categories" if needs_levels else ""
            raise ColumnError(f"the study uses column {column.key!r}; list it{what} in privacy.columns")
