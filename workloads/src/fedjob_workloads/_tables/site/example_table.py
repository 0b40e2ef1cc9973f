"""Present a site's images or texts as a table with a label and no inputs.

In that form, the survey of classes, the site's limits and partitions work as for any table. `ExampleTrainer` builds one
`ExampleTable` when a job is loaded. A listing has one row for each example of a folder or file, and reads an example on
demand. A *group* is a set of examples that stay on one side of the split and at one client, such as those of one
patient.

``offer`` has a site's terms for the file, and is ``None`` unless the client is a member. ``cache.once`` computes a
result once for all clients of a process.
"""

import logging
from collections.abc import Iterator
from copy import copy
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, cast

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.downloads import local_data
from fedjob_client._datasets.examples import LazyExamples
from fedjob_client._datasets.offer import offer_of
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._datasets.shared import Results, SharedData
from fedjob_client._datasets.whole_groups import held_out, single_groups
from fedjob_client._policy.examples import ExampleOffer
from fedjob_client.data.dataset import Array, Split, path_of
from fedjob_client.errors import ColumnError, DataError, RefusedError, SettingsError
from fedjob_protocol._numerics.patients import has_repeats
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.keys import key_among, name_key
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import IMAGES, Design, Outcome
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.data_set import TableParameters
from fedjob_workloads._tables.media.data_sets import ImagesParameters, TextsParameters
from fedjob_workloads._tables.media.label_warnings import Fault, class_doubts, contradictions
from fedjob_workloads._tables.media.listing import Listing
from fedjob_workloads._tables.reading.held_out import check_not_member, held_out_of_each
from fedjob_workloads._tables.reading.table import Column, Table, gaps
from fedjob_workloads._tables.site.opening.labels import blank_label
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.opening.splits import at_most, partition_rows
from fedjob_workloads._tables.site.opening.table_reader import design_of
from fedjob_workloads._tables.site.preprocessing import examples
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.survey.warnings import unused_split

LABEL: Final = "label"
"""The label's name in the survey, since one site may have folders and another a table."""
_AMBIGUOUS_TEXTS: Final = 0.05
"""The share of texts that may occur under several labels without a warning, since short texts recur by chance."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ExampleRows(Rows):
    """Some rows of a listing."""

    listing: Listing
    groups: Array
    """The group of every row of the listing."""

    @property
    @override
    def users(self) -> Array | None:
        """The user of each of these rows. Without a column of users, each patient is one."""
        if self.table.users is None:
            return self.units if self.listing.has_patients else None
        return np.asarray(self.table.users[self.numbers])

    @property
    @override
    def units(self) -> Array:
        return np.asarray(self.groups[self.numbers])

    @override
    def refuse(self, column: Column, is_wrong: Array, problem: str) -> None:
        """Raise `ColumnError` for the first wrong label, which is a cell of a file or the name of a folder."""
        if not is_wrong.any():
            return
        row = int(self.numbers[is_wrong.argmax()])
        line = self.table.line_of(row)
        where = f"line {line}: the label" if line else "the folder"
        label = column.spellings[column.values[row]]
        raise ColumnError(f"{self.table.source}: {where} {label[:40]!r} {problem}", f"a label {problem}")

    def shares_group_with(self, other: "ExampleRows") -> bool:
        """Return whether some group has examples among both selections."""
        return bool(np.isin(self.units, other.units).any())


class ExampleTable(SiteTable):
    """Lists and checks a client's images or texts; with ``threads``, several images at a time.

    With a partition, it decodes only the images of its own part.

    Raises:
        ClientError: They cannot be read, or do not fit the settings.
    """

    train: ExampleRows
    test: ExampleRows

    def __init__(self, config: DataConfig, shared: SharedData | None = None, threads: int = 1) -> None:
        cache = Results() if shared is None else shared.of(config).once("examples", Results)
        config = local_data(config)
        parameter_class = ImagesParameters if config.name == IMAGES else TextsParameters
        parameters = read_parameters(parameter_class, config.parameters, where="data.parameters", error=DataError)
        self.config = config
        self.settings = TableParameters(
            classes=parameters.classes, held_out=parameters.held_out, test_path=parameters.test_path
        )
        self.features = []
        self._parameters = cast("ImagesParameters | TextsParameters", parameters)
        self._threads = threads
        self._offer = offer_of(config)
        self._is_member = self._offer is not None
        self._model = None
        self._traits = model_traits(None)
        user = self._parameters.user
        check_not_member(user, self._offer)  # dividing by user is only for simulations
        self._user = None if user is None else name_key(user)
        scheme = config.partition
        self._decodes_only_own_part = config.name == IMAGES and scheme is not None and scheme.count > 1

        self.train, self.test, self.without_label, self.unreadable = cache.once("rows", self._examples_of_all_clients)
        self._whole = (self.train, self.test)
        self.design = self._build_design()
        if not self._is_member:  # a member checks later, since the error could confirm a guess at a rare class
            cache.once("checked", lambda: self.check_classes(*self._whole))
        self.train = cache.once("train", lambda: at_most(self.train, config.max_train_samples))
        self.test = cache.once("test", lambda: at_most(self.test, config.max_test_samples))
        if scheme is not None:
            train_parts, test_parts = cache.once("parts", lambda: partition_rows(self.train, self.test, scheme))
            self._keep_part(train_parts, test_parts, scheme)
            if self._decodes_only_own_part:
                self.train, self.test, self.unreadable = cache.once(("readable", scheme.index), self._readable_part)
        cache.once("logged", self._log_warnings)

    def _log_warnings(self) -> None:
        """Tell the site's owner, also in a private job whose survey has no warnings."""
        table = self.train.table
        for warning in dict.fromkeys([*table.warnings, *self.test.table.warnings]):
            _log.warning("%s: %s", table.source, warning)
        if table.split_column is not None:
            _log.warning("%s", unused_split(table.source, f"column {table.split_column!r}"))

    def refuse_faults(self) -> None:
        """Raise `ColumnError` for the first finding with which a job would learn from other examples than meant."""
        for table in (self.train.table, self.test.table):
            for warning in table.warnings:
                if isinstance(warning, Fault):
                    raise ColumnError(f"{table.source}: {warning}", str(warning))

    @property
    @override
    def holds_out(self) -> bool:
        """False if metrics are those of the training examples."""
        return super().holds_out or self.train.listing.is_held_out is not None

    @property
    def files(self) -> tuple[str, ...]:
        """The local paths of the data, and of the images that a table lists."""
        data_paths = filter(None, (self.config.path, self._parameters.test_path))
        image_paths = dict.fromkeys((*self.train.listing.files, *self.test.listing.files))
        return (*data_paths, *image_paths)

    def undivided(self) -> "ExampleTable":
        """Return the table as it was before ``maxTrainSamples``, ``maxTestSamples`` and the partition."""
        whole = copy(self)
        whole.train, whole.test = self._whole
        return whole

    def split(self, rows: Rows, preparation: Preparation) -> Split:
        """Return some examples, with the model's numbers for their classes."""
        assert isinstance(rows, ExampleRows)
        if self.design.window != preparation.design.window:
            raise ColumnError("data.parameters.window: differs from that of the model; use the same")
        x = cast("Array", LazyExamples(rows.listing.read, rows.numbers))
        y = examples(rows, preparation, np.float32).y.astype(np.int64)
        return Split(x=x, y=y, patients=rows.patients)

    @override
    def check_classes(self, *parts: Rows) -> None:
        """Check the labels against a member's policy, and then against the job's list of classes.

        In the other order, a job could list a class that the policy does not, and learn whether the site has it.
        """
        if isinstance(self._offer, ExampleOffer) and self._offer.classes:
            present = {rows.label.levels[code] for rows in parts for code in np.unique(rows.label.values[rows.numbers])}
            listed = {key_among(key, present) for key in self._offer.classes}
            if present - listed:
                problem = "the site's data have a class that the site's policy does not list"
                raise RefusedError(f"data: {problem}; add it to classes there, or remove its examples")
        super().check_classes(*parts)

    def _build_design(self) -> Design:
        if self.train.listing.label is not None:
            design = design_of(self.settings, self.train.label, has_classes=True)
        elif self._parameters.classes is None:
            design = Design(outcome=Outcome.NONE, label="")
        else:
            raise SettingsError("data.parameters.classes: needs a label; name its column in data.parameters.label")
        window = self._parameters.window if isinstance(self._parameters, ImagesParameters) else None
        return design.model_copy(update={"data_set": self.config.name, "window": window})

    def _examples_of_all_clients(self) -> tuple[ExampleRows, ExampleRows, int, int]:
        """Return the training and held-out examples, and how many examples lack a label or cannot be read."""
        path = path_of(self.config)
        test_path = self._parameters.test_path
        is_same_path = test_path is not None and Path(test_path).resolve() == path.resolve()  # as for an evaluator
        only_held_out = is_same_path and self._parameters.split is not None and path.is_file()
        whole = self._list(path, only_held_out=only_held_out)
        listed = [whole]
        train = whole
        test = whole
        if test_path is None or (is_same_path and _has_both_sides(whole)):
            train, test = self._split_examples(whole)
        elif not is_same_path:
            test = self._list(Path(test_path), only_held_out=True)
            listed.append(test)
            if whole.listing.is_held_out is not None:
                train, _ = _stated_split(whole, needs_held_out=False)
            if _has_both_sides(test):
                _, test = _stated_split(test, needs_held_out=True)
        is_split = train is not test
        if is_split and whole.listing.has_patients and test.shares_group_with(train):
            problem = "a patient has both training and held-out examples, which makes metrics too good; "
            problem += "move them to one side, or remove data.parameters.group and groupPattern"
            raise ColumnError(f"{test.table.source}: {problem}", problem)
        unreadable = sum(int(np.count_nonzero(~rows.listing.is_usable)) for rows in listed)
        left_out = sum(rows.table.rows - len(rows.numbers) for rows in listed)
        without_label = left_out - unreadable
        return train, test, without_label, unreadable

    def _list(self, path: Path, *, only_held_out: bool = False) -> ExampleRows:
        """Return the usable examples of a folder or file; raise `ColumnError` if it has none."""
        listing = self._read_listing(path, only_held_out=only_held_out)
        table = _for_survey(listing, self._user, is_member=self._is_member)
        label = blank_label(table)
        if listing.label is not None:
            label = replace(listing.label, key=LABEL, name=LABEL, title="")
        has_label = listing.label is not None
        numbers = np.flatnonzero(listing.is_usable & ~gaps(label))
        if not len(numbers):
            wanted = "image that can be read" if self.config.name == IMAGES else "example with a text or an answer"
            if has_label:
                wanted += " and a label"
            problem = f"no {wanted}; the site's log says more"
            raise ColumnError(f"{path}: has {problem}", f"its data have {problem}")
        if has_label and len(np.unique(label.values[numbers])) < len(label.levels):
            note = "a class has no example that can be read, so this site does not name it"
            table = replace(table, notes=(*table.notes, note))
        table = replace(table, warnings=(*table.warnings, *self._label_warnings(listing, numbers)))
        groups = listing.groups
        if groups is None:  # each example is then a group of its own
            name_by_code = np.array([*label.levels, ""], object)  # a missing label has the code -1
            class_names = name_by_code[label.values.astype(int)]
            groups = single_groups(listing.keys, class_names)
        return ExampleRows(table=table, label=label, outcome=label, numbers=numbers, listing=listing, groups=groups)

    def _read_listing(self, path: Path, *, only_held_out: bool) -> Listing:
        # These import pyarrow, which has to wait until after a fork.
        from fedjob_workloads._tables.media.picture_listing import checked, list_pictures  # noqa: PLC0415
        from fedjob_workloads._tables.media.text_files import list_texts  # noqa: PLC0415

        if not isinstance(self._parameters, ImagesParameters):
            return list_texts(path, self._parameters, self._offer, only_held_out=only_held_out)
        listing = list_pictures(path, self._parameters, self._offer, only_held_out=only_held_out)
        if self._decodes_only_own_part:  # `_readable_part` decodes the images after the partition
            return listing
        rows = np.arange(listing.table.rows)
        check = checked(listing, rows, self._threads, is_member=self._is_member)
        table_with_warnings = check.added_to(listing.table)
        return replace(listing, table=table_with_warnings, is_usable=~np.isin(rows, check.unreadable))

    def _label_warnings(self, listing: Listing, rows: Array) -> Iterator[str]:
        if listing.label is None:
            return
        # A list of classes shows that their names are intended. At a member only the policy's list does, since the
        # job's is drafted from the names that the sites have published.
        confirmed = self._offer.classes if isinstance(self._offer, ExampleOffer) else self._parameters.classes
        if not confirmed:
            yield from map(Fault, (*listing.class_doubts, *class_doubts(listing.label.levels)))
        tolerated_share = 0 if self.config.name == IMAGES else _AMBIGUOUS_TEXTS
        yield from contradictions(listing.keys[rows], listing.label.values[rows], tolerated_share)

    def _readable_part(self) -> tuple[ExampleRows, ExampleRows, int]:
        """Return this client's training and held-out images that can be read, and the number of the others."""
        from fedjob_workloads._tables.media.picture_listing import checked  # noqa: PLC0415 - as in _read_listing

        train = self.train
        test = self.test
        is_member = self._is_member
        have_same_source = train.listing is test.listing
        if have_same_source:
            both = np.union1d(train.numbers, test.numbers)
            train_check = checked(train.listing, both, self._threads, is_member=is_member)
            test_check = train_check
            unreadable = len(train_check.unreadable)
        else:
            train_check = checked(train.listing, train.numbers, self._threads, is_member=is_member)
            test_check = checked(test.listing, test.numbers, self._threads, is_member=is_member)
            unreadable = len(train_check.unreadable) + len(test_check.unreadable)
        is_readable = ~np.isin(train.numbers, train_check.unreadable)
        train = replace(train, numbers=train.numbers[is_readable], table=train_check.added_to(train.table))
        is_readable = ~np.isin(test.numbers, test_check.unreadable)
        test = replace(test, numbers=test.numbers[is_readable], table=test_check.added_to(test.table))
        if len(self.train.numbers) and not len(train.numbers):
            problem = "a client's part has no image that can be read to train on; the site's log says more"
            raise ColumnError(f"{train.table.source}: {problem}", problem)
        return train, test, unreadable

    def _split_examples(self, whole: ExampleRows) -> tuple[ExampleRows, ExampleRows]:
        """Return the training and held-out examples: as the data state them, or else by drawing whole groups."""
        if whole.listing.is_held_out is not None:
            return _stated_split(whole, needs_held_out=True)
        # Unreadable images take part, so that an evaluator holds out the same ones as the clients of a partition.
        rows = np.flatnonzero(~gaps(whole.label)) if self.config.name == IMAGES else whole.numbers
        groups = whole.groups[rows]
        users = whole.table.users
        share = self._parameters.held_out
        is_held_out = held_out(groups, share) if users is None else held_out_of_each(users[rows], share, groups)
        usable_positions = np.searchsorted(rows, whole.numbers)
        is_held_out = is_held_out[usable_positions]
        if whole.listing.has_patients and share and not is_held_out.any():
            problem = "all examples have the same patient, so none can be held out; correct data.parameters.group "
            problem += "or groupPattern, or set heldOut to 0"
            raise ColumnError(f"{whole.table.source}: {problem}", problem)
        train = replace(whole, numbers=whole.numbers[~is_held_out])
        test = replace(whole, numbers=whole.numbers[is_held_out])
        return train, test


def _has_both_sides(rows: ExampleRows) -> bool:
    """Return whether folders or a column mark some examples for training, and others as held out."""
    is_held_out = rows.listing.is_held_out
    return is_held_out is not None and bool(is_held_out.any()) and not is_held_out.all()


def _stated_split(whole: ExampleRows, *, needs_held_out: bool) -> tuple[ExampleRows, ExampleRows]:
    """Return the training and held-out examples as folders or a column state them; raise `ColumnError`."""
    listing = whole.listing
    assert listing.is_held_out is not None
    is_held_out = listing.is_held_out[whole.numbers]
    train = replace(whole, numbers=whole.numbers[~is_held_out])
    test = replace(whole, numbers=whole.numbers[is_held_out])
    problem = "the folder train, or the one beside it, has no image that can be read in a class; see the site's log"
    if listing.is_reserved is not None:
        # A column states the split. If it has validation rows, its test rows are reserved, and the job leaves them out.
        if test.shares_group_with(train):
            unit = "a patient" if listing.has_patients else "an image"
            problem = (
                f"data.parameters.split has {unit} on both sides, which makes metrics too good; correct its column"
            )
            raise ColumnError(f"{whole.table.source}: {problem}", problem)
        test = replace(test, numbers=test.numbers[~listing.is_reserved[test.numbers]])
        side = "held out" if len(train.numbers) else "trained on"
        problem = f"by data.parameters.split, no usable example is {side}; correct its column, or list that in ignore"
    lacks_held_out = needs_held_out and not len(test.numbers)
    if not len(train.numbers) or lacks_held_out:
        raise ColumnError(f"{whole.table.source}: {problem}", problem)
    return train, test


def _for_survey(listing: Listing, user: str | None, *, is_member: bool) -> Table:
    """Return the table without columns, and with only those identifiers whose repeats deserve a warning.

    Repeats are intended if the examples are grouped by patient, and in the column of ``user``.
    """
    identifiers = {} if listing.has_patients else listing.table.identifiers
    identifiers = {key: codes for key, codes in identifiers.items() if key != user}
    counts_patients = is_member and listing.has_patients and has_repeats(listing.groups)
    patients = listing.groups if counts_patients else None
    return replace(listing.table, columns={}, has_header=True, identifiers=identifiers, patients=patients)
