"""Find the columns that may identify patients, although the reader takes them for numbers or categories.

Some show it by their name or their values: names, postcodes, dates of birth (`personal_content`). Others only behave
like an id (`stand_ins`, `second_ids`). A site withholds such columns when it drafts its offer to a federation, and the
table reader keeps the clearest cases from jobs (`identifies_patients`). All functions are pure heuristics; the site's
policy can overrule them.
"""

import re
from collections.abc import Mapping
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.column_terms import MAX_LISTED
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.reading.kinds import _PERSON, _words
from fedjob_workloads._tables.reading.table import Column

MAX_CODES: Final = 12
"""The most distinct values with which a column of numbers counts as codes, and not as measurements."""
_ID_DIGITS: Final = 6
"""The fewest digits of a number that looks like an id."""
_NAME: Final = re.compile(rf"({_PERSON} ?)?((full|first|last|given|family|fore|sur|vor|nach) ?)?name|initials")
_CONTACT: Final = re.compile(
    r"(.* )?(zip|post(al)? ?(code|cd)|postal|plz|postleitzahl|add?resse?|addr|street|(tele)?phone|telefon|e ?mail)"
    r"( ?(code|cd|no|nr|num|line))?( ?[0-9])?"
)
_CONTACT_VALUE: Final = re.compile(r"[A-Z]{1,2}\d[A-Z\d]? \d[A-Z]{2}|[A-Z]\d[A-Z] \d[A-Z]\d|\S+@\S+\.\w+")
"""British and Canadian postcodes, and addresses for email."""
_OTHER_NAME: Final = re.compile(r"(.* )?((first|last|middle|maiden|given|sur) ?(name|nm)|[fl]name|name (first|last))")
_STAFF: Final = re.compile(
    r"(.* )?(attending|physician|doctor|surgeon|clinician|consultant|nurse|midwife|radiologist|\w*arzt)( name| nm| md)?"
    r"|(.* )?(provider|prov|gp) (name|nm)"
)
_STAFF_NAME: Final = re.compile(
    r"(?!(?i:.*\b(yes|no|none|never|other|unknown|(fe)?male|senior|junior|resident|fellow|trainee|registrar|consultant"
    r"|attending|specialist|nurse|\w+(ologist|ology|ician))\b))[^\W\d_a-z]\D{2,}"
)
"""A capitalised word that is neither an answer nor a profession."""
_TITLED_NAME: Final = re.compile(r"((Dr|Prof|Mrs?|Ms)[. ]|(DR|PROF)\.) ?[^\W\d]\D+|\D+, ?(MD|M\.D\.|RN)")
_SHORT_DATED: Final = re.compile(r"(.* )?(dt|dttm|datetime)")
_BIRTH: Final = re.compile(r"(.* )?(born|birth ?(day|date|dt)?|dob|geboren|geburtstag)")
_LARGEST_MEASURE: Final = 10_000
"""A larger number may be a date. Years of birth, and weights at birth in grams, are smaller."""
_SAMPLE_ROWS: Final = 300
_SAMPLE_RUN: Final = 10


def has_names(column: Column) -> bool:
    """Return whether a column's name says that it has the names of people."""
    return column.kind is Kind.CATEGORY and bool(_NAME.fullmatch(_words(column.name)))


def personal_content(column: Column) -> str | None:
    """Return a phrase such as "dates of birth" if a column's name or values seem personal; otherwise ``None``."""
    words = _words(column.name)  # "post code" for PostCode
    largest = np.fmax.reduce(column.values, initial=0)  # ignores NaN; a category's values count its levels from 0
    if has_names(column) or _has_other_names(column):
        return "names"
    if _mostly_match(column, _CONTACT_VALUE):
        return "postcodes or contact details"
    if _CONTACT.fullmatch(words) and largest > 1:  # 0 and 1 would only say whether a patient has a phone, say
        return "postcodes or contact details"
    if _BIRTH.fullmatch(words) and largest > _LARGEST_MEASURE:
        return "dates of birth"
    if column.kind is Kind.NUMBER and largest > _LARGEST_MEASURE and _has_dates(column):
        return "dates"
    return None


def are_compact_dates(numbers: Array) -> bool:
    """Return whether nearly all of some different numbers are dates such as 20240131, perhaps followed by a time."""
    for time_digits in (0, 4, 6):
        years, rest = np.divmod(numbers // 10**time_digits, 10_000)
        months, days = np.divmod(rest, 100)
        are_dates = np.isin(years, range(1900, 2100)) & np.isin(months, range(1, 13)) & np.isin(days, range(1, 32))
        if are_dates.mean() >= 0.9:  # the others may be codes for a missing value
            return True
    return False


def _has_dates(column: Column) -> bool:
    """Return whether a column of numbers has dates: days since an epoch, or digits such as 20240131."""
    positive = column.values[column.values > 0]
    numbers = np.unique(positive[:_SAMPLE_ROWS])
    is_named_as_date = _SHORT_DATED.fullmatch(_words(column.name))
    if is_named_as_date and numbers.min() > _LARGEST_MEASURE:
        return True
    return are_compact_dates(numbers)


def _has_other_names(column: Column) -> bool:
    """Return whether a category seems to name people, such as the staff. Unlike `has_names`, this stops no job."""
    if column.kind is not Kind.CATEGORY:
        return False
    words = _words(column.name)
    if _STAFF.fullmatch(words) and _mostly_match(column, _STAFF_NAME):
        return True
    return bool(_OTHER_NAME.fullmatch(words)) or _mostly_match(column, _TITLED_NAME)


def _mostly_match(column: Column, pattern: re.Pattern[str]) -> bool:
    """Return whether more than half of a category's distinct values match a pattern."""
    matches = sum(bool(pattern.fullmatch(text[:100])) for text in column.spellings)
    return 2 * matches > len(column.spellings)


def identifies_patients(column: Column, *, is_stand_in: bool) -> bool:
    """Return whether no value of a category may leave the site, given whether it is one of the `stand_ins`."""
    return has_names(column) or (is_stand_in and len(column.levels) > MAX_LISTED)


def has_id_form(column: Column) -> bool:
    """Return whether a column has long whole numbers of one length in every row."""
    if column.kind is not Kind.NUMBER or not (column.values % 1 == 0).all():
        return False
    digits = len(f"{column.values.min():.0f}")
    return digits >= _ID_DIGITS and digits == len(f"{column.values.max():.0f}")


def second_ids(columns: Mapping[str, Column], patients: Array) -> set[str]:
    """Return the keys of the columns with one long number for each patient. ``patients`` has each row's patient."""
    patient_count = len(np.unique(patients))
    long_numbers = {key: column.values for key, column in columns.items() if has_id_form(column)}
    fixed = (key for key, values in long_numbers.items() if _are_determined_by(patients, values[:, None]).all())
    return {key for key in fixed if len(np.unique(long_numbers[key])) == patient_count}


def stand_ins(columns: Mapping[str, Column]) -> set[str]:
    """Return the keys of the columns that stand in for the id of patients with several rows, whatever their names.

    Such a column *determines* others: rows that agree in it also agree in them. Here, ``ref`` determines age and sex::

        ref  age  sex  pulse
        A    61   f    70
        A    61   f    82
        B    47   m    70
        B    47   m    66

    It has to determine two or more columns, of which one has many values, as an age does. A code and its label are
    only two columns, and so do not count, unless the code is a long number.
    """
    codes = {key: np.unique(column.values, return_inverse=True)[1] for key, column in columns.items()}
    keys = [key for key in codes if codes[key].any()]  # without constant columns
    if len(keys) < 3:
        return set()
    matrix = np.column_stack([codes[key] for key in keys])  # (rows, columns); each column's values count from 0
    distinct_counts = matrix.max(axis=0) + 1
    sample = matrix[_sample_rows(len(matrix))]
    suspects = set()
    for place, key in enumerate(keys):
        distinct_count = distinct_counts[place]
        is_categorical = columns[key].kind is Kind.CATEGORY or distinct_count <= MAX_CODES
        looks_like_id = has_id_form(columns[key])
        if not (is_categorical or looks_like_id):
            continue
        has_repeated_values = 3 <= distinct_count <= len(matrix) / 3
        if not has_repeated_values:
            continue

        determined = _determined_columns(place, matrix, sample, distinct_counts)
        few_values = max(2, min(distinct_count / 2, MAX_CODES))
        varied = determined[distinct_counts[determined] > few_values]
        describes_people = len(determined) >= 2 and len(varied) > 0
        has_one_to_one_partner = (distinct_counts[determined] == distinct_count).any()
        if describes_people or (looks_like_id and has_one_to_one_partner):
            suspects.add(key)
            # Among few patients, even the age has few values. It would pass for codes, and its values be published.
            suspects.update(keys[other] for other in varied if distinct_counts[other] <= MAX_CODES)
    return suspects


def _determined_columns(place: int, matrix: Array, sample: Array, distinct_counts: Array) -> Array:
    """Return the positions of the other columns that one column determines. A sample of rows rules most out cheaply."""
    is_possible = distinct_counts <= distinct_counts[place]
    is_possible &= _are_determined_by(sample[:, place], sample)
    is_possible[place] = False
    candidates = np.flatnonzero(is_possible)
    is_confirmed = _are_determined_by(matrix[:, place], matrix[:, candidates])
    return np.asarray(candidates[is_confirmed])


def _sample_rows(rows: int) -> Array:
    """Return runs of consecutive rows from all parts of a file. A patient's rows are often neighbours."""
    run_count = _SAMPLE_ROWS // _SAMPLE_RUN
    starts = np.linspace(0, rows, run_count, endpoint=False).astype(int)
    runs = starts[:, None] + np.arange(_SAMPLE_RUN)
    return np.unique(np.minimum(runs, rows - 1))


def _are_determined_by(ids: Array, columns: Array) -> Array:
    """Return for each column of ``(rows, columns)`` whether it is constant among the rows with the same id."""
    _, first_row_of_id, id_of_row = np.unique(ids, return_index=True, return_inverse=True)
    first_values = columns[first_row_of_id[id_of_row]]
    return np.asarray((columns == first_values).all(axis=0))
