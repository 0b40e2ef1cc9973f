"""Read a file as a `Table` of typed columns: the entry of the table reader.

The file first becomes a grid. `interpreted` then applies the rules of ``recode``, finds the patients, enforces a site's
policy, and reads each column as numbers or categories. `FileFormat` has the user's overrides of the guesses, and
`Wanted` says which columns the caller needs. ``data.parameters.group`` names the column of the patient's id. ``notes``
collect the reader's guesses for the user.

pyarrow starts a thread when it is imported, so this module leaves that until after a fork.
"""

import importlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from fedjob_client._policy.cohort_state import COHORT_FILE
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.summary import MAX_COLUMNS, MAX_NOTES, Kind
from fedjob_workloads._tables.reading.frozen import read_frozen
from fedjob_workloads._tables.reading.limits import check_limit
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.split_column import given_split
from fedjob_workloads._tables.reading.table import Column, Table

if TYPE_CHECKING:
    from fedjob_workloads._tables.reading.grid import Grid


def load_libraries() -> None:
    """Import pyarrow. Call this on the main thread: a first import on a thread that ends can crash the process."""
    importlib.import_module("fedjob_workloads._tables.reading.formats")


def read_table(source: Path | bytes, format: FileFormat, wanted: Wanted, *, name: str | None = None) -> Table:  # noqa: A002
    """Read a file or its content; raise `DataError`, which begins with ``name`` or the path."""
    if isinstance(source, Path) and source.name == COHORT_FILE:
        return read_frozen(source.parent, wanted)
    from fedjob_workloads._tables.reading.formats import read_grid  # noqa: PLC0415

    if not name:
        name = str(source) if isinstance(source, Path) else "the file"
    notes: list[str] = []
    with naming(name):
        return interpreted(name, read_grid(source, format, wanted, notes), format, wanted, notes)


def table_of(rows: Sequence[Mapping[str, object]], format: FileFormat, wanted: Wanted) -> Table:  # noqa: A002
    """Read objects with values by column name, which count as lines from 1; raise `DataError`."""
    from fedjob_workloads._tables.reading.objects import read_objects  # noqa: PLC0415

    with naming("inputs"):
        return interpreted("inputs", read_objects(rows, format), format, wanted, notes=[])


@contextmanager
def naming(source: str) -> Iterator[None]:
    """Put the name of a file before the message of a `DataError`."""
    try:
        yield
    except DataError as error:
        problem = str(error).removeprefix(f"{source}: ")
        raise DataError(f"{source}: {problem}") from None


def interpreted(source: str, grid: "Grid", settings: FileFormat, wanted: Wanted, notes: list[str]) -> Table:
    """Return the columns of some cells; raise `DataError` without the name of their source."""
    from fedjob_workloads._tables.reading import roles  # noqa: PLC0415
    from fedjob_workloads._tables.reading.codes import refuse_lookalikes  # noqa: PLC0415
    from fedjob_workloads._tables.reading.columns import Columns  # noqa: PLC0415
    from fedjob_workloads._tables.reading.identifying import refuse_identifying, with_names_as_identifiers  # noqa: PLC0415
    from fedjob_workloads._tables.reading.recoding import recoded  # noqa: PLC0415
    from fedjob_workloads._tables.reading.user_ids import user_keys  # noqa: PLC0415

    grid = recoded(grid, settings, wanted, notes)
    keys = grid.all_keys()
    needed_places = _places(grid, keys, wanted)
    places = {key: place for key, place in needed_places.items() if wanted.includes(key)}

    identifiers = roles.identifier_codes(grid, settings)
    grid, patients, likely_group = _with_patients(grid, identifiers, settings, wanted, notes)
    if settings.one_row_per_patient:
        identifiers = {}
        likely_group = None
    grid = with_names_as_identifiers(grid, places.values(), settings, wanted)
    grid = _as_offered(grid, places, settings, wanted)

    # A job must not make an identifier usable by declaring its kind.
    kinds = dict.fromkeys(wanted.numeric, Kind.NUMBER) | dict.fromkeys(wanted.categorical, Kind.CATEGORY)
    declared_places = (place for key, place in places.items() if key in kinds)
    refuse_identifying(grid, declared_places, settings, wanted, ("categorical", "numeric"))

    cells = Columns(grid, settings, notes, wanted.cell_remedy)
    typed_columns = cells.read_all({place: kinds.get(key) for key, place in places.items()})
    columns = dict(zip(places, typed_columns, strict=True))
    for key, place in places.items():
        if key in wanted.dates and columns[key].kind is Kind.DATE:
            columns[key] = replace(columns[key], days=cells.days(place))
        if wanted.refuses_lookalikes and columns[key].kind is Kind.CATEGORY:
            refuse_lookalikes(grid, place, columns[key])
    _note_value_labels(grid, places, columns, notes)

    split = None
    likely_split = None
    if wanted.split is not None:
        has_policy = wanted.released is not None
        place = roles.place_of(grid, wanted.split, "split", is_secret=has_policy)
        split = given_split(wanted.split, cells.texts(place), source, grid.line_of)
    elif (split_place := roles.likely_split(grid)) is not None:
        likely_split = keys[split_place]
    if wanted.group is not None:
        # The named column replaces the guessed identifiers, except one by which patients seem to repeat.
        place = keys.index(wanted.group)
        rivals = {other: codes for other, codes in identifiers.items() if keys[other] == likely_group}
        identifiers = {place: cells.groups(place), **rivals}
    are_keys_positions = grid.header is None and not settings.columns  # then they reveal no withheld name
    return Table(
        source=source,
        rows=grid.rows,
        columns=columns,
        keys=keys if are_keys_positions else tuple(filter(wanted.knows, keys)),
        has_header=grid.header is not None,
        notes=tuple(dict.fromkeys(notes))[:MAX_NOTES],
        line_of=grid.line_of,
        groups={key: cells.groups(place) for key, place in needed_places.items() if key in wanted.groups},
        identifiers={keys[place]: codes for place, codes in identifiers.items() if keys[place] != wanted.user},
        users=user_keys(grid, needed_places[wanted.user], settings) if wanted.user in needed_places else None,
        verbatim=cells.texts(needed_places[wanted.verbatim]) if wanted.verbatim in needed_places else None,
        patients=patients,
        split=split,
        likely_group=likely_group,
        split_column=likely_split,
    )


def _note_value_labels(
    grid: "Grid", places: Mapping[str, int], columns: Mapping[str, Column], notes: list[str]
) -> None:
    """Note the categories whose values are the labels of an SPSS, Stata or SAS file, and not its codes."""
    categories = (place for key, place in places.items() if columns[key].levels)
    if labelled := [grid.name(place)[:30] for place in categories if grid.facts_of(place).is_labelled]:
        notes.append(
            f"value labels are read as words, in the order of the alphabet: {shortened(labelled, 5)} "
            "(data.parameters.reference; for the codes, recode: {NAME: {codes: true}})"
        )


def _with_patients(
    grid: "Grid", identifiers: Mapping[int, Array], settings: FileFormat, wanted: Wanted, notes: list[str]
) -> tuple["Grid", Array | None, str | None]:
    """Find out which rows belong to one patient.

    Returns:
        The grid, in which a value counts once for each patient; a hash of each row's id, if ``group`` is set; and the
        key of a column by which patients seem to have several rows, unless ``group`` shows that already.
    """
    from fedjob_workloads._tables.reading import roles  # noqa: PLC0415

    has_policy = wanted.released is not None or wanted.offered is not None
    patients = None
    if wanted.group is not None:
        place = roles.place_of(grid, wanted.group, "group", is_secret=has_policy)
        if wanted.includes(wanted.group) and wanted.group in wanted.numeric | wanted.categorical:
            raise DataError("the column of data.parameters.group can be neither an input nor the outcome; use another")
        patients = roles.patient_keys(grid, place, settings, notes)
        grid = roles.by_patient(grid.changed(place, kind=Kind.IDENTIFIER), patients)
    likely = roles.likely_group(grid, identifiers, wanted.released or ())
    group_has_repeats = grid.patients is not None
    if group_has_repeats or likely is None or not roles.is_repeated(identifiers[likely]):
        return grid, patients, None
    if has_policy and roles.means_person(grid, likely):
        # Counted by row, names that repeat would pass for a category, whose values leave the site.
        grid = roles.by_patient(grid, roles.patient_keys(grid, likely, settings, notes=[]))
    return grid, patients, grid.key(likely)


def _as_offered(grid: "Grid", places: Mapping[str, int], settings: FileFormat, wanted: Wanted) -> "Grid":
    """Apply a policy's terms to the columns that are read; raise `RefusedError` if one contradicts them."""
    from fedjob_workloads._tables.reading.columns import Columns  # noqa: PLC0415
    from fedjob_workloads._tables.reading.offered import check_terms, with_terms  # noqa: PLC0415

    if (offered := wanted.offered) is None:
        return grid
    grid = with_terms(grid, {place: offered[key] for key, place in places.items()})
    cells = Columns(grid, settings, notes=[])
    for key, place in places.items():
        if offered[key].kind:
            # A released column is one that the policy lets jobs use, even if it looks like an identifier.
            is_released = wanted.released is None or key in wanted.released
            check_terms(cells, place, key, offered[key], grid.patients, is_released=is_released)
    return grid


def _places(grid: "Grid", keys: Sequence[str], wanted: Wanted) -> dict[str, int]:
    """Return the position of each column that is read or that groups the rows."""
    places: dict[str, int] = {}
    grouping = wanted.groups - wanted.ignored
    for place, key in enumerate(keys):
        if not wanted.includes(key) and key not in grouping:
            continue
        if key in places:
            raise DataError(
                f"the header{f' in line {grid.header}' if grid.header else ''} has the name {grid.name(place)!r} "
                f"twice, in columns {places[key] + 1} and {place + 1}; rename one, or list it in data.parameters.ignore"
            )
        places[key] = place
    check_limit(len(places), MAX_COLUMNS, "columns", "list some in data.parameters.ignore, or use the data set csv")
    return places
