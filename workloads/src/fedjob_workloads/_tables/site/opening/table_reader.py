"""Read a site's file for a job, and find its label.

`SiteTable` calls this once for each file. The result is the table and its `Design`: the label, the kind of outcome, and
the other settings in which all sites must agree. A `Wanted` tells the reader of files which columns to read, and in
which kind. At a site, an `Offer` narrows that to the columns that the site's policy lets a job see.
"""

from dataclasses import dataclass, replace
from pathlib import Path

from fedjob_client._datasets.offer import Offer
from fedjob_client.errors import ColumnError, SettingsError
from fedjob_protocol._tables.column_rule import Cell
from fedjob_protocol._tables.keys import in_order, name_key, value_key
from fedjob_protocol._tables.summary import NO, YES, Design, Kind, Outcome
from fedjob_workloads._tables.data_set import TableParameters
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.reader import read_table
from fedjob_workloads._tables.reading.split_column import RESERVED_NOTE
from fedjob_workloads._tables.reading.table import Column, Table
from fedjob_workloads._tables.site.cells import column_of
from fedjob_workloads._tables.site.opening.labels import blank_label
from fedjob_workloads._tables.site.opening.settings import column_keys, level_orders, reference_levels


@dataclass(kw_only=True)
class TableReader:
    """Reads the main file of a job. Its methods raise `ClientError`."""

    path: Path
    settings: TableParameters
    outcome: Outcome | None
    """The kind of outcome that the model needs; ``None`` if the label decides."""
    kinds: Wanted
    """The columns whose kind the model or the manifest has fixed."""
    offer: Offer | None

    def read(self) -> tuple[Table, Design]:
        """Return the table with the notes on its reading, and its design."""
        settings = self.settings
        table, label = self._read_with_label()
        listed_keys = column_keys([*settings.categorical, *settings.numeric]) - column_keys(settings.ignore)
        for key in sorted(listed_keys):
            column_of(table, key, "that categorical or numeric lists")  # raises if the table lacks it
        if self.outcome is None:
            table, label = self._choose_outcome(table, label)

        notes = list(table.notes)
        if table.split is not None and table.split.is_reserved.any():
            notes.append(RESERVED_NOTE)
        notes += [f"there is no column {key!r} to ignore" for key in unmatched_keys(settings, table, self.offer)]

        design = design_of(settings, label, has_classes=self._has_classes)
        if self.outcome is Outcome.NONE:
            design = self._without_model(design)
        return replace(table, notes=tuple(notes)), design

    @property
    def _stated_label(self) -> Cell | None:
        """The name or position of the label, or in a survival model of the event."""
        return self.settings.label if self.settings.event is None else self.settings.event

    @property
    def _has_classes(self) -> bool:
        if self.outcome in (Outcome.CLASSES, Outcome.SURVIVAL):
            return True
        return bool(self.settings.positive or self.settings.classes)

    def _choose_outcome(self, table: Table, label: Column) -> tuple[Table, Column]:
        """Set `outcome` from the label, and return both arguments, which a subclass may read again.

        For a custom trainer, words and whole numbers are classes.
        """
        has_classes = self._has_classes or label.kind is Kind.CATEGORY
        has_values = not has_classes and (label.key in column_keys(self.settings.numeric) or _has_fractions(label))
        self.outcome = Outcome.VALUES if has_values else Outcome.CLASSES
        return table, label

    def _read_with_label(self) -> tuple[Table, Column]:
        """Return the table and its label. By default, that is the last column."""
        stated = self._stated_label
        role = "label" if self.settings.event is None else "event"
        table = self._read_columns(stated)
        if stated is None:
            if self.outcome is Outcome.NONE:
                return table, blank_label(table)
            key = table.keys[-1]
        elif isinstance(stated, int) and name_key(stated) not in table.keys and 0 <= stated < len(table.keys):
            key = table.keys[stated]  # no column has this number as its name, so it is a position
        else:
            return table, column_of(table, name_key(stated), f"for the {role}")

        table = self._read_columns(key)  # only its name lets the reader give the label the right kind
        if key not in table.columns:  # the column is ignored or withheld, so the server must not learn its name
            problem = f"has no column {key!r} for the {role}; remove it from data.parameters.ignore, or name another"
            message_for_server = f"its table has no usable column at the position of the {role}; name another"
            raise ColumnError(f"{table.source}: {problem}", message_for_server)
        note = f"the label is column {key!r} (data.parameters.label)"
        return replace(table, notes=(*table.notes, note)), table.columns[key]

    def _read_columns(self, label: Cell | None) -> Table:
        settings = self.settings
        outcome_keys = column_keys([label, settings.time])
        if column_keys([settings.user]) & outcome_keys:
            raise SettingsError("data.parameters.user: its column is also the outcome; name another as the label")
        has_policy = self.offer is not None
        if not has_policy and column_keys([settings.group, settings.split]) & outcome_keys:
            raise SettingsError("data.parameters: the column of group or split is also the outcome; name another label")

        categorical = self.kinds.categorical | column_keys(settings.categorical)
        numeric = self.kinds.numeric | column_keys([*settings.numeric, settings.time])
        if self._has_classes:
            categorical |= column_keys([label])
        if self.outcome is Outcome.VALUES:
            numeric |= column_keys([label])
        outcome_names = [name for name in (self._stated_label, settings.time) if isinstance(name, str)]
        # These names help to find the header. A number is a column's position.
        header_keys = column_keys(name for name in outcome_names if not name.isdecimal())
        wanted = Wanted(
            expected=header_keys,
            ignored=column_keys(settings.ignore),
            categorical=categorical,
            numeric=numeric,
            refuses_lookalikes=self.kinds.refuses_lookalikes,
        )
        return _read_with_users(
            self.path, settings, wanted.within(self.offer).with_roles(settings.group, settings.split)
        )

    def _without_model(self, design: Design) -> Design:
        """Turn label, time and event into ordinary columns, which an algorithm can ask for by their role."""
        if self._stated_label is None:
            roles = None
        elif design.time is None:
            roles = {"label": design.label}
        else:
            roles = {"time": design.time, "event": design.label}
        return design.model_copy(update={"outcome": Outcome.NONE, "label": "", "time": None, "roles": roles})


def read_test_table(path: Path, main_table: Table, settings: TableParameters, offer: Offer | None) -> Table:
    """Read the file of ``testPath`` with the columns and kinds of the main file."""

    def keys_of(kind: Kind) -> frozenset[str]:
        return frozenset(key for key, column in main_table.columns.items() if column.kind is kind)

    numeric = keys_of(Kind.NUMBER)
    categorical = keys_of(Kind.CATEGORY)
    keys = numeric | categorical | keys_of(Kind.EMPTY)
    expected = keys if main_table.has_header else frozenset()
    wanted = Wanted(expected=expected, only=keys, numeric=numeric, categorical=categorical)
    # These columns have passed the check for identifiers in the main file, so ``released=None`` turns it off.
    wanted = replace(wanted.within(offer), released=None)
    return _read_with_users(path, settings, wanted.with_roles(settings.group))


def unmatched_keys(settings: TableParameters, table: Table, offer: Offer | None) -> list[str]:
    """Return the keys in ``ignore`` that the file lacks, as far as the job may know."""
    known = set(table.keys)
    if offer:
        # A job must not find a withheld column by guessing its name. So such a column counts as absent if the job
        # lists it, and as present if only the policy does.
        known = set(filter(offer.shows, known))
        known |= offer.withheld - offer.ignored_by_job
    return sorted(column_keys(settings.ignore) - known)


def design_of(settings: TableParameters, label: Column, *, has_classes: bool) -> Design:
    """Return the design, in which each class that the settings name has the key that the reader has given it."""
    level_of = {value_key(spelling): level for spelling, level in zip(label.spellings, label.levels, strict=True)}
    if set(label.levels) <= {NO, YES}:  # the reader takes these letters for yes and no if a column has no others
        level_of |= {"y": YES, "t": YES, "n": NO, "f": NO}

    def key_of(cell: Cell) -> str:
        key = value_key(cell)
        return level_of.get(key, key)

    if settings.time is not None:
        outcome = Outcome.SURVIVAL
    elif has_classes:
        outcome = Outcome.CLASSES
    else:
        outcome = Outcome.VALUES
    classes = range(settings.classes) if isinstance(settings.classes, int) else settings.classes
    weights = settings.class_weights if isinstance(settings.class_weights, dict) else {}
    return Design(
        outcome=outcome,
        label=label.key,
        time=None if settings.time is None else name_key(settings.time),
        positive=None if settings.positive is None else in_order({*map(key_of, settings.positive)}),
        classes=None if classes is None else tuple(map(key_of, classes)),
        drops_missing=settings.missing == "Drop",
        reference=reference_levels(settings),
        order=level_orders(settings),
        is_balanced=settings.class_weights == "Balanced",
        class_weights=dict(sorted((key_of(name), weight) for name, weight in weights.items())),
    )


def _has_fractions(column: Column) -> bool:
    return bool((column.values % 1 > 0).any())


def _read_with_users(path: Path, settings: TableParameters, wanted: Wanted) -> Table:
    """Read a file, which has to have the column of ``user`` if that is set."""
    key = None if settings.user is None else name_key(settings.user)
    table = read_table(path, settings, wanted.with_user(key))
    if key is not None and table.users is None:
        column_of(table, key, "for the user")  # raises the error for an absent column
    return table
