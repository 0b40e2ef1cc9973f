"""Guess whether a column has dates, identifiers or free text, which must not become inputs of a model.

The table reader asks for this kind unless the parameters declare one. Values alone do not tell, since in a small table
measurements differ in every row too. So the column's name counts as well, in English or German. ``different`` is the
number of distinct values, and ``filled`` that of the cells with a value.
"""

import re
from collections.abc import Sequence
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import patients_by_value, patients_of
from fedjob_protocol._tables.summary import Kind

# The patterns up to `_DATED` match a column's name, as `_words` writes it; the others match cells.
_THING: Final = (
    "(pat|patient|patienten|subj|subject|participant|person|case|fall|record|row|sample|study|serial|customer|client"
    "|user|account|member|employee|student|passenger|order|invoice|ticket|phone|lfd)"
)
_IDENTIFIER: Final = re.compile(
    rf"(.* )?(id|uuid|guid|mrn|ssn|identifier|pseudonym|{_THING} ?(id|no|nr|num|number|nummer|code|key))|id .*"
)
_MAYBE_IDENTIFIER: Final = re.compile(rf"{_THING}|no|nr|pid|idx|key|row ?names?|unnamed 0|(.* |sur)?name|e ?mail|")
_PERSON: Final = "(pat|pt|patient|patienten|u?subj|subject|participant|person|proband|individual|respondent)"
_NUMBERED: Final = " ?(id|identifier|no|nr|num|number|nummer|code|key)"
_PATIENT: Final = re.compile(rf"id|mrn|ssn|pseudonym|(.* )?({_PERSON}|record){_NUMBERED}|id {_PERSON}")
_MAYBE_PATIENT: Final = re.compile(rf"{_PERSON}|pid|chart|(seq|study|case|fall|chart|id){_NUMBERED}")
_PATIENT_INDEX: Final = re.compile(rf"{_PERSON} ?(index|idx|u?uid|guid|ref|hash)|(.* )?mrn({_NUMBERED})?")
"""Further names of the patient's column. They decide no kind, since an index may also be a score."""
_OCCASION: Final = re.compile(
    r"((first|last) )?(visit|admission|admitted|discharged?|enroll?(ed|ment)|randomi[sz](ed|ation)|start|end|entry|exit"
    r"|onset|diagnos(is|ed)|surgery|death|died|contact|seen|follow ?up|aufnahme|entlassung)( ?(\d+|on|at|dt|day))?"
)
_COUNTER: Final = re.compile(r"index|number|obs|seq|0")
_REMARKS: Final = re.compile(r"(.* )?(remarks?|comments?|notes?|free ?text|bemerkung(en)?|kommentar)|unnamed [1-9]\d*")
_DATED: Final = re.compile(r"(.* )?(date|\w*datum|dob|birthdate|timestamp)|date of .*")
_MONTH: Final = r"(jan|feb|m[aä]r|apr|ma[iy]|jun|jul|aug|sep|o[ck]t|nov|de[cz])[a-z]*\.?"
_TIME: Final = r"([01]?\d|2[0-4]):[0-5]\d(:\d\d([.,]\d+)?)? ?([ap]m)? ?(z|utc|[-+]\d\d:?(\d\d)?)?"
_DATE: Final = re.compile(
    rf"([a-z]+,? )?(\d{{4}}[-/.]\d\d?[-/.]\d\d?|\d\d?[-/.] ?\d\d?[-/.] ?(\d\d){{1,2}}|(19|20)\d\d[-/](0\d|1[0-2])"
    rf"|\d\d?/(19|20)\d\d|\d\d?[-./ ]*{_MONTH}[-/ ,]*\d{{2,4}}|{_MONTH}[- ](\d\d?[a-z]*,? )?\d{{2,4}})"
    rf"(,?[ t:]{_TIME})?|{_TIME}",
    re.IGNORECASE,
)


def _words(name: str) -> str:
    """Return ``patient id`` for ``PatientID`` or ``patient_id``."""
    return " ".join(re.findall(r"[^\W_]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name))).casefold()


def _fewest_patients(name: str) -> int | None:
    """Return how many distinct values make a column of this name the patient's id; ``None`` for other names."""
    words = _words(name)
    if _PATIENT.fullmatch(words):
        return 2
    if _MAYBE_PATIENT.fullmatch(words):
        return 10
    return None


def _is_patient_index(name: str) -> bool:
    return bool(_PATIENT_INDEX.fullmatch(_words(name)))


def kind_of_numbers(name: str, values: Array, *, is_first: bool, patients: Array | None = None) -> Kind:
    """Judge a column of numbers, of which some are not NaN.

    ``is_first`` is true for the file's first column. With ``patients``, a value counts once for each patient.
    """
    words = _words(name)
    has_id_name = _IDENTIFIER.fullmatch(words)
    if _DATED.fullmatch(words) and np.nanmin(values) > 10_000:  # 20240131, or days or seconds since an epoch
        return Kind.DATE
    if _OCCASION.fullmatch(words) and np.nanmin(values) > 30_000 and np.nanmax(values) < 55_000:  # days in Excel
        return Kind.DATE
    fewest_patients = _fewest_patients(name)
    name_suggests_id = has_id_name or _MAYBE_IDENTIFIER.fullmatch(words) or fewest_patients
    if name_suggests_id and _are_whole(values):
        is_filled = ~np.isnan(values)
        counts = patients_by_value(values[is_filled], patients_of(patients, is_filled))
        different = len(counts)
        filled = counts.sum()
        if different == filled:
            return Kind.IDENTIFIER
        if has_id_name and different > min(20, filled / 4):
            return Kind.IDENTIFIER
        if fewest_patients and different >= max(fewest_patients, 5):
            return Kind.IDENTIFIER
    is_named_counter = _COUNTER.fullmatch(words) and len(values) >= 10
    is_long_first_column = is_first and len(values) >= 200
    may_number_rows = is_named_counter or is_long_first_column
    if may_number_rows and (np.diff(values) == 1).all():
        return Kind.IDENTIFIER
    return Kind.NUMBER


def _are_whole(values: Array) -> bool:
    fractions = values[~np.isnan(values)] % 1
    return not fractions.any()


def kind_by_form(name: str, sample: Sequence[str], different: int, filled: int) -> Kind | None:
    """Judge a column with words by its name and a ``sample`` of its distinct texts; ``None`` if they leave it open."""
    words = _words(name)
    most_are_dates = 2 * sum(bool(_DATE.fullmatch(text)) for text in sample) > len(sample)
    if most_are_dates:
        return Kind.DATE
    most_have_letters = 2 * sum(any(map(str.isalpha, text)) for text in sample) > len(sample)
    if _REMARKS.fullmatch(words) and most_have_letters:
        return Kind.TEXT
    if _IDENTIFIER.fullmatch(words) and different > min(50, filled / 4):
        return Kind.IDENTIFIER
    return Kind.IDENTIFIER if _MAYBE_IDENTIFIER.fullmatch(words) and 2 * different > filled else None


def kind_by_variety(sample: Sequence[str], different: int, filled: int) -> Kind:
    """Judge a column of words by how rarely they repeat."""
    mean_words = sum(len(text.split()) for text in sample) / len(sample)
    most_categories = 5 if mean_words >= 5 else 50  # whole sentences are seldom categories
    is_varied = 2 * different > filled and different > most_categories
    is_nearly_unique = different > 0.9 * filled and different >= 10
    if is_varied or is_nearly_unique:
        return Kind.TEXT if mean_words >= 3 else Kind.IDENTIFIER
    return Kind.CATEGORY
