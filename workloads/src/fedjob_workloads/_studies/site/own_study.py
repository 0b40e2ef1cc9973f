"""List the columns of a study that a site judges without other sites, and those of its earlier studies.

The lists are those of a project, but the site's own table stands in for the project's declarations. The figures' advice
then quotes this site's levels, so it must not reach the server. Columns go by their keys.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property

import numpy as np
from pydantic import ValidationError

from fedjob_client._datasets.offer import Offer
from fedjob_client.data.dataset import path_of
from fedjob_client.errors import ColumnError, DataError, RefusedError
from fedjob_protocol._numerics.patients import patients_of
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.outline import MOST_CODES
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.analysis import StudyAnalysis
from fedjob_workloads._studies.site.project.rows import FormulaRows
from fedjob_workloads._studies.site.project.variables import own_variables
from fedjob_workloads._studies.site.table import StudyTable, column_values, group_codes
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.formula.tree import FormulaError, column
from fedjob_workloads._tables.pooled import refusals
from fedjob_workloads._tables.pooled.judge import MAX_COLUMNS
from fedjob_workloads._tables.pooled.ledger import Column, Ledger, Part, product, unique
from fedjob_workloads._tables.pooled.submission import ColumnSource, Figure, Submission
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.reader import read_table
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.site.opening.settings import column_keys
from fedjob_workloads._tables.strict.one_site import OwnFit
from fedjob_workloads._tables.strict.studies import StudyRecord


class SiteStudy:
    """Implements `fedjob_workloads._tables.strict.one_site.OwnStudy`."""

    def __init__(self, site: StudyTable, config: ClientConfig, offer: Offer) -> None:
        self._site = site
        self._offer = offer
        frames = site.frames
        read = {key: values for frame in frames.values() for key, values in frame.columns.items()}
        self._selections = {name: frame.selection for name, frame in frames.items()}
        self._columns = self._values(site.train.table, *_keys(self._selections.values())) | read
        unsent = [withheld.of_model(name) for name, frame in frames.items() if not len(frame)]
        unsent += [withheld.of_model(name, each) for name, frame in frames.items() for each in frame.consent.withheld]
        self.record = StudyRecord(
            parameters=config.site_algorithm.parameters,
            columns=tuple(sorted(key for key in site.surveyed_rows if key in read and read[key].kind != "Date")),
            factors=tuple(sorted(key for key, values in read.items() if values.kind == "Category")),
            withheld=tuple(sorted(unsent)),
            tells_event_times=site.frame.consent.event_times,
        )
        self.rows: ColumnSource = self._rows(self._columns)

    @cached_property
    def fits(self) -> Sequence[OwnFit]:
        """The fits that have rows at this site. Raises `RefusedError` if they are too large to be listed."""
        try:
            return _fits(self._selections, self.record, self._columns, self.rows)
        except RefusedError:
            raise RefusedError(refusals.too_large_at_site(MAX_COLUMNS)) from None

    def listed(self, records: Sequence[StudyRecord]) -> tuple[ColumnSource, list[Sequence[OwnFit]]]:
        """Return the rows with all that earlier studies read, and each one's fits, as far as they can be computed."""
        different = {record.model_dump_json(): record for record in records}
        plans = {text: _plan(record) for text, record in different.items()}
        read, grouping = _keys([selection for plan in plans.values() for selection in plan.values()])
        read |= {key for record in records for condition in record.cohort for key in parts.parsed(condition).columns}
        factors = {key for record in records for key in record.factors}
        columns = self._read(read - self._columns.keys(), grouping - self._columns.keys(), factors) | self._columns
        rows = self._rows(columns)
        listed = {text: _earlier_fits(plans[text], record, columns, rows) for text, record in different.items()}
        return rows, [listed[record.model_dump_json()] for record in records]

    def _rows(self, columns: Mapping[str, Values]) -> FormulaRows:
        offered = self._site.offered_rows
        rows = FormulaRows(columns, since=np.zeros(len(offered)))
        rows.patients = patients_of(self._site.train.table.patients, offered)
        return rows

    def _read(self, keys: set[str], grouping: set[str], factors: set[str]) -> dict[str, Values]:
        """Read further columns, also those that this job may not see. One that is gone or faulty is left out."""
        if not keys and not grouping:
            return {}
        site = self._site
        wanted = Wanted(
            expected=self._offer.header_names,
            only=frozenset(keys),
            categorical=frozenset(factors & keys),
            numeric=column_keys(site.settings.numeric) - factors,
            dates=frozenset(keys),
            groups=frozenset(grouping),
        )
        try:
            table = read_table(path_of(site.config), site.settings, wanted.with_roles(site.settings.group))
        except (DataError, RefusedError):
            if len(keys | grouping) == 1:
                return {}
            singly = (self._read(keys & {key}, grouping & {key}, factors) for key in keys | grouping)
            return {key: values for found in singly for key, values in found.items()}
        if table.rows != site.train.table.rows:
            raise RefusedError("data: the site's file has changed while it was read; start the job again")
        return self._values(table, keys, grouping)

    def _values(self, table: Table, keys: Iterable[str], grouping: Collection[str]) -> dict[str, Values]:
        offered = self._site.offered_rows
        found = {key: group_codes(table, key, offered) for key in grouping if key in table.groups}
        for key in keys:
            with suppress(ColumnError):
                found[key] = column_values(table, key, offered)
        return found


def _keys(selections: Collection[Selection]) -> tuple[set[str], set[str]]:
    """Return the columns whose values some models need, and those that only group their rows."""
    read = {key for selection in selections for key in selection.read}
    return read, {key for selection in selections for key in selection.grouping}


def _plan(record: StudyRecord) -> Mapping[str, Selection]:
    """Return the models of an earlier study; none if this release does not take its settings."""
    try:
        return StudyParameters.model_validate(record.parameters).selections(record.columns)
    except (ValidationError, FormulaError):
        return {}


def _earlier_fits(
    plan: Mapping[str, Selection], record: StudyRecord, columns: Mapping[str, Values], rows: ColumnSource
) -> Sequence[OwnFit]:
    try:
        fits = _fits(plan, record, columns, rows)
    except RefusedError:  # it ran under an exception, and is too large to be listed
        return ()
    conditions = (flag for condition in record.cohort for flag in parts.meeting(parts.parsed(condition)))
    # In the cohort itself, all rows meet these conditions, and it may lack the columns by which it was chosen.
    cohort = product(*(flag for flag in conditions if rows.can_compute([flag]) and not rows.column(flag).all()))
    in_cohort = _complete(
        key for condition in record.cohort for key in parts.parsed(condition).columns if key in columns
    )

    def computable(figure: Figure) -> Figure:
        return figure._replace(
            columns=unique(product(cohort, each) for each in figure.columns if rows.can_compute([each]))
        )

    return [
        OwnFit(fit.model, tuple(map(computable, fit.required)), (), product(in_cohort, fit.complete))
        for fit in fits
        if fit.required and rows.can_compute([fit.complete])
    ]


def _fits(
    plan: Mapping[str, Selection], record: StudyRecord, columns: Mapping[str, Values], rows: ColumnSource
) -> list[OwnFit]:
    """Return the fits, in which all groups that the site sends are required."""
    sent = dict(_sent_models(plan, record))
    if not sent:
        return []
    read, _ = _keys(sent.values())
    values = {key: columns[key] for key in sorted(read) if key in columns}
    stated = set(record.factors).union(*(selection.categorical for selection in sent.values()))
    stated |= {key for selection in sent.values() for key in _coded_outcome(selection, values)}
    variables = own_variables(values, {key for key in stated & values.keys() if values[key].kind != "Date"})
    ledger = Ledger(is_two_valued=dict.fromkeys(variables.two_valued, True))
    fits = StudyAnalysis(sent, variables.declared, variables.categorical, rows).submission(ledger).fits
    return [_own_fit(fit, sent[fit.name], record.withheld) for fit in fits]


def _sent_models(plan: Mapping[str, Selection], record: StudyRecord) -> Iterator[tuple[str, Selection]]:
    """Yield the models that have rows, without the settings that form no group at this site."""
    for name, selection in plan.items():
        if withheld.of_model(name) in record.withheld:
            continue
        unset: dict[str, object] = {"periods": (), "time_grid": None} if record.tells_event_times else {}
        if withheld.of_model(name, withheld.GROUPS) in record.withheld:
            unset["by"] = None
        yield name, replace(selection, parameters=selection.parameters.model_copy(update=unset))


def _coded_outcome(selection: Selection, columns: Mapping[str, Values]) -> Iterator[str]:
    """Yield the column of an outcome such as ``I(grade > 0)`` if it has a few codes, which a project would list."""
    outcome = selection.formula.outcome
    for key in outcome.columns & columns.keys() if functions.is_logical(outcome) else ():
        data = columns[key].data
        if key not in selection.plain and len(np.unique(data[~np.isnan(data)])) <= MOST_CODES:
            yield key


def _own_fit(fit: Submission, selection: Selection, unsent: Collection[str]) -> OwnFit:
    """Require the groups of ``by``, which are the only weights among the optional figures."""
    names = {withheld.of_model(fit.name, each) for each in (withheld.GROUPS, withheld.CURVES_BY_GROUP)} - set(unsent)
    groups = (each._replace(name=f"by {selection.parameters.by}"[:60]) for each in fit.optional if each.name in names)
    needed = distinct([*selection.required, selection.parameters.subset])
    complete = _complete(key for node in needed for key in node.columns)
    return OwnFit(fit.name, (*fit.required, *groups), fit.fitted, complete)


def _complete(keys: Iterable[str]) -> Column:
    return product(Part("known", column(key).key) for key in keys)
