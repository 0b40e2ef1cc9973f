"""A site's table with the job's settings: its label, and which of its rows are trained on or held out."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Literal

import numpy as np

from fedjob_client._datasets.csv_table import SPLIT_SEED
from fedjob_client._datasets.downloads import local_data
from fedjob_client._datasets.offer import Offer, offer_of
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._datasets.partition import WITHOUT_LABELS, Parts, held_out_owners, owners
from fedjob_client._datasets.reading.keys import name_key, value_key
from fedjob_client._datasets.reading.options import Cell, Wanted
from fedjob_client._datasets.reading.reader import read_table
from fedjob_client._datasets.reading.table import Column, Table
from fedjob_client._datasets.registry import limited
from fedjob_client._datasets.shared import Results, SharedData
from fedjob_client._datasets.split_column import RESERVED_NOTE
from fedjob_client._datasets.table import TableParameters
from fedjob_client._datasets.users import check_not_member, held_out_of_each
from fedjob_client._datasets.whole_groups import group_owners, held_out_patients, refuse_parted_patients
from fedjob_client._tables.cells import as_category, as_yes_or_no, column_of, gaps
from fedjob_client.data.dataset import Array, path_of, random_generator
from fedjob_client.errors import ColumnError, DataError, SettingsError
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._survey.open_label import AS_CLASSES, AS_VALUES, MAX_CODES, are_classes
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.patients import (
    has_repeats,
    patient_total,
    patients_of,
)
from fedjob_protocol._tables.summary import NO, UNUSABLE, YES, Design, Kind, Outcome
from fedjob_protocol.config import DataConfig, PartitionConfig, PartitionScheme

_RECODE: Final = "correct it with data.parameters.recode"


@dataclass(frozen=True, slots=True, kw_only=True)
class Rows:
    """Some rows of a file."""

    table: Table
    label: Column
    outcome: Column
    """The label after ``positive`` was applied."""
    numbers: Array
    """Ascending, from 0."""

    @property
    def users(self) -> Array | None:
        """The user of each of these rows, with ``data.parameters.user``."""
        return None if self.table.users is None else self.table.users[self.numbers]

    @property
    def patients(self) -> Array | None:
        """A hash of the patient of each of these rows; ``None`` if each row counts as another patient."""
        return patients_of(self.table.patients, self.numbers)

    @property
    def patient_count(self) -> int:
        """The number of patients in these rows."""
        return patient_total(len(self.numbers), self.patients)

    def where(self, flags: Array) -> "Rows":
        """Return those of these rows that are flagged, given a flag for each row of the file."""
        return replace(self, numbers=self.numbers[flags[self.numbers]])

    def complete(self, keys: Iterable[str]) -> "Rows":
        """Return the rows without gaps in some columns."""
        has_gap = np.zeros(self.table.rows, dtype=bool)
        for key in keys:
            has_gap |= gaps(column_of(self.table, key, "that the model needs"))
        return replace(self, numbers=self.numbers[~has_gap[self.numbers]])

    def refuse(self, column: Column, is_wrong: Array, problem: str) -> None:
        """Raise `ColumnError` for the first of these rows that is wrong, given a flag for each."""
        if is_wrong.any():
            row = int(self.numbers[is_wrong.argmax()])
            cell = column.spellings[column.values[row]] if column.kind is Kind.CATEGORY else f"{column.values[row]:g}"
            where = f"{self.table.source}: line {self.table.line_of(row)}, column {column.name!r}"
            raise ColumnError(f"{where}: {cell[:40]!r} {problem}", f"a value in column {column.key!r} {problem}")


def table_settings(config: DataConfig) -> TableParameters:
    """Return the parameters of a table; raise `DataError` if one is wrong."""
    return read_parameters(TableParameters, config.parameters, where="data.parameters", error=DataError)


class SiteTable:
    """Reads a client's files.

    Args:
        config: The data set, and this client's part of it.
        model: Name of the built-in model; ``None`` for a custom trainer.
        kinds: Columns whose kind the model has fixed already.
        shared: Cache of a host, which reads and divides the files once for all its clients.

    Raises:
        ClientError: A file cannot be read, or does not fit the settings.
    """

    unreadable = 0
    """Pictures that cannot be read, or empty texts."""
    only_described: frozenset[str] = frozenset()
    """At a site that refuses small groups: keys of the columns that only Table 1 reads, and can leave out instead."""
    label_guess: Literal["Site", "Survey"] | None = None
    """The source of the choice between classes and values, if neither the model nor the settings say."""

    def __init__(
        self, config: DataConfig, model: str | None, kinds: Wanted | None = None, shared: SharedData | None = None
    ) -> None:
        results = Results() if shared is None else shared.of(config).once((model, kinds), Results)
        self.config = config = local_data(config)
        self.settings = table_settings(config)
        self._offer = offer_of(config)
        check_not_member(self.settings.user, self._offer)
        self._model, self._traits = model, model_traits(model)
        self.settings = self._checked(self.settings)
        table, self.design = results.once("table", lambda: self._read(path_of(config), kinds or Wanted()))
        if self._traits.is_forest and _stated_outcome(self.settings, self.design.label, Wanted()) is None:
            self.label_guess = "Survey" if _stated_outcome(self.settings, self.design.label, kinds) else "Site"
        self.features = [
            item for key, item in table.columns.items() if key not in (self.design.label, self.design.time)
        ]
        self.train, self.test, self.without_label = results.once("rows", lambda: self._all_rows(table))
        if (scheme := config.partition) is not None:
            train, test = results.once("parts", lambda: _divided(self.train, self.test, scheme))
            self.train = replace(self.train, numbers=self.train.numbers[train.of(scheme)])
            self.test = replace(self.test, numbers=self.test.numbers[test.of(scheme)])
            if scheme.index:
                self.without_label = 0  # the first client counts them

    def _checked(self, settings: TableParameters) -> TableParameters:
        if self._traits.outcome is Outcome.NONE:
            return _without_model(settings, self._offer)
        _check_settings(settings, self._model)
        return settings

    def _read(self, path: Path, kinds: Wanted) -> tuple[Table, Design]:
        return _read(path, self.settings, self._model, kinds, self._offer)

    def _all_rows(self, table: Table) -> tuple[Rows, Rows, int]:
        """Return the training and held-out rows of all clients, and the number of rows without a label."""
        labelled = self._labelled(table)
        without_label = table.rows - len(labelled.numbers)
        train, test = self._sides(labelled)
        if self.settings.test_path is not None:
            path = Path(self.settings.test_path)
            is_same_file = path.resolve() == path_of(self.config).resolve()  # as for an evaluator with its own data
            if table.split is None or not is_same_file:
                test = self._labelled(self._test_table(path, table))
                without_label += test.table.rows - len(test.numbers)
            if not is_same_file:
                refuse_parted_patients(train.patients, test.patients, test.table.source, "testPath")
        first = train.numbers[limited(len(train.numbers), self.config.max_train_samples)]
        second = test.numbers[limited(len(test.numbers), self.config.max_test_samples)]
        train = replace(train, numbers=first)
        test = replace(test, numbers=second)
        if table.patients is not None and not (has_repeats(table.patients) or has_repeats(test.patients)):
            train, test = (replace(rows, table=replace(rows.table, patients=None)) for rows in (train, test))
        return train, test, without_label

    def _sides(self, rows: Rows) -> tuple[Rows, Rows]:
        """Return the training rows and the held-out rows of the first file."""
        table = rows.table
        if table.split is None:
            is_held_out = _held_out_share(rows, self.settings.held_out if self.settings.test_path is None else 0)
            return rows.where(~is_held_out), rows.where(is_held_out)
        train = rows.where(~table.split.is_held_out)
        untrained = rows.where(table.split.is_held_out)
        refuse_parted_patients(train.patients, untrained.patients, table.source, "split")
        if self.settings.test_path is None and not (len(train.numbers) and len(untrained.numbers)):
            side = "held out" if len(train.numbers) else "trained on"
            problem = f"by data.parameters.split, no row with a label is {side}; correct its column, or remove it"
            raise ColumnError(f"{table.source}: {problem}", problem)
        return train, untrained.where(~table.split.is_reserved)

    def _test_table(self, path: Path, first: Table) -> Table:
        like = _like(first)
        if self._offer is not None:  # the first file has settled the kinds
            like = replace(self._offer.limited(like), released=None)
        return _with_users(path, self.settings, like.with_roles(self.settings.group))

    @property
    def fits_regression(self) -> bool:
        """True if the job's model gives each input a coefficient."""
        return self._traits.is_regression

    @property
    def keeps_gaps(self) -> bool:
        """True if the job's model takes gaps and categories as they are."""
        return self._traits.is_forest

    @property
    def unmatched(self) -> list[str]:
        """The keys in ``ignore`` that the file lacks."""
        return _unmatched(self.settings, self.train.table, self._offer)

    def offers(self, key: str) -> bool:
        """Return whether a job may learn of a column that is not ignored."""
        return not (self._offer and self._offer.strict) or self._offer.strict.shows(key)

    @property
    def holds_out(self) -> bool:
        """False if metrics are those of the training rows."""
        is_given = self.settings.test_path is not None or self.train.table.split is not None
        return is_given or self.settings.held_out > 0

    def used(self, keys: Iterable[str]) -> tuple[Rows, Rows]:
        """Return the training and held-out rows for a model of these columns."""
        needed = list(keys) if self.design.drops_missing else []
        train, test = self.train.complete(needed), self.test.complete(needed)
        if not len(train.numbers):
            worst = max(needed, key=lambda key: gaps(train.table.columns[key]).sum(), default=self.design.label)
            problem = f"has no complete row to train on; most gaps are in column {worst!r}"
            problem += "; list it in data.parameters.ignore, or use missing: Fill" if needed else ""
            raise ColumnError(f"{train.table.source}: {problem}", f"its table {problem}")
        return train, test

    def _labelled(self, table: Table) -> Rows:
        design = self.design
        if design.outcome is Outcome.NONE:
            return _unlabelled(table, design)
        label = column_of(table, design.label, "for the label")
        label = label if design.outcome is Outcome.VALUES else as_category(label)
        outcome = label if design.positive is None else as_yes_or_no(label, design.positive)
        rows = Rows(table=table, label=label, outcome=outcome, numbers=np.flatnonzero(~gaps(label)))
        if design.time is not None:
            column_of(table, design.time, "for the time")
            rows = rows.complete([design.time])
            _check_survival(rows, design.time, design)
        for limit, side, is_beyond in (
            (self._traits.minimum, "below", np.less),
            (self._traits.maximum, "above", np.greater),
        ):
            if limit is not None:
                problem = f"is {side} {limit:g}, which the model {self._model} does not allow; {_RECODE}"
                rows.refuse(label, is_beyond(label.values[rows.numbers], limit), problem)
        if self._offer is None:
            self.check_classes(rows)
        return rows

    def check_classes(self, *parts: Rows) -> None:
        """Raise `ClientError` unless ``classes`` lists each label once.

        A member calls this after the rule on small groups, since the error would answer a guess at a rare label.
        """
        design = self.design
        if design.classes is None:
            return
        if len(set(design.classes)) < len(design.classes):
            raise SettingsError("data.parameters.classes: two entries mean the same label; remove one")
        for rows in parts if design.time is None or design.positive is not None else ():
            _refuse_others(rows, design.classes, f"is not in data.parameters.classes; add it there, or {_RECODE}")


def _held_out_share(rows: Rows, share: float) -> Array:
    """Return for each row of the file whether it is held out. The rows of a patient stay together."""
    table = rows.table
    is_held_out = np.zeros(table.rows, dtype=bool)
    if not share:
        return is_held_out
    patients = table.patients if has_repeats(table.patients) else None
    if rows.users is not None:
        is_held_out[rows.numbers] = held_out_of_each(rows.users, share, patients_of(patients, rows.numbers))
        return is_held_out if patients is None else np.isin(patients, patients[is_held_out])
    if patients is not None:
        return held_out_patients(patients, share, table.source)
    count = int(table.rows * share + 1e-9)
    is_held_out[random_generator(SPLIT_SEED).permutation(table.rows)[:count]] = True
    return is_held_out


def _blank_label(table: Table) -> Column:
    return Column(key="", name="", kind=Kind.EMPTY, values=np.zeros(table.rows))


def _unlabelled(table: Table, design: Design) -> Rows:
    """Return all rows, for an analysis without a model."""
    blank, roles = _blank_label(table), design.roles or {}
    rows = Rows(table=table, label=blank, outcome=blank, numbers=np.arange(table.rows))
    columns = {role: column_of(table, key, f"for the {role}") for role, key in roles.items()}
    if "time" in roles:
        _check_survival(
            replace(rows, label=as_category(columns["event"])).complete(roles.values()), roles["time"], design
        )
    return rows


def _check_survival(rows: Rows, time_key: str, design: Design) -> None:
    time = rows.table.columns[time_key]
    rows.refuse(time, time.values[rows.numbers] < 0, f"is a negative time; {_RECODE}")
    if design.positive is None:
        _refuse_others(rows, (NO, YES), "is neither yes nor no; list the events in data.parameters.positive")


def _refuse_others(rows: Rows, allowed: tuple[str, ...], problem: str) -> None:
    rows.refuse(rows.label, ~np.isin(rows.label.levels, allowed)[rows.label.values[rows.numbers]], problem)


def _divided(train: Rows, test: Rows, scheme: PartitionConfig) -> tuple[Parts, Parts]:
    if not train.label.key and scheme.scheme not in WITHOUT_LABELS:
        raise SettingsError(f"data.partition: {scheme.scheme} needs a model's labels; use IID or QuantitySkew")
    levels = in_order({*train.outcome.levels, *test.outcome.levels})
    labels, held_out = (coded(rows.outcome, levels, rows.numbers) for rows in (train, test))
    if train.patients is not None and test.patients is not None and scheme.scheme is not PartitionScheme.BY_USER:
        train_owners, test_owners = group_owners((train.patients, labels), (test.patients, held_out), scheme)
        return Parts(train_owners, scheme.count), Parts(test_owners, scheme.count)
    first = Parts(owners(labels, scheme, train.users), scheme.count)
    users = train.users, test.users
    second = held_out_owners(labels, held_out, scheme, users) if len(held_out) else np.empty(0, np.int64)
    return first, Parts(second, scheme.count)


def coded(column: Column, levels: tuple[str, ...], rows: Array) -> Array:
    """Return the labels of some rows: values, or positions among the levels."""
    values = column.values[rows]
    return np.array([*map(levels.index, column.levels)], dtype=np.int64)[values] if column.levels else values


def _check_settings(settings: TableParameters, model: str | None) -> None:
    traits = model_traits(model)
    is_survival = traits.outcome is Outcome.SURVIVAL
    if _names_survival(settings) is not is_survival:
        name = model if is_survival else "cox"
        raise SettingsError(f"data.parameters: the model {name}, and only that, needs time and event instead of label")
    if traits.outcome is Outcome.VALUES and (settings.positive or settings.classes):
        raise SettingsError(f"data.parameters: positive and classes are for classes, not for {model}; use logistic")
    if settings.class_weights and (model is None or traits.outcome is not Outcome.CLASSES):
        raise SettingsError("data.parameters.classWeights: is only for the built-in classifiers; remove it")
    if settings.class_weights and traits.is_forest:
        raise SettingsError(f"data.parameters.classWeights: the model {model} weights all rows alike; remove it")
    if traits.takes_images:
        raise SettingsError(f"model {model}: needs images, not a table; use mlp, or the data set csv with image")


def _names_survival(settings: TableParameters) -> bool | None:
    """Return whether time and event are named instead of a label; ``None`` for a mixture."""
    if settings.time is None and settings.event is None:
        return False
    return True if None not in (settings.time, settings.event) and settings.label is None else None


def _without_model(settings: TableParameters, offer: Offer | None) -> TableParameters:
    """Return the settings of an analysis. A site's policy may have further ones, for the jobs that train."""
    given = settings.model_fields_set
    idle = {
        "classes": settings.classes,
        "classWeights": settings.class_weights,
        "missing": "missing" in given and settings.missing == "Fill",
    }
    if names := [name for name, value in idle.items() if value and not (offer and name in offer.own)]:
        raise SettingsError(f"data.parameters.{names[0]}: the model none has no classes, and fills no gaps; remove it")
    if _names_survival(settings) is None:
        raise SettingsError("data.parameters: name either a label, or both time and event, or none of them")
    if settings.positive and settings.label is None and settings.event is None:
        raise SettingsError("data.parameters.positive: needs a column; name it as the label or the event")
    held_out = settings.held_out if "held_out" in given else 0.0
    return settings.model_copy(update={"held_out": held_out, "classes": None, "class_weights": None})


def _keys(names: Iterable[Cell | None]) -> frozenset[str]:
    return frozenset(name_key(name) for name in names if name is not None)


def _unmatched(settings: TableParameters, table: Table, offer: Offer | None) -> list[str]:
    known = {*table.keys}
    if offer and offer.strict:  # a job must not find the withheld columns by guessing
        known = {*filter(offer.strict.shows, known), *(offer.strict.withheld - offer.strict.ignored_by_job)}
    return sorted(_keys(settings.ignore) - known)


def _read(
    path: Path, settings: TableParameters, model: str | None, kinds: Wanted, offer: Offer | None
) -> tuple[Table, Design]:
    named = settings.label if settings.event is None else settings.event
    is_forest = model_traits(model).is_forest
    outcome = None if model is None or is_forest else model_traits(model).outcome
    has_classes = outcome in (Outcome.CLASSES, Outcome.SURVIVAL) or bool(settings.positive or settings.classes)

    def read(label: Cell | None) -> Table:
        if _keys([settings.user]) & _keys([label, settings.time]):
            raise SettingsError("data.parameters.user: its column is also the outcome; name another as the label")
        if offer is None and _keys([settings.group, settings.split]) & _keys([label, settings.time]):
            raise SettingsError("data.parameters: the column of group or split is also the outcome; name another label")
        wanted = Wanted(
            expected=_keys(name for name in (named, settings.time) if isinstance(name, str) and not name.isdecimal()),
            ignored=_keys(settings.ignore),
            categorical=kinds.categorical | _keys([*settings.categorical, label if has_classes else None]),
            numeric=kinds.numeric
            | _keys([*settings.numeric, settings.time, label if outcome is Outcome.VALUES else None]),
        )
        wanted = offer.limited(wanted) if offer else wanted
        return _with_users(path, settings, wanted.with_roles(settings.group, settings.split))

    table, label = _with_label(read, named, "label" if settings.event is None else "event", outcome)
    for listed in sorted(_keys([*settings.categorical, *settings.numeric]) - _keys(settings.ignore)):
        column_of(table, listed, "that categorical or numeric lists")
    if is_forest:
        outcome = _stated_outcome(settings, label.key, kinds) or _guessed_outcome(label)
        has_classes = outcome is Outcome.CLASSES
        if has_classes and label.is_worded:  # a single letter need not mean yes or no
            table = replace(read(label.key), notes=table.notes)
            label = table.columns[label.key]
    elif model is None and not has_classes:
        has_classes = label.kind is Kind.CATEGORY or (
            label.key not in _keys(settings.numeric) and not (label.values % 1 > 0).any()
        )
    idle = (f"there is no column {name!r} to ignore" for name in _unmatched(settings, table, offer))
    if table.split is not None and table.split.is_reserved.any():
        table = replace(table, notes=(*table.notes, RESERVED_NOTE))
    design = _design(settings, label, has_classes=has_classes)
    if outcome is Outcome.NONE:
        roles = {"label": label.key} if design.time is None else {"time": design.time, "event": label.key}
        design = design.model_copy(
            update={"outcome": outcome, "label": "", "time": None, "roles": None if named is None else roles}
        )
    return replace(table, notes=(*table.notes, *idle)), design


def _stated_outcome(settings: TableParameters, label: str, kinds: Wanted | None) -> Outcome | None:
    """Return the kind of label that settings, or else a survey, name for a model that takes classes or values."""
    has_values = label in _keys(settings.numeric)
    if settings.positive or settings.classes or label in _keys(settings.categorical):
        if has_values:
            remedy = "remove it there, or remove positive, classes and its entry in categorical"
            raise SettingsError(f"data.parameters.numeric: lists the label, which has classes; {remedy}")
        return Outcome.CLASSES
    if has_values or (kinds and label in kinds.numeric):
        return Outcome.VALUES
    return Outcome.CLASSES if kinds and label in kinds.categorical else None


def _guessed_outcome(label: Column) -> Outcome:
    if label.kind in UNUSABLE:
        remedy = f"name another column, or for classes {AS_CLASSES}, or for numbers {AS_VALUES}"
        raise ColumnError(f"the label {label.key!r} seems to have dates, identifiers or free text; {remedy}")
    if label.kind is Kind.CATEGORY:
        return Outcome.CLASSES
    filled = label.values[~gaps(label)]
    has_classes = all(are_classes(np.unique(part).tolist()) for part in (filled[: 10 * MAX_CODES], filled))
    return Outcome.CLASSES if has_classes else Outcome.VALUES


def _with_users(path: Path, settings: TableParameters, wanted: Wanted) -> Table:
    """Read a file, which has to have the column of ``user`` if that is set."""
    key = None if settings.user is None else name_key(settings.user)
    table = read_table(path, settings, wanted.with_user(key))
    if key is not None and table.users is None:
        column_of(table, key, "for the user")
    return table


def _with_label(
    read: Callable[[Cell | None], Table], named: Cell | None, role: str, outcome: Outcome | None
) -> tuple[Table, Column]:
    """Return the table, and the column with a name or number. A model takes the last one by default."""
    table = read(named)
    if named is None and outcome is Outcome.NONE:
        return table, _blank_label(table)
    if named is None or (isinstance(named, int) and name_key(named) not in table.keys and 0 <= named < len(table.keys)):
        key = table.keys[-1 if named is None else named]
        table = read(key)
        if key not in table.columns:  # the server must not learn its name
            problem = f"has no column {key!r} for the {role}; remove it from data.parameters.ignore, or name another"
            public = f"its table has no usable column at the position of the {role}; name another"
            raise ColumnError(f"{table.source}: {problem}", public)
        table = replace(table, notes=(*table.notes, f"the label is column {key!r} (data.parameters.label)"))
    else:
        key = name_key(named)
    return table, column_of(table, key, f"for the {role}")


def _design(settings: TableParameters, label: Column, *, has_classes: bool) -> Design:
    spelt = {value_key(spelling): level for spelling, level in zip(label.spellings, label.levels, strict=True)}
    if set(label.levels) <= {NO, YES}:  # the reader takes these letters for yes and no if a column has no others
        spelt |= {"y": YES, "t": YES, "n": NO, "f": NO}

    def key_of(cell: Cell) -> str:
        return spelt.get(value_key(cell), value_key(cell))

    given = range(settings.classes) if isinstance(settings.classes, int) else settings.classes
    classes = None if given is None else tuple(map(key_of, given))
    weights = settings.class_weights if isinstance(settings.class_weights, dict) else {}
    return Design(
        outcome=Outcome.SURVIVAL if settings.time is not None else Outcome.CLASSES if has_classes else Outcome.VALUES,
        label=label.key,
        time=None if settings.time is None else name_key(settings.time),
        positive=None if settings.positive is None else in_order({*map(key_of, settings.positive)}),
        classes=classes,
        drops_missing=settings.missing == "Drop",
        reference=dict(sorted((name_key(name), value_key(level)) for name, level in settings.reference.items())),
        is_balanced=settings.class_weights == "Balanced",
        class_weights=dict(sorted((key_of(name), weight) for name, weight in weights.items())),
    )


def _like(table: Table) -> Wanted:
    """Return the settings that read a second file with the kinds of the first."""
    numeric, categorical, empty = (
        frozenset(key for key, column in table.columns.items() if column.kind is kind)
        for kind in (Kind.NUMBER, Kind.CATEGORY, Kind.EMPTY)
    )
    only = numeric | categorical | empty
    return Wanted(
        expected=only if table.has_header else frozenset(), only=only, numeric=numeric, categorical=categorical
    )
