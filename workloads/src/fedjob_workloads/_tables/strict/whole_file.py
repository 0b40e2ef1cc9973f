"""Read a site's file as its policy alone describes it, whatever a job reads of it.

The site's client does this once for each job, for two purposes. It checks that the columns which the policy names still
exist, so that a renamed column does not escape ``ignore``. And it gives each cell a code, by which the site recognises
the rows of earlier jobs. The codes stay at the site.

A policy says which columns are *offered* to jobs, and which are *withheld* by its ``ignore``.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

import numpy as np
from xxhash import xxh3_64_intdigest

from fedjob_client._datasets.database_urls import untyped_twin
from fedjob_client._datasets.offer import Offer, repeated_patients
from fedjob_client._policy.cohort_state import COHORT_FILE
from fedjob_client.data.dataset import Array, Split, path_of
from fedjob_client.errors import ColumnError, DataError, RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.column_rule import Cell
from fedjob_protocol._tables.keys import is_number
from fedjob_protocol._tables.summary import TABLE, Kind
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.reading.frozen import Cohort, load_cohort
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import naming
from fedjob_workloads._tables.reading.table import Column


@dataclass(frozen=True, slots=True, kw_only=True)
class WholeFile:
    """The content by which rows are recognised."""

    rows: int
    keys: tuple[str, ...] = ()
    """The keys of all columns as jobs name them, after the renames of ``recode``."""
    keys_in_file: tuple[str, ...] = ()
    cells: Mapping[str, Array]
    """By the keys in the file: a code for each cell that does not depend on how the file was saved.
    Identifiers and text are left out, since an export may number or spell them anew."""
    patients: Array | None = None
    """A hash of each row's patient, if the policy names that column."""
    summed: frozenset[str] = frozenset()
    """The keys of the columns that the present job sums."""
    mixed: Mapping[tuple[str, ...], Array] = field(default_factory=dict)
    """For a project's cohort, which lacks some columns of its source: the combined codes of lists with those."""

    def telling_columns(self, offer: Offer) -> list[str]:
        """Return the columns that jobs may see and that vary. A constant one, such as an export's date, is no help."""
        renamed = self.cells.keys() - set(self.keys)
        visible = {key: codes for key, codes in self.cells.items() if offer.shows(key) or key in renamed}
        return sorted(key for key, codes in visible.items() if (codes != codes[:1]).any())

    def check_names(self, offer: Offer) -> None:
        """Raise `RefusedError` if the policy names a column that the file lacks, and so may have under a new name."""
        rule = "ignore"
        lacking = offer.withheld - {*self.keys, *self.keys_in_file}
        if offer.offered:
            if lacking:  # this message omits the name, since jobs may learn only those that are offered
                problem = f"the site's ignore names a column that the file of {offer.data} lacks"
                raise RefusedError(f"data: {problem}; correct or remove it in the site's policy")
            rule = "offer"
            lacking = frozenset(offer.offered) - set(self.keys)
        if lacking:
            problem = f"the site's {rule} names {shortened(sorted(lacking), 3)}, which the file of {offer.data} lacks"
            raise RefusedError(f"data: {problem}; if the column has a new name, write that in the site's policy")

    def check_listed(self, keys: Iterable[str], offer: Offer) -> None:
        """Raise `ColumnError` if a job sets the kind of a column that is absent or withheld, alike for both."""
        visible_keys = set(filter(offer.shows, self.keys))
        lacking = sorted(set(keys) - visible_keys)
        if lacking:
            problem = f"its table has no column {lacking[0]!r} that categorical or numeric lists"
            raise ColumnError(f"{problem}; correct the name, or ask the site to offer it")


def read_whole(data: DataConfig, form: FileFormat, offer: Offer, group: Cell | None) -> WholeFile:
    """Read a local file of ``table`` or ``csv``, whose column ``group`` names the patient.

    Raises:
        DataError: It cannot be read, or patients may have several rows that ``group`` does not tie together.
    """
    if path_of(data).name == COHORT_FILE:
        cohort = load_cohort(path_of(data).parent).until(offer.last_epoch)
        return of_cohort(cohort, offer.withheld)
    from fedjob_workloads._tables.reading.columns import Columns  # noqa: PLC0415 - pyarrow, only after a fork
    from fedjob_workloads._tables.reading.formats import read_grid  # noqa: PLC0415
    from fedjob_workloads._tables.reading.recoding import recoded  # noqa: PLC0415
    from fedjob_workloads._tables.reading.roles import patient_keys, place_of, repeated_id  # noqa: PLC0415

    # Ask for no column yet, so that one which cannot be read is no error.
    wanted = Wanted(expected=offer.header_names, only=frozenset(), allows_short_rows=data.name != TABLE)
    wanted = wanted.within_terms(offer).with_roles(group)
    patients = None
    with naming(str(data.path)):  # puts the path before the message of an error
        grid = read_grid(untyped_twin(path_of(data)), form, wanted, notes=[])
        renamed = recoded(grid, form, wanted, notes=[])
        if wanted.group is not None:
            group_position = place_of(renamed, wanted.group, "group", is_secret=True)
            patients = patient_keys(renamed, group_position, form, notes=[])
    if offer.demands_group:
        place = repeated_id(renamed, form, patients, offer.released, offer.categorical)
        if place is not None:
            raise repeated_patients(renamed.name(place), offer.data)
    keys_in_file = grid.all_keys()
    keys = renamed.all_keys()

    columns = Columns(grid, form, notes=[])  # without recode, so that a new rule there changes no code
    cells = {}
    for position, key in enumerate(keys_in_file):
        with suppress(DataError):  # a job that reads this column reports it
            column = columns.read(position)
            if column.kind in (Kind.NUMBER, Kind.CATEGORY):
                cells[key] = _codes(column)
            elif column.kind is Kind.DATE and (days := columns.days(position)) is not None:
                cells[key] = _number_codes(days)
    return WholeFile(rows=grid.rows, keys=keys, keys_in_file=keys_in_file, cells=cells, patients=patients)


def of_cohort(cohort: Cohort, withheld: frozenset[str] = frozenset()) -> WholeFile:
    """Describe a project's frozen rows as its source did. The policy may have ``withheld`` newer columns since."""
    origin = cohort.origin
    newer = sorted(withheld - {*origin.keys, *origin.keys_in_file})
    return WholeFile(
        rows=cohort.table.rows,
        keys=(*origin.keys, *newer),
        keys_in_file=(*origin.keys_in_file, *newer),
        cells=cohort.cells,
        patients=cohort.table.patients,
        mixed=cohort.mixed,
    )


def of_examples(split: Split) -> WholeFile:
    """Describe a data set without columns."""
    inputs = np.array([xxh3_64_intdigest(example.tobytes()) for example in split.x], dtype=np.uint64)
    return WholeFile(rows=len(split), cells={"x": inputs, "y": _number_codes(split.y)})


def _codes(column: Column) -> Array:
    """Return 32 bits for each cell. A number has the same code in a category as in a column of numbers."""
    if column.kind is Kind.NUMBER:
        return _number_codes(column.values)
    level_numbers = [float(level) if is_number(level) else np.nan for level in column.levels]
    codes = _number_codes(np.array([*level_numbers, np.nan]))  # the last is for a missing value
    for position, level in enumerate(column.levels):
        if not is_number(level):
            codes[position] = xxh3_64_intdigest(level.encode()) >> 32
    return np.asarray(codes[column.values])


def _number_codes(values: Array) -> Array:
    """Return the bits of each number as a float32, whose seven digits survive every file format.

    NaN has many bit patterns, so it becomes infinity. Adding zero turns -0 into 0.
    """
    with np.errstate(over="ignore"):
        return np.where(np.isnan(values), np.inf, values + 0.0).astype(np.float32).view(np.uint32)
