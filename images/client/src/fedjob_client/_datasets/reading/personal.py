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

from fedjob_client._datasets.reading.kinds import _PERSON, _words
from fedjob_client._datasets.reading.table import Column
from fedjob_client._datasets.reading.terms import MAX_LISTED
from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.summary import Kind

MAX_CODES: Final = 12
"""Whole numbers with more values are measurements."""
_ID_DIGITS: Final = 6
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
"""Above a year of birth, and a weight at birth in grams."""
_SAMPLE_ROWS: Final = 300
_SAMPLE_RUN: Final = 10


def has_names(column: Column) -> bool:
    """Return whether a column's name says that it has the names of people."""
    return column.kind is Kind.CATEGORY and bool(_NAME.fullmatch(_words(column.name)))


def personal_content(column: Column) -> str | None:
    """Return what a column of numbers or categories seems to have, if its name or its values are personal."""
    words = _words(column.name)
    largest = np.fmax.reduce(column.values, initial=0)
    if has_names(column) or _has_other_names(column):
        return "names"
    if _mostly_match(column, _CONTACT_VALUE):
        return "postcodes or contact details"
    if _CONTACT.fullmatch(words) and largest > 1:  # not only whether a patient has one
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
        if are_dates.mean() >= 0.9:  # the others may be codes for a gap
            return True
    return False


def _has_dates(column: Column) -> bool:
    numbers = np.unique(column.values[column.values > 0][:_SAMPLE_ROWS])
    are_serial = _SHORT_DATED.fullmatch(_words(column.name)) and numbers.min() > _LARGEST_MEASURE
    return bool(are_serial) or are_compact_dates(numbers)


def _has_other_names(column: Column) -> bool:
    """Return whether a category seems to name people, such as the staff. Unlike `has_names`, this stops no job."""
    if column.kind is not Kind.CATEGORY:
        return False
    words = _words(column.name)
    if _STAFF.fullmatch(words) and _mostly_match(column, _STAFF_NAME):
        return True
    return bool(_OTHER_NAME.fullmatch(words)) or _mostly_match(column, _TITLED_NAME)


def _mostly_match(column: Column, pattern: re.Pattern[str]) -> bool:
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
    """Return the keys of the columns that give each of the known patients another long number."""
    count = len(np.unique(patients))
    numbers = {key: column.values for key, column in columns.items() if has_id_form(column)}
    constant = (key for key, values in numbers.items() if _follow(patients, values[:, None]).all())
    return {key for key in constant if len(np.unique(numbers[key])) == count}


def stand_ins(columns: Mapping[str, Column]) -> set[str]:
    """Return the keys of the columns whose values behave like patients with several rows, whatever their names.

    Each value of such a column always comes with the same values in two or more other columns, of which one has nearly
    as many values, as an age or a height does. A code and its label are only two columns, and so do not count.
    """
    codes = {key: np.unique(column.values, return_inverse=True)[1] for key, column in columns.items()}
    keys = [key for key in codes if codes[key].any()]
    if len(keys) < 3:
        return set()
    matrix = np.column_stack([codes[key] for key in keys])
    sizes = matrix.max(axis=0) + 1
    sample = matrix[_sample_rows(len(matrix))]
    suspects = set()
    for place, key in enumerate(keys):
        has_list = columns[key].kind is Kind.CATEGORY or sizes[place] <= MAX_CODES
        may_be_id = has_id_form(columns[key])
        if not (has_list or may_be_id) or not 3 <= sizes[place] <= len(matrix) / 3:
            continue
        followers = np.flatnonzero(_follow(sample[:, place], sample) & (sizes <= sizes[place]))
        followers = followers[followers != place]
        followers = followers[_follow(matrix[:, place], matrix[:, followers])]
        varied = followers[sizes[followers] > max(2, min(sizes[place] / 2, MAX_CODES))]
        has_twin = may_be_id and (sizes[followers] == sizes[place]).any()
        if has_twin or (len(followers) >= 2 and len(varied)):
            suspects |= {key, *(keys[follower] for follower in varied if sizes[follower] <= MAX_CODES)}
    return suspects


def _sample_rows(rows: int) -> Array:
    """Return runs of rows from all parts of a file. They rule out most pairs of columns."""
    starts = np.linspace(0, rows, _SAMPLE_ROWS // _SAMPLE_RUN, endpoint=False).astype(int)
    return np.unique(np.minimum(starts[:, None] + np.arange(_SAMPLE_RUN), rows - 1))


def _follow(leader: Array, others: Array) -> Array:
    """Return for each of some columns whether it is constant among the rows with the same value of the leader."""
    _, first_rows, groups = np.unique(leader, return_index=True, return_inverse=True)
    return np.asarray((others == others[first_rows[groups]]).all(axis=0))
