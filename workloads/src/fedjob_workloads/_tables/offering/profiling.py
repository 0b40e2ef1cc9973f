"""The child process that reads a site's files for its agent: queries on standard input, profiles on standard output.

A profile serves the draft of a policy and its warnings. The main task is to notice columns that identify patients, and
to count values by patients instead of rows. A *declared* column is one that the policy names as ordinary.

A column's *terms* are the kind, unit and categories that the policy states. ``group`` is the column of the patient's
id, and a *stand-in* is a column that behaves like one.
"""

import re
import sys
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

import numpy as np

from fedjob_client._datasets.downloads import local_copy, local_table
from fedjob_client._datasets.npz import read_array
from fedjob_client._policy.examples import class_names
from fedjob_client._policy.offers import CSV, EXAMPLES
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ClientError, DataError
from fedjob_protocol._numerics.patients import (
    has_repeats,
    patient_total,
    patients_by_code,
    patients_of,
)
from fedjob_protocol._tables.column_terms import MAX_LISTED, ColumnTerms
from fedjob_protocol._tables.keys import folded, key_among, name_key, value_key
from fedjob_protocol._tables.summary import IMAGES, MAX_COLUMNS, NO, UNUSABLE, YES, Kind
from fedjob_protocol.config import DataConfig
from fedjob_protocol.wire import integral
from fedjob_workloads._tables.data_set import TableParameters
from fedjob_workloads._tables.media.picture_folders import list_folder
from fedjob_workloads._tables.offering.profiles import (
    NPZ,
    PROFILES,
    QUERIES,
    ColumnProfile,
    FileProfile,
    FileQuery,
)
from fedjob_workloads._tables.reading import roles
from fedjob_workloads._tables.reading.columns import Columns
from fedjob_workloads._tables.reading.formats import read_grid
from fedjob_workloads._tables.reading.grid import Grid, distinct
from fedjob_workloads._tables.reading.header import SAMPLE_ROWS
from fedjob_workloads._tables.reading.limits import check_limit
from fedjob_workloads._tables.reading.margins import _UNIT
from fedjob_workloads._tables.reading.offered import as_stated, contradiction, value_counts, with_terms
from fedjob_workloads._tables.reading.options import FileFormat, Wanted, format_among
from fedjob_workloads._tables.reading.personal import (
    MAX_CODES,
    has_id_form,
    identifies_patients,
    personal_content,
    second_ids,
    stand_ins,
)
from fedjob_workloads._tables.reading.reader import naming
from fedjob_workloads._tables.reading.recoding import recoded
from fedjob_workloads._tables.reading.singling_out import singles_out
from fedjob_workloads._tables.reading.split_column import given_split
from fedjob_workloads._tables.reading.table import Column, gaps
from fedjob_workloads._tables.site.example_table import ExampleTable
from fedjob_workloads._tables.site.missing_codes import missing_codes
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.survey.rules import ENOUGH_ROWS

_ANSWERS: Final = {NO: "no", YES: "yes"}


def profiles_json(queries: bytes) -> bytes:
    """Return the profiles for some queries, both as JSON."""
    return PROFILES.dump_json({name: _file(query) for name, query in QUERIES.validate_json(queries).items()})


def _file(query: FileQuery) -> FileProfile:
    if query.format == CSV:
        return _csv(query)
    try:
        path = Path(local_table(query.path, query.sql))
        if query.format == NPZ:
            return FileProfile(rows=read_array(path, "y_train").size)
        if query.format in EXAMPLES:
            return _examples(path, query)
        with naming(query.path):
            return _table(path, query)
    except ClientError as error:
        return FileProfile(problem=str(error))


def _csv(query: FileQuery) -> FileProfile:
    """Look only for repeated patients. The site's own trainer may read a file that this reader cannot."""
    parameters = query.parameters
    form = format_among(parameters)
    wanted = Wanted(only=frozenset(), allows_short_rows=True).with_roles(parameters.get("group"))
    named_columns = [parameters.get("label"), *(parameters.get("features") or ())]
    declared = {name_key(name) for name in named_columns if name is not None}
    try:
        grid = read_grid(Path(local_copy(query.path)), form, wanted, notes=[])
        grid, likely = _with_patients(grid, form, wanted, declared, categories=(), notes=[])
    except ClientError:
        return FileProfile()
    if grid.patients is None:  # no patient has several rows
        return FileProfile()
    likely_group = None if likely is None else grid.name(likely)
    return FileProfile(patients=patient_total(grid.rows, grid.patients), likely_group=likely_group)


def _examples(path: Path, query: FileQuery) -> FileProfile:
    has_patients = not query.parameters.keys().isdisjoint({"groupPattern", "group_pattern"})
    is_folder = query.format == IMAGES and path.is_dir() and "file" not in query.parameters
    if query.only_counts and is_folder and not has_patients:
        listing = list_folder(path, only_held_out=False, classes=frozenset())  # decodes no image
        return FileProfile(rows=len(listing.files))
    # Without the policy's classes, so that those which it lacks are counted too.
    parameters = {key: value for key, value in query.parameters.items() if key != "classes"}
    site = ExampleTable(DataConfig(name=query.format, path=query.path, parameters=parameters))
    unusable = [f"{site.unreadable} examples cannot be used, and are left out"] if site.unreadable else []
    table = site.train.table
    patients = site.train.groups if site.train.listing.has_patients else None
    likely_group = next((key for key, codes in table.identifiers.items() if roles.is_repeated(codes)), None)
    if likely_group is not None:
        patients = table.identifiers[likely_group].astype(np.uint64)
    return FileProfile(
        rows=table.rows,
        notes=(*table.notes, *table.warnings, *unusable),
        label=None if site.train.listing.label is None else _classes(site, patients, query),
        patients=patient_total(table.rows, patients) if has_repeats(patients) else None,
        likely_group=likely_group,
        likely_split=table.split_column,
    )


def _classes(site: ExampleTable, patients: Array | None, query: FileQuery) -> ColumnProfile:
    """Describe the label of images or texts, given the patient of each example in the first file or folder."""

    def counted(rows: Rows, numbers: Array, owners: Array | None) -> Counter[str]:
        """Count each class in the rows with these numbers: its patients, or without ``owners`` its examples."""
        sizes = patients_by_code(rows.label.values[numbers], patients_of(owners, numbers))
        pairs = zip(rows.label.levels, sizes.tolist(), strict=False)
        return Counter({level: size for level, size in pairs if size > 0})

    train = site.train
    test = site.test
    trained = counted(train, train.numbers, patients)
    examples = counted(train, train.numbers, owners=None) + counted(test, test.numbers, owners=None)
    are_from_one_file = test.listing is train.listing
    if patients is None:
        counts = examples
    elif are_from_one_file:
        counts = counted(train, np.union1d(train.numbers, test.numbers), patients)
    else:
        counts = trained
    listed = class_names(query.parameters.get("classes")) or ()
    return ColumnProfile(
        name=train.label.name,
        common=tuple(_spelt(train.label, key) for key in train.label.levels if counts[key] >= query.min_cell),
        has_rare=any(counts[key] < query.min_cell for key in examples),
        has_small_group=any(trained[key] < query.min_cell for key in examples),
        caution=f"has more than {MAX_LISTED} classes" if len(examples) > MAX_LISTED else None,
        personal_values=_personal_values(listed, examples, counts, query.min_cell),
    )


def _personal_values(
    listed: Iterable[str], rows: Mapping[str, int], patients: Mapping[str, int], min_cell: int
) -> tuple[str, ...]:
    """Return the listed values that are common only because their patients have several rows."""
    keys = {name: key_among(value_key(name), rows) for name in listed}
    return tuple(name for name, key in keys.items() if patients.get(key, 0) < min_cell <= rows.get(key, 0))


def _table(path: Path, query: FileQuery) -> FileProfile:
    """Read a table as a job would, find its patients and its split, and profile each column."""
    settings = TableParameters.model_validate(query.parameters)
    notes: list[str] = []
    outcome = (name_key(name) for name in (settings.label, settings.time, settings.event) if name is not None)
    declared = {*query.listed, *outcome}
    terms = {key: ColumnTerms(kind=kind) for key, kind in query.listed.items()} | query.offered

    # The policy's names help to find the header; a number is a column's position.
    expected = frozenset(key for key in (*query.offered, *declared) if not key.isdecimal())
    wanted = Wanted(expected=expected, only=frozenset()).with_roles(settings.group, settings.split)
    raw = read_grid(path, settings, wanted, notes)
    wanted = _for_recoding(wanted, query, settings, terms)
    if not query.offered and not query.only_counts:
        remedy = "list some in data.parameters.offer, or set data.parameters.name to csv"
        check_limit(len(raw.columns) - len(wanted.ignored), MAX_COLUMNS, "columns", remedy)
    grid = recoded(raw, settings, wanted, notes=[])
    categories = {key for key, stated in terms.items() if stated.kind is Kind.CATEGORY}
    grid, likely_group = _with_patients(grid, settings, wanted, declared, categories=categories, notes=notes)
    keys = grid.all_keys()
    identifiers = {key for key, stated in terms.items() if stated.kind is Kind.IDENTIFIER}
    grid = with_terms(grid, {place: terms[key] for place, key in enumerate(keys) if key in identifiers})

    # As in a job, a mere guess at the patient changes no column's kind.
    is_mere_guess = likely_group is not None and not roles.means_person(grid, likely_group)
    without_guess = replace(grid, patients=None) if is_mere_guess else grid
    cells = Columns(without_guess, settings, notes)
    split = _split_place(grid, cells, wanted.split, query.path)
    columns, usable = _columns(grid, cells, terms, declared, query.min_cell)

    # Look for further columns that identify patients.
    known_patients = without_guess.patients
    suspects = stand_ins(usable) if known_patients is None else second_ids(usable, known_patients)
    id_codes = roles.identifier_codes(grid, settings)
    id_keys = {keys[place] for place, codes in id_codes.items() if codes.max() >= MAX_LISTED}  # codes count from 0
    for key in usable.keys() - declared:
        column = _with_caution(columns[key], usable[key], is_stand_in=key in suspects, is_id=key in id_keys)
        stated_categories = terms.get(key, ColumnTerms()).categories or ()
        has_many_values = max(len(usable[key].levels), len(stated_categories)) > MAX_LISTED
        columns[key] = column.model_copy(update={"has_unchecked_list": wanted.group is None and has_many_values})

    patients = grid.patients
    numeric_ids = [key for key, column in columns.items() if column.is_numeric_id]
    if patients is None and numeric_ids and not settings.one_row_per_patient:
        likely_group = keys.index(numeric_ids[0])
        patients = roles.patient_keys(grid, likely_group, settings, notes=[])

    likely_split = None
    if split is not None and keys[split] not in declared:
        columns[keys[split]] = columns[keys[split]].model_copy(update={"caution": "marks training and test rows"})
        if wanted.split is None:
            likely_split = grid.name(split)
    is_header_guessed = bool(raw.header) and settings.header is None
    return FileProfile(
        rows=grid.rows,
        columns=columns,
        patients=None if patients is None else patient_total(grid.rows, patients),
        likely_group=None if likely_group is None else grid.name(likely_group),
        likely_split=likely_split,
        split_parts_patients=split is not None and roles.parts_patients(cells.texts(split), patients),
        has_header=grid.header is not None,
        begins_with_row=grid.header is None and grid.line_of(0) == 1,
        has_doubtful_header=is_header_guessed and _has_row_as_names(raw),
        notes=tuple(dict.fromkeys(notes)),
    )


def _for_recoding(
    wanted: Wanted, query: FileQuery, settings: TableParameters, terms: Mapping[str, ColumnTerms]
) -> Wanted:
    """Tell the reader which columns the policy's recoding has to cover, and which of them hold numbers."""
    only = None
    if query.only_counts:  # the catalogue needs only the columns whose values it lists
        only = frozenset(key for key, stated in query.offered.items() if stated.categories)
    return replace(
        wanted,
        ignored=frozenset(map(name_key, settings.ignore)),
        numeric=frozenset(key for key, stated in terms.items() if stated.kind is Kind.NUMBER),
        only=only,
        allows_idle_rules=query.only_counts,
    )


def _with_patients(
    grid: Grid,
    settings: FileFormat,
    wanted: Wanted,
    declared: Collection[str],
    *,
    categories: Collection[str],
    notes: list[str],
) -> tuple[Grid, int | None]:
    """Return the grid with the policy's patients, or else the likely ones, and the position of a guessed column."""
    if wanted.group is not None:
        place = roles.place_of(grid, wanted.group, "group")
        patients = roles.patient_keys(grid, place, settings, notes)
        grid = roles.by_patient(grid.changed(place, kind=Kind.IDENTIFIER), patients)
    likely = roles.suspected_group(grid, settings, declared, categories, has_group=wanted.group is not None)
    if likely is None:
        return grid, None
    patients = roles.patient_keys(grid, likely, settings, notes=[])
    if roles.means_person(grid, likely):
        grid = grid.changed(likely, kind=Kind.IDENTIFIER)
    return roles.by_patient(grid, patients), likely


def _split_place(grid: Grid, cells: Columns, key: str | None, source: str) -> int | None:
    """Return the position of the policy's ``split``, or else of a likely one; raise `DataError` for a wrong cell."""
    if key is None:
        return roles.likely_split(grid)
    place = roles.place_of(grid, key, "split")
    given_split(key, cells.texts(place), source, grid.line_of)
    return place


def _has_row_as_names(grid: Grid) -> bool:
    """Return whether a third of the names have the form of cells below them, and so may be a patient's row.

    The reader takes a first row for the header if it has even one word above a column of numbers.
    """
    alike = []
    for place, cells in enumerate(grid.columns):
        name = _pattern(grid.name(place))
        values, _ = distinct(cells[:SAMPLE_ROWS])
        if name in map(_pattern, values.to_pylist()):
            alike.append(name)
    if 3 * len(alike) < len(grid.columns):
        return False
    # A single match counts only if it has a number, since a column "smoker" may have the value "smoker".
    return len(alike) > 1 or "0" in alike[0]


def _pattern(text: str) -> str:
    """Replace each number in a text by 0, so that ``K-17`` and ``K-204`` are equal."""
    return re.sub(r"\d+([.,]\d+)?", "0", folded(text))


def _columns(
    grid: Grid, cells: Columns, terms: Mapping[str, ColumnTerms], declared: Collection[str], min_cell: int
) -> tuple[dict[str, ColumnProfile], dict[str, Column]]:
    """Return the profile of each column, and the cells of those with numbers or categories."""
    keys = grid.all_keys()
    counts = Counter(keys)
    profiles = {}
    usable = {}
    for place, key in enumerate(keys):
        if counts[key] > 1:
            profiles[key] = ColumnProfile(name=grid.name(place), problem="two columns have this name")
            continue
        try:
            column = as_stated(cells, place, terms.get(key, ColumnTerms()), is_released=key in declared)
        except DataError as error:
            profiles[key] = ColumnProfile(name=grid.name(place), problem=str(error))
            continue
        is_in_policy = key in terms or key in declared
        if not is_in_policy and cells.patients(place) is not None:  # an id that repeats would pass for a category
            column = replace(column, kind=Kind.IDENTIFIER)
        is_text_of_digits = grid.facts_of(place).is_declared_text and column.kind is Kind.NUMBER
        if not is_in_policy and is_text_of_digits and 2 < len(np.unique(column.values[~gaps(column)])) <= MAX_LISTED:
            column = cells.read(place, Kind.CATEGORY)  # a database's few texts are codes, and get no slope
        profiles[key] = _column(grid, place, column, terms.get(key), min_cell)
        if column.kind in (Kind.NUMBER, Kind.CATEGORY):
            usable[key] = column
    return profiles, usable


def _with_caution(profile: ColumnProfile, column: Column, *, is_stand_in: bool, is_id: bool) -> ColumnProfile:
    """Add the reason not to offer a column, or not to list its values, if there is one."""
    has_many_values = len(column.levels) > MAX_LISTED
    caution = None
    content = personal_content(column)
    if is_id and content is None:
        content = "the ids of patients"
    if content:
        caution = f"seems to have {content}"
    elif is_stand_in and has_id_form(column):
        return profile.model_copy(update={"caution": "seems to have the ids of patients", "is_numeric_id": True})
    elif is_stand_in and column.kind is Kind.NUMBER:
        return profile.model_copy(update={"common": ()})  # it is offered, but its values are not listed
    elif is_stand_in:
        caution = "may stand for patients, since each of its values comes with the same values in other columns"
    elif has_many_values:
        caution = f"has more than {MAX_LISTED} values, which may identify patients"
    return profile.model_copy(
        update={
            "caution": caution,
            "personal_content": content,
            "identifies": identifies_patients(column, is_stand_in=is_stand_in),
        }
    )


def _column(grid: Grid, place: int, column: Column, terms: ColumnTerms | None, min_cell: int) -> ColumnProfile:
    """Profile one column, given what the policy states about it."""
    problem = contradiction(column, terms, grid.patients) if terms else None
    profile = ColumnProfile(
        name=column.name,
        kind=column.kind,
        problem=problem,
        identifies=column.kind in UNUSABLE,
        former_name=grid.facts_of(place).former_name,
    )
    if column.kind not in (Kind.NUMBER, Kind.CATEGORY):
        return profile
    is_filled = ~gaps(column)
    values = column.values[is_filled]
    is_number = column.kind is Kind.NUMBER
    has_levels = not is_number or _are_codes(values)
    listed = terms.categories if terms and terms.categories else ()
    counts = value_counts(column, grid.patients) if has_levels or listed else {}
    patients = patients_of(grid.patients, is_filled)
    rare_keys = {key for key, count in counts.items() if count < min_cell}
    row_counts = value_counts(column, patients=None) if listed else {}
    figures = {
        "unit": _unit(grid, place, column) if is_number else None,
        "common": tuple(_spelt(column, key) for key, count in counts.items() if count >= min_cell),
        "has_rare": bool(rare_keys),
        "rarely_used": tuple(name for name in listed if key_among(value_key(name), counts) in rare_keys),
        "has_small_group": patient_total(len(values), patients) < min_cell or singles_out(values, min_cell, patients),
        "personal_values": _personal_values(listed, row_counts, counts, min_cell),
        "likely_missing_codes": _likely_missing_codes(values) if is_number and not column.is_worded else (),
    }
    return profile.model_copy(update=figures)


def _are_codes(values: Array) -> bool:
    are_whole = not (values % 1).any()
    return are_whole and len(np.unique(values)) <= MAX_CODES


def _spelt(column: Column, key: str) -> int | str:
    """Return a value as a policy should list it, so that reading the policy gives the same key again."""
    if column.kind is Kind.NUMBER and column.is_worded:  # the file has yes and no for 1 and 0
        return _ANSWERS[key]
    word = column.spellings[column.levels.index(key)] if column.levels else key
    if value_key(word) != key:  # a y means yes only beside an n, which may be too rare to be named
        return _ANSWERS.get(key, key) if word.isalpha() else key
    is_plain_integer = word == key and re.fullmatch("-?[0-9]{1,15}", key)
    return int(key) if is_plain_integer else word


def _unit(grid: Grid, place: int, column: Column) -> str | None:
    """Find a column's unit below its name, or as in ``weight (kg)``. A converted column has none."""
    rule = grid.facts_of(place).rule
    if rule.factor != 1 or rule.shift:
        return None
    if grid.header and column.title:  # from the row below the names
        return column.title
    in_final_brackets = r"[(\[]([^()\[\]]+)[)\]]$"
    candidates: list[str] = [*re.findall(in_final_brackets, column.title), *re.findall(in_final_brackets, column.name)]
    if name_key(column.title) != column.key:
        candidates.append(column.title)
    return next((text.strip().removeprefix("in ") for text in candidates if _UNIT.fullmatch(folded(text))), None)


def _likely_missing_codes(values: Array) -> tuple[object, ...]:
    """Return codes such as 999; and 0, if it is the only number or far below the measurements."""
    codes = missing_codes(values)
    others = values[~np.isin(values, [0, *codes])]
    # Zero is far below if the smallest measurement is more than a standard deviation above it.
    is_zero_far_below = len(np.unique(others)) > MAX_CODES and others.min() > others.std()
    is_zero_alone = not len(others) and len(values) >= ENOUGH_ROWS
    is_zero_a_code = (values == 0).any() and (is_zero_far_below or is_zero_alone)
    return tuple(map(integral, [0, *codes] if is_zero_a_code else codes))


if __name__ == "__main__":
    sys.stdout.buffer.write(profiles_json(sys.stdin.buffer.read()))
