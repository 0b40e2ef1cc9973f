"""Read a site's file as a study's formula needs it.

The client builds one `StudyTable` when it loads a study. A `Selection` lists the columns that the study reads, and the
*frame* holds its variables in the complete rows of its subset. The table is narrowed to these columns and rows before
the survey. Otherwise, the difference between the sums of survey and model would show the incomplete rows.

Each model of a *plan* has its own frame, from one reading of the file. The survey then covers each column in the rows
of the models that use it.

A column's *key* is its normalised name, and it is *declared* if ``privacy.columns`` lists it. The *dot* in ``ill ~ .``
stands for all other columns. The *offer* is what a site's policy allows for this table, and ``by`` is the column whose
groups Table 1 compares.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import TypeAlias, cast

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.shared import SharedData
from fedjob_client._models.family import family_of
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError, RefusedError, SettingsError
from fedjob_protocol._numerics.patients import patients_of
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._tables.keys import is_number, name_key, value_key
from fedjob_protocol._tables.summary import NO, UNUSABLE, YES, Design, Kind, Outcome
from fedjob_protocol.config import ClientConfig, ModelConfig
from fedjob_protocol.wire import Answer, Message
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.rules import refused_in
from fedjob_workloads._studies.design.evaluation import site_column
from fedjob_workloads._studies.design.factors import factors_by_model, factors_of_others
from fedjob_workloads._studies.design.model_frame import Consent, Family, Frame, model_frame
from fedjob_workloads._studies.design.table_parameters import contradictions
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.inputs.outline_kinds import figures_of
from fedjob_workloads._studies.rounds.gate import Gate
from fedjob_workloads._studies.schemas.inputs import AskedInputs, StudyInput
from fedjob_workloads._studies.schemas.outcomes import AskedOutcomes, OutcomeCounts
from fedjob_workloads._studies.schemas.outline import SiteOutline
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import MAIN, in_model
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.data_use import StudyDataUse
from fedjob_workloads._studies.site.outcome_counts import outcome_counts
from fedjob_workloads._studies.site.outline import site_outline
from fedjob_workloads._studies.site.surveyed_rows import (
    blinded_columns,
    may_blind,
    only_in,
    rows_of_survey,
    surveyed_rows,
)
from fedjob_workloads._studies.site.withholding import only_described, with_withheld
from fedjob_workloads._tables.data_set import TableParameters
from fedjob_workloads._tables.formula import sites
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.formula.tree import FormulaError, Node
from fedjob_workloads._tables.formula.tree import column as column_node
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.reader import read_table
from fedjob_workloads._tables.reading.table import Column, Table, as_worded_category
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.site.cells import column_of
from fedjob_workloads._tables.site.declared import declared_kinds
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.opening.settings import column_keys, level_orders, reference_levels
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.small_groups import withheld_columns

Screen: TypeAlias = Callable[[Table, Selection, Mapping[str, Values], Array | None], None]
"""A site's check of a study, given the columns that it reads and the patient of each row."""


class StudyTable(SiteTable):
    """Reads a client's file, and builds its model frame. Raises `ClientError`."""

    def __init__(
        self,
        config: ClientConfig,
        study: StudyParameters,
        consent: Consent,
        gate: Gate,
        shared: SharedData | None,
        screen: Screen | None = None,
    ) -> None:
        self.study = study
        self.gate: Gate = gate
        self._named = study.selections()
        """The selection of each model, without the columns behind a dot."""
        self._client = config
        declared = declared_kinds(config.privacy.columns) if config.privacy else None
        super().__init__(config.data, config.model.name, declared, shared)
        table = self.train.table
        self._check_derived_names(table)
        self.offered_rows = self._offered_rows()
        unusable_keys = _unusable_keys(table, declared or Wanted())
        common_factors = self._common_factors(declared or Wanted())
        self._own_factors = {name: keys - common_factors for name, keys in self._factors(declared or Wanted()).items()}
        """For each model: the categories that were read as numbers, for the sake of another model."""
        self.frames = self._frames(table.columns.keys() - unusable_keys, consent, screen)
        """The frame of each model by its name, but for those that a project's sites have refused."""
        with naming_model(MAIN):
            self.frames = with_withheld(self.frames)
        self.frame = self.frames[MAIN]
        selections = [frame.selection for frame in self.frames.values()]
        self.surveyed_rows = surveyed_rows(self.frames.values())
        self.blinded_columns = blinded_columns(self.frames.values())

        forbids_small_groups = consent.min_cell > 1
        if forbids_small_groups:  # a small group that only descriptions would show is withheld, and not refused
            self.only_described = only_described(self.frames.values())
        self.design = self._surveyed_design()
        factors = _union(selection.categorical for selection in selections)
        factors |= _union(self._own_factors.values())
        self.features = list(self._surveyed_columns(factors))
        if declared and config.privacy:
            self.features = [column for column in self.features if column.key not in unusable_keys]
            _check_declared(self.features, declared)
            # These columns enter a model as they are, so their numbers get a single slope.
            slope_keys = _union(selection.plain for selection in selections) - self._meant_factors()
            _check_slopes(config.privacy.columns or (), slope_keys)
        surveyed = {column.key: column for column in self.features}
        table = replace(table, columns={**table.columns, **surveyed})
        rows = rows_of_survey(self.frames.values(), is_plan=bool(study.models))
        self.train = replace(self.train, table=table, numbers=self.offered_rows[rows])
        if may_blind(self.frames.values()):  # a total without this site could be the part of a single other one
            self.blinded_columns |= withheld_columns(self, consent.min_cell)

    def _check_derived_names(self, table: Table) -> None:
        for derived in self.study.derived:
            key = name_key(derived.alias)
            if key in table.keys and self.offers(key):
                raise ColumnError(f"derived: the table already has a column {derived.alias!r}; choose another name")

    def _frames(self, dot_keys: Collection[str], consent: Consent, screen: Screen | None) -> dict[str, Frame]:
        table = self.train.table
        patients = patients_of(table.patients, self.offered_rows)
        is_partial = self.holds_out or (self.config.max_train_samples or table.rows) < table.rows

        @cache  # the models share these arrays
        def values_of(key: str, *, is_factor: bool) -> Values:
            values = column_values(table, key, self.offered_rows)
            return values.as_category(column_node(key)) if is_factor and values.kind == "Number" else values

        frames = {}
        for name, model in self.study.plan.items():
            clearance = withheld.for_model(consent.clearance, name)
            if withheld.refusal_of(clearance):
                continue
            factors = self._own_factors[name]
            with naming_model(name):
                selection = model.selection(dot_keys)
                columns = {key: values_of(key, is_factor=key in factors) for key in sorted(selection.read)}
                if model.subset and sites.names_sites(model.subset):
                    columns |= site_column(_site_name(self._client, model.subset), len(self.offered_rows))
                groups = {key: group_codes(table, key, self.offered_rows) for key in sorted(selection.grouping)}
                if screen:  # first, since an error of the frame could answer a guess at a value
                    screen(table, selection, columns, patients)
                own_consent = replace(consent, clearance=clearance)
                frame = model_frame(
                    selection,
                    columns,
                    groups,
                    patients=patients,
                    client=self._client.index,
                    consent=own_consent,
                    family=_family,
                )
            frames[name] = replace(frame, is_partial=is_partial)
        return frames

    def _surveyed_columns(self, factors: Collection[str]) -> Iterator[Column]:
        """Yield the columns in use, and those that the dot leaves out, so that the survey names them."""
        named_keys = _union(named.read | named.grouping for named in self._named.values())
        for key, column in self.train.table.columns.items():
            is_empty_and_unused = column.kind is Kind.EMPTY and key not in self.surveyed_rows
            if column.kind in UNUSABLE or is_empty_and_unused:
                if key not in named_keys:
                    yield column
            elif key in self.surveyed_rows:
                coded = as_worded_category(column) if key in factors else column
                yield only_in(coded, self.offered_rows[self.surveyed_rows[key]]) if self.study.models else coded

    @property
    @override
    def data_use(self) -> StudyDataUse:
        return StudyDataUse(self.design, self.features, list(self.frames.values()), self.offered_rows)

    @override
    def used(self, keys: object) -> tuple[Rows, Rows]:
        """Return the rows of the frame, whatever columns the server names. There may be none."""
        return self.train, self.test

    @override
    def describe(self, question: Message, limits: Disclosure) -> Answer:
        if isinstance(question, AskedInputs):
            return self.outline(question.inputs, limits)
        if isinstance(question, AskedOutcomes):
            return self.outcome_counts(question, limits)
        return super().describe(question, limits)

    def outline(self, inputs: Sequence[StudyInput], limits: Disclosure) -> SiteOutline:
        """Describe the values that the study computes from the columns."""
        outline = site_outline(
            self.frames, inputs, limits, self.settings, is_partition=self.config.partition is not None
        )
        self.gate.admit_figures(self.frame, figures_of(outline))
        return outline

    def outcome_counts(self, question: AskedOutcomes, limits: Disclosure) -> OutcomeCounts:
        """Count the rows that lack an outcome, and flag the outcomes that the table has."""
        self.gate.admit_figures(self.frame, [("outcomes", sent.outcome_comparison)])
        is_partition = self.config.partition is not None
        return outcome_counts(self.frames, question, limits.min_cell, self.settings, is_partition=is_partition)

    @override
    def _checked_settings(self, settings: TableParameters) -> TableParameters:
        stated = settings.model_dump(by_alias=True, exclude_unset=True)
        set_by_policy = self._offer.own if self._offer else frozenset()
        for name, problem in contradictions(stated):
            if name not in set_by_policy:
                raise SettingsError(f"data.parameters.{name}: {problem}")
        return settings.model_copy(update={"held_out": stated.get("heldOut", 0.0), "test_path": None})

    @override
    def _read(self, path: Path, kinds: Wanted) -> tuple[Table, Design]:
        settings = self.settings
        wanted = self._wanted_columns(kinds)
        if self._offer:
            wanted = wanted.within(self._offer)
        table = read_table(path, settings, wanted.with_roles(settings.group))
        listed_keys = column_keys([*settings.categorical, *settings.numeric])
        for key in sorted(listed_keys - set(table.keys)):
            column_of(table, key, "that categorical or numeric lists")  # raises the error for a missing column
        return table, Design(outcome=Outcome.NONE, label="", reference=reference_levels(settings), has_formula=True)

    def _wanted_columns(self, declared: Wanted) -> Wanted:
        """Return the columns to read and their kinds, given those in ``privacy.columns``."""
        read = _union(named.read for named in self._named.values())
        declared_keys = declared.categorical | declared.numeric
        if not any(model.has_dot for model in self.study.plan.values()):
            only = read
        elif declared_keys:
            only = read | declared_keys
        else:
            only = None  # all columns
        categorical = self._common_factors(declared)
        numeric = column_keys(self.settings.numeric) | declared.numeric
        return Wanted(
            expected=frozenset(key for key in read if not key.isdecimal()),
            ignored=column_keys(self.settings.ignore),
            only=only,
            categorical=categorical,
            numeric=numeric - categorical,
            dates=read,
            refuses_lookalikes=True,
            groups=_union(named.grouping for named in self._named.values()),
        )

    def _factors(self, declared: Wanted) -> dict[str, frozenset[str]]:
        """Return, for each model, the columns that it reads as categories, even if they have only numbers."""
        by_model = {}
        own_factors = factors_by_model(self._named)
        for name, of_others in factors_of_others(self._named).items():
            named = self._named[name]
            factors = own_factors[name]
            # In "ill ~ dose" with `by: dose`, the model must get a slope, although Table 1 needs the levels. So such a
            # column is not forced to be a category. With a dot, every column but the outcome may be such a term.
            if named.parameters.has_dot:
                only_in_outcome = named.formula.outcome.columns - named.plain
                also_plain_terms = factors - only_in_outcome
            else:
                also_plain_terms = factors & named.plain
            only_factors = (factors | declared.categorical) - also_plain_terms - of_others
            by_model[name] = self._stated_factors | only_factors
        return by_model

    def _common_factors(self, declared: Wanted) -> frozenset[str]:
        """Return the columns that are categories in every model that reads them."""
        factors = self._factors(declared)
        common = _union(factors.values())
        for name, named in self._named.items():
            read = common if named.parameters.has_dot else named.read
            common -= read - factors[name]
        return common

    def _meant_factors(self) -> frozenset[str]:
        """Return the columns whose categories the study needs, whether or not ``privacy.columns`` lists them."""
        return _union([*self._factors(Wanted()).values(), *(named.categorical for named in self._named.values())])

    @property
    def _stated_factors(self) -> frozenset[str]:
        """The columns that ``data.parameters`` or the site's offer make factors, whatever the formula says."""
        keys = column_keys([*self.settings.categorical, *self.settings.reference])
        if self._offer:
            keys |= column_keys(self._offer.categorical)
        return keys

    def _offered_rows(self) -> Array:
        """Return this client's rows. If clients share a file, each cluster goes to the one that has its first row."""
        clusters = distinct(named.formula.cluster for named in self._named.values())
        shares_file = self.config.partition is not None
        if not shares_file or not clusters:
            return self.train.numbers
        if len(clusters) > 1:
            raise SettingsError(
                "one file cannot be divided by the different clusters of two models; use a file for each site"
            )
        (cluster,) = clusters
        table = self.train.table
        undivided, _, _ = self._rows_of_all_clients(table)
        all_rows = undivided.numbers
        codes = group_codes(table, name_key(cluster.name), all_rows).data
        _, first_positions, cluster_of_row = np.unique(codes, return_index=True, return_inverse=True)
        is_cluster_here = np.isin(all_rows[first_positions], self.train.numbers)
        return np.asarray(all_rows[is_cluster_here[cluster_of_row]])

    def _surveyed_design(self) -> Design:
        """Drop the reference levels of unused columns, which a policy sets for all its jobs.

        That of a column which the file lacks stays, so that the survey refuses it.
        """
        unused_keys = set(filter(self.offers, self.train.table.keys)) - self.surveyed_rows.keys()
        reference = {key: level for key, level in self.design.reference.items() if key not in unused_keys}
        order = level_orders(self.settings)
        has_several_samples = bool(self.study.models)
        return self.design.model_copy(
            update={"reference": reference, "order": order, "has_several_samples": has_several_samples}
        )


@contextmanager
def naming_model(model: str) -> Iterator[None]:
    """Name a further model in its errors."""
    try:
        yield
    except FormulaError as error:
        raise ColumnError(in_model(model, str(error))) from None
    except ColumnError as error:
        raise ColumnError(in_model(model, str(error)), in_model(model, error.public)) from None
    except RefusedError as error:
        raise RefusedError(refused_in(model, str(error))) from None


def _site_name(config: ClientConfig, subset: Node) -> str:
    """Return the value of ``.site``. A client without a name of its own goes by that of its group."""
    is_numbered = config.name == f"{config.group}-{config.index}"
    return config.group if is_numbered and config.name not in sites.named_sites(subset) else config.name


def _union(key_sets: Iterable[frozenset[str]]) -> frozenset[str]:
    return frozenset[str]().union(*key_sets)


@cache
def _family(name: str) -> Family:
    return cast("Family", family_of(ModelConfig(name=name)))


def _unusable_keys(table: Table, declared: Wanted) -> set[str]:
    """Return the columns that a dot leaves out: identifiers, dates, free text, and undeclared empty columns."""
    declared_keys = declared.categorical | declared.numeric
    unusable = {key for key, column in table.columns.items() if column.kind in UNUSABLE}
    empty = {key for key, column in table.columns.items() if column.kind is Kind.EMPTY}
    return unusable | (empty - declared_keys)


def column_values(table: Table, key: str, rows: Array) -> Values:
    """Return some rows of a column, in the form in which formulas compute."""
    column = column_of(table, key, "that the study names")
    if column.days is not None:
        values = Values(column.days, "Date")
    elif column.kind in UNUSABLE:
        remedy = "to use it, list it in data.parameters.categorical or numeric (a site does that in its policy)"
        raise ColumnError(f"column {key!r} seems to have identifiers, times or free text; {remedy}")
    elif column.kind is Kind.CATEGORY:
        spellings = zip(column.levels, column.spellings, strict=True)
        is_worded = any(level in (NO, YES) and spelling.isalpha() for level, spelling in spellings)
        codes = np.where(column.values < 0, np.nan, column.values)
        values = Values(codes, "Category", column.levels, is_worded)
    else:
        values = Values(column.values, is_worded=column.is_worded)
    has_all_rows = len(rows) == table.rows
    return values if has_all_rows else values.of(rows)


def group_codes(table: Table, key: str, rows: Array) -> Values:
    """Return a number for the cluster of each of some rows."""
    if key not in table.groups:
        column_of(table, key, "that the study names")  # raises the error for a missing column
    codes = table.groups[key][rows]
    return Values(np.where(codes < 0, np.nan, codes))


def _check_slopes(declared: Iterable[DeclaredColumn], slope_keys: Collection[str]) -> None:
    """Refuse a column that is declared with categories such as 1, 2 and 3, but that the formula uses as numbers.

    The same study without ``privacy.columns`` would fit one slope for it, and both must give the same model.
    """
    for column in declared:
        levels = set(map(value_key, column.categories or ()))
        are_numbers = all(map(is_number, levels)) and not levels <= {NO, YES}
        if are_numbers and name_key(column.name) in slope_keys:
            problem = f"privacy.columns lists categories of {column.name!r}, but the formula uses its numbers"
            raise ColumnError(f"{problem}; write factor() of it, or remove the categories")


def _check_declared(features: Collection[Column], declared: Wanted) -> None:
    """Raise `ColumnError` if ``privacy.columns`` lacks a column of the study, or its categories."""
    for column in features:
        if column.key in declared.categorical:
            continue
        problem = f"the study uses column {column.key!r}"
        if column.kind is Kind.CATEGORY:
            raise ColumnError(f"{problem}; list it with its categories in privacy.columns")
        if column.key not in declared.numeric:
            raise ColumnError(f"{problem}; list it in privacy.columns")
