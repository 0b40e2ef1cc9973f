"""Name columns and their values for readers, in reports and in the output of `fedjob survey`.

Programs identify a column or a value by its key, which ignores case and spacing. A reader wants the spelling of the
files, which is in each site's summary of the column. A `BySite` holds these summaries by the name of the site.
A summary's ``levels`` are its values with their counts of rows. A column of numbers has them only for yes and no.
"""

from collections.abc import Sequence
from typing import Final

from fedjob_protocol._tables.summary import NO, YES, Kind, SurveyedSite
from fedjob_workloads._tables.survey.columns import BySite, by_column

_YES_AND_NO: Final = {NO: "0 (no)", YES: "1 (yes)"}
"""Both spellings are shown, since a summary does not say which of them a file had."""


def name_of(column: BySite) -> str:
    """Return a column's name as the first site spells it."""
    return next(iter(column.values())).name


def is_categorical(column: BySite) -> bool:
    """Return whether any site has read a column as categories."""
    return any(summary.kind is Kind.CATEGORY for summary in column.values())


def has_levels(column: BySite) -> bool:
    """Return whether a column is described by counts: it has categories, or only yes and no."""
    if is_categorical(column):
        return True
    has_yes_or_no = any(summary.levels for summary in column.values())
    has_other_numbers = any(summary.counted and not summary.levels for summary in column.values())
    return has_yes_or_no and not has_other_numbers


def spelling(column: BySite, key: str) -> str:
    """Return a value as the first site that has it spells it, but a code such as 1.0 without its decimals."""
    if key in _YES_AND_NO and not is_categorical(column):
        return _YES_AND_NO[key]
    for summary in column.values():
        for level in summary.levels:
            if level.key == key:
                has_zero_decimals = key.isdigit() and level.name.rstrip("0") in (f"{key}.", f"{key},")
                return key if has_zero_decimals else level.name
    return key


def column_titles(sites: Sequence[SurveyedSite]) -> dict[str, str]:
    """Return the label or unit of each column by its name, unless the files that have one disagree."""
    agreed = {}
    for column in by_column(sites).values():
        titles = {summary.title for summary in column.values() if summary.title}
        name = name_of(column)
        if len(titles) == 1 and (title := titles.pop()).lower() != name.lower():
            agreed[name] = title
    return agreed
