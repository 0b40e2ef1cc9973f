"""A site's pictures or texts as the survey sees them: a table with a label and no inputs."""

import logging
from collections.abc import Iterator
from copy import copy
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, cast

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.downloads import local_data
from fedjob_client._datasets.media.examples import LazyExamples
from fedjob_client._datasets.media.images import ImagesParameters
from fedjob_client._datasets.media.label_warnings import class_doubts, contradictions
from fedjob_client._datasets.media.listing import Listing
from fedjob_client._datasets.media.texts import TextsParameters
from fedjob_client._datasets.offer import offer_of
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._datasets.partition import WITHOUT_LABELS, Parts, held_out_owners, owners
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.table import Column, Table
from fedjob_client._datasets.registry import limited
from fedjob_client._datasets.shared import Results, SharedData
from fedjob_client._datasets.table import TableParameters
from fedjob_client._datasets.users import check_not_member, held_out_of_each
from fedjob_client._datasets.whole_groups import group_owners, held_out, single_groups
from fedjob_client._policy.examples import ExampleOffer
from fedjob_client._tables.cells import gaps
from fedjob_client._tables.preprocessing import examples
from fedjob_client._tables.reading.labels import blank_label
from fedjob_client._tables.reading.table_reader import design_of
from fedjob_client._tables.site_table import Rows, SiteTable, coded
from fedjob_client.data.dataset import Array, Split, path_of
from fedjob_client.errors import ColumnError, DataError, RefusedError, SettingsError
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._survey.reader_warnings import unused_split
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.keys import key_among
from fedjob_protocol._tables.patients import has_repeats
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import IMAGES, Design, Outcome
from fedjob_protocol.config import DataConfig, PartitionConfig, PartitionScheme

LABEL: Final = "label"
"""The label's name in the survey, since one site may have folders and another a table."""
_AMBIGUOUS_TEXTS: Final = 0.05
"""Share of the texts that may have several labels without a warning: short ones recur."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ExampleRows(Rows):
    """Some rows of a listing."""

    listing: Listing
    groups: Array
    """For every row of the listing."""

    @override
    def refuse(self, column: Column, is_wrong: Array, problem: str) -> None:
        """Raise `ColumnError` for the first wrong label. A folder has no lines."""
        if is_wrong.any():
            row = int(self.numbers[is_wrong.argmax()])
            where = f"line {line}: the label" if (line := self.table.line_of(row)) else "the folder"
            found = f"{self.table.source}: {where} {column.spellings[column.values[row]][:40]!r}"
            raise ColumnError(f"{found} {problem}", f"a label {problem}")


class ExampleTable(SiteTable):
    """Lists and checks a client's pictures or texts; with ``threads``, several pictures at a time.

    With a partition, it decodes only the pictures of its own part.

    Raises:
        ClientError: They cannot be read, or do not fit the settings.
    """

    train: ExampleRows
    test: ExampleRows

    def __init__(self, config: DataConfig, shared: SharedData | None = None, threads: int = 1) -> None:
        results = Results() if shared is None else shared.of(config).once("examples", Results)
        self.config = config = local_data(config)
        kind = ImagesParameters if config.name == IMAGES else TextsParameters
        own = read_parameters(kind, config.parameters, where="data.parameters", error=DataError)
        self._own, self._threads = cast("ImagesParameters | TextsParameters", own), threads
        self.settings = TableParameters(classes=own.classes, held_out=own.held_out, test_path=own.test_path)
        self._offer, self._model, self._traits, self.features = offer_of(config), None, model_traits(None), []
        check_not_member(own_user := self._own.user, self._offer)
        self._user = None if own_user is None else name_key(own_user)
        self._checks_own_part = config.name == IMAGES and config.partition is not None and config.partition.count > 1
        self.train, self.test, self.without_label, self.unreadable = results.once("rows", self._listed)
        self._whole, self.design = (self.train, self.test), self._designed()
        if self._offer is None:
            results.once("checked", lambda: self.check_classes(*self._whole))
        self.train, self.test = results.once("limited", self._limited)
        if (scheme := config.partition) is not None:
            train, test = results.once("parts", lambda: self._parts(scheme))
            self.train = replace(self.train, numbers=self.train.numbers[train.of(scheme)])
            self.test = replace(self.test, numbers=self.test.numbers[test.of(scheme)])
            if scheme.index:
                self.without_label = self.unreadable = 0  # the first client counts them
            if self._checks_own_part:
                self.train, self.test, self.unreadable = results.once(("readable", scheme.index), self._readable_part)
        results.once("logged", self._log_warnings)

    def _log_warnings(self) -> None:
        """Tell the site's owner, also in a private job whose survey has no warnings."""
        table = self.train.table
        for warning in dict.fromkeys([*table.warnings, *self.test.table.warnings]):
            _log.warning("%s: %s", table.source, warning)
        if table.split_column is not None:
            _log.warning("%s: %s", table.source, unused_split(table.split_column))

    @property
    @override
    def holds_out(self) -> bool:
        """False if metrics are those of the training examples."""
        return super().holds_out or self.train.listing.is_held_out is not None

    @property
    def files(self) -> tuple[str, ...]:
        """The local paths of the data, and the pictures that tables name."""
        given = filter(None, (self.config.path, self._own.test_path))
        return (*given, *dict.fromkeys((*self.train.listing.files, *self.test.listing.files)))

    def undivided(self) -> "ExampleTable":
        """Return the table before its limits and its partition."""
        whole = copy(self)
        whole.train, whole.test = self._whole
        return whole

    def split(self, rows: Rows, preparation: Preparation) -> Split:
        """Return some examples, with the model's numbers for their classes."""
        assert isinstance(rows, ExampleRows)
        if self.design.window != preparation.design.window:
            raise ColumnError("data.parameters.window: differs from that of the model; use the same")
        x = cast("Array", LazyExamples(rows.listing.read, rows.numbers))
        return Split(x=x, y=examples(rows, preparation, np.float32).y.astype(np.int64), patients=rows.patients)

    @override
    def check_classes(self, *parts: Rows) -> None:
        """Compare a member's labels with its policy first: the job's list would confirm a guess at another class."""
        if isinstance(self._offer, ExampleOffer) and (listed := self._offer.classes):
            found = {rows.label.levels[code] for rows in parts for code in np.unique(rows.label.values[rows.numbers])}
            if found - {key_among(key, found) for key in listed}:
                problem = "the site's data have a class that the site's policy does not list"
                raise RefusedError(f"data: {problem}; add it to classes there, or remove its examples")
        super().check_classes(*parts)

    def _designed(self) -> Design:
        if self.train.listing.label is not None:
            design = design_of(self.settings, self.train.label, has_classes=True)
        elif self._own.classes is None:
            design = Design(outcome=Outcome.NONE, label="")
        else:
            raise SettingsError("data.parameters.classes: needs a label; name its column in data.parameters.label")
        window = self._own.window if isinstance(self._own, ImagesParameters) else None
        return design.model_copy(update={"data_set": self.config.name, "window": window})

    def _list(self, path: Path, *, only_held_out: bool = False) -> ExampleRows:
        # These import pyarrow, which has to wait until after a fork.
        from fedjob_client._datasets.media.picture_listing import checked, list_pictures  # noqa: PLC0415
        from fedjob_client._datasets.media.text_files import list_texts  # noqa: PLC0415

        if isinstance(self._own, ImagesParameters):
            listing = list_pictures(path, self._own, self._offer, only_held_out=only_held_out)
            if not self._checks_own_part:
                rows = np.arange(listing.table.rows)
                check = checked(listing, rows, self._threads, is_member=self._offer is not None)
                listing = replace(
                    listing, table=check.told_in(listing.table), is_usable=~np.isin(rows, check.unreadable)
                )
        else:
            listing = list_texts(path, self._own, self._offer, only_held_out=only_held_out)
        table = _for_survey(listing, self._user, is_member=self._offer is not None)
        label = blank_label(table) if listing.label is None else replace(listing.label, key=LABEL, name=LABEL, title="")
        if not len(numbers := np.flatnonzero(listing.is_usable & ~gaps(label))):
            what = "picture that can be read" if self.config.name == IMAGES else "example with a text or an answer"
            problem = f"has no {what}{' and a label' * bool(label.key)}; the site's log says more"
            raise ColumnError(f"{path}: {problem}", f"its data {problem.replace('has', 'have', 1)}")
        if label.key and len(np.unique(label.values[numbers])) < len(label.levels):
            note = "a class has no example that can be read, so this site does not name it"
            table = _with_notes(table, (note,))
        table = replace(table, warnings=(*table.warnings, *self._label_warnings(listing, numbers)))
        groups = listing.groups
        if groups is None:
            names = np.array([*label.levels, ""], object)[label.values.astype(int)]
            groups = single_groups(listing.keys, names)
        return ExampleRows(table=table, label=label, outcome=label, numbers=numbers, listing=listing, groups=groups)

    def _label_warnings(self, listing: Listing, rows: Array) -> Iterator[str]:
        if listing.label is None:
            return
        # A job's list confirms nothing at a member, since it is drafted from the sites' catalogue.
        confirmed = self._offer.classes if isinstance(self._offer, ExampleOffer) else self._own.classes
        if not confirmed:
            yield from listing.class_doubts
            yield from class_doubts(listing.label.levels)
        tolerated_share = 0 if self.config.name == IMAGES else _AMBIGUOUS_TEXTS
        yield from contradictions(listing.keys[rows], listing.label.values[rows], tolerated_share)

    def _listed(self) -> tuple[ExampleRows, ExampleRows, int, int]:
        """Return the training and held-out examples of all clients, and how many lack a label or cannot be read."""
        path, test_path = path_of(self.config), self._own.test_path
        is_own_test = test_path is not None and Path(test_path).resolve() == path.resolve()  # as for an evaluator
        whole = self._list(path, only_held_out=is_own_test and self._own.split is not None and path.is_file())
        files = [whole]
        if test_path is None:
            train, test = self._shares(whole)
        elif is_own_test:
            train, test = self._shares(whole) if _has_both_sides(whole) else (whole, whole)
        else:
            files.append(test := self._list(Path(test_path), only_held_out=True))
            train = whole if whole.listing.is_held_out is None else _given_sides(whole, needs_held_out=False)[0]
            if _has_both_sides(test):
                test = _given_sides(test, needs_held_out=True)[1]
        if train is not test and whole.listing.has_patients:
            _refuse_parted_patients(train, test)
        unreadable = sum(int(np.count_nonzero(~each.listing.is_usable)) for each in files)
        without_label = sum(each.table.rows - len(each.numbers) for each in files) - unreadable
        return train, test, without_label, unreadable

    def _readable_part(self) -> tuple[ExampleRows, ExampleRows, int]:
        """Return this client's training and held-out pictures that can be read, and the number of the others."""
        from fedjob_client._datasets.media.picture_listing import checked  # noqa: PLC0415 - as in _list

        train, test = self.train, self.test
        is_member = self._offer is not None
        if train.listing is test.listing:
            found = [
                checked(train.listing, np.union1d(train.numbers, test.numbers), self._threads, is_member=is_member)
            ]
        else:
            found = [checked(rows.listing, rows.numbers, self._threads, is_member=is_member) for rows in (train, test)]
        train, test = (
            replace(
                rows, numbers=rows.numbers[~np.isin(rows.numbers, check.unreadable)], table=check.told_in(rows.table)
            )
            for rows, check in ((train, found[0]), (test, found[-1]))
        )
        if len(self.train.numbers) and not len(train.numbers):
            problem = "a client's part has no picture that can be read to train on; the site's log says more"
            raise ColumnError(f"{train.table.source}: {problem}", problem)
        return train, test, sum(len(check.unreadable) for check in found)

    def _limited(self) -> tuple[ExampleRows, ExampleRows]:
        first = self.train.numbers[limited(len(self.train.numbers), self.config.max_train_samples)]
        second = self.test.numbers[limited(len(self.test.numbers), self.config.max_test_samples)]
        return replace(self.train, numbers=first), replace(self.test, numbers=second)

    def _shares(self, whole: ExampleRows) -> tuple[ExampleRows, ExampleRows]:
        if whole.listing.is_held_out is not None:
            return _given_sides(whole, needs_held_out=True)
        # Unreadable pictures take part, so that an evaluator holds out the same ones as the clients of a partition.
        rows = np.flatnonzero(~gaps(whole.label)) if self.config.name == IMAGES else whole.numbers
        groups = whole.groups[rows]
        users = whole.table.users
        share = self._own.held_out
        is_held_out = held_out(groups, share) if users is None else held_out_of_each(users[rows], share, groups)
        is_held_out = is_held_out[np.searchsorted(rows, whole.numbers)]
        if whole.listing.has_patients and self._own.held_out and not is_held_out.any():
            problem = "all examples have the same patient, so none can be held out; correct data.parameters.group "
            problem += "or groupPattern, or set heldOut to 0"
            raise ColumnError(f"{whole.table.source}: {problem}", problem)
        return replace(whole, numbers=whole.numbers[~is_held_out]), replace(whole, numbers=whole.numbers[is_held_out])

    def _parts(self, scheme: PartitionConfig) -> tuple[Parts, Parts]:
        if not self.train.label.key and scheme.scheme not in WITHOUT_LABELS:
            raise SettingsError(f"data.partition: {scheme.scheme} needs labels; use IID or QuantitySkew")
        levels = in_order({*self.train.label.levels, *self.test.label.levels})
        train, test = ((at.groups[at.numbers], coded(at.label, levels, at.numbers)) for at in (self.train, self.test))
        if scheme.scheme is PartitionScheme.BY_USER:
            by_patient = self._user is None and self.train.listing.has_patients
            users = (train[0], test[0]) if by_patient else (self.train.users, self.test.users)
            first, second = owners(train[1], scheme, users[0]), held_out_owners(train[1], test[1], scheme, users)
        else:
            first, second = group_owners(train, test, scheme)
        return Parts(first, scheme.count), Parts(second, scheme.count)


def _has_both_sides(rows: ExampleRows) -> bool:
    is_held_out = rows.listing.is_held_out
    return is_held_out is not None and bool(is_held_out.any()) and not is_held_out.all()


def _given_sides(whole: ExampleRows, *, needs_held_out: bool) -> tuple[ExampleRows, ExampleRows]:
    """Return the training and held-out examples as folders or a column state them; raise `ColumnError`."""
    listing = whole.listing
    assert listing.is_held_out is not None
    is_held_out = listing.is_held_out[whole.numbers]
    train = replace(whole, numbers=whole.numbers[~is_held_out])
    test = replace(whole, numbers=whole.numbers[is_held_out])
    problem = "the folder train, or the one beside it, has no picture that can be read in a class; see the site's log"
    if listing.is_reserved is not None:
        if np.isin(test.groups[test.numbers], train.groups[train.numbers]).any():
            unit = "a patient" if listing.has_patients else "a picture"
            problem = (
                f"data.parameters.split has {unit} on both sides, which makes metrics too good; correct its column"
            )
            raise ColumnError(f"{whole.table.source}: {problem}", problem)
        test = replace(test, numbers=test.numbers[~listing.is_reserved[test.numbers]])
        side = "held out" if len(train.numbers) else "trained on"
        problem = f"by data.parameters.split, no usable example is {side}; correct its column, or list that in ignore"
    if not len(train.numbers) or (needs_held_out and not len(test.numbers)):
        raise ColumnError(f"{whole.table.source}: {problem}", problem)
    return train, test


def _with_notes(table: Table, notes: tuple[str, ...]) -> Table:
    return replace(table, notes=(*table.notes, *notes))


def _for_survey(listing: Listing, user: str | None, *, is_member: bool) -> Table:
    """Return the table without columns. Patients that are kept together need no warning, nor do users."""
    identifiers = {} if listing.has_patients else listing.table.identifiers
    identifiers = {key: codes for key, codes in identifiers.items() if key != user}
    counts_patients = is_member and listing.has_patients and has_repeats(listing.groups)
    patients = listing.groups if counts_patients else None
    return replace(listing.table, columns={}, has_header=True, identifiers=identifiers, patients=patients)


def _refuse_parted_patients(train: ExampleRows, test: ExampleRows) -> None:
    if np.isin(test.groups[test.numbers], train.groups[train.numbers]).any():
        problem = "a patient has both training and held-out examples, which makes metrics too good; move them to one "
        problem += "side, or remove data.parameters.group and groupPattern"
        raise ColumnError(f"{test.table.source}: {problem}", problem)
