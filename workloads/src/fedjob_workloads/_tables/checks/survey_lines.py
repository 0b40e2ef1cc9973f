"""Show a site's owner the summary of their table or examples, for ``fedjob-client check``.

These functions describe the very message that the survey would send, so the owner sees the real values that would leave
the site.
"""

import math
from collections.abc import Iterator
from typing import Final

from fedjob_protocol._numerics.sums import centred
from fedjob_protocol._tables.summary import UNUSABLE, ColumnSummary, Leak, Outcome, Sign, SiteSummary

_FLAGS: Final = {
    Sign.MISSING_CODE: "that a number such as 999 seems to stand for a missing value (list it in recode)",
    Sign.PER_UNIT: "that its few whole numbers get one slope",
    Sign.EMPTY_EVENT: "that it is empty in many rows that have a time",
    Sign.TIME: "that it is the time of follow-up",
    Sign.UNUSED: "that it is empty and left out",
    Sign.VALID_LEVELS: "that its values are listed as valid",
    Sign.CHECKED: "that it is declared as right",
}


def summary_lines(summary: SiteSummary) -> Iterator[str]:
    """Yield indented lines for a whole summary: the numbers of rows, and then the columns."""
    has_images_or_texts = bool(summary.design.data_set)
    if has_images_or_texts:
        unusable = f"{summary.unreadable or 0} that cannot be used"
    else:
        unusable = f"{summary.incomplete} dropped for missing values"
    left_out = f"{summary.without_label} without a label, {unusable}"
    yield f"  rows: {summary.rows} to train on, {summary.held_out} held out, {left_out}"
    yield from column_lines(summary)


def column_lines(summary: SiteSummary) -> Iterator[str]:
    """Yield indented lines for the label, the columns, the patients and the warnings of a summary."""
    design = summary.design
    if design.outcome is not Outcome.NONE:
        yield f"  {summary.label.name} (label): {_column(summary.label, summary)}"
        if design.positive is not None:
            yield f"  {summary.label.name} (as yes or no): {_column(summary.outcome, summary)}"
    if summary.label_guess:
        guess = "classes" if design.outcome is Outcome.CLASSES else "numbers"
        yield f"  that its labels seem to be {guess}"
    for column in filter(None, (summary.time, *summary.columns)):
        yield f"  {column.name}: {_column(column, summary)}"
    yield from _patient_lines(summary)
    yield from (f"  note: {note}" for note in summary.notes)
    yield from (f"  warning: {line}" for line in summary.warnings or ())


def _patient_lines(summary: SiteSummary) -> Iterator[str]:
    for key in summary.repeated or ():
        yield f"  {key}: that patients have several rows"
    if summary.patient_rows is None:
        return
    if summary.patient_rows == 0:
        yield "  that each patient has one row"
    else:
        yield "  that patients have several rows; every limit counts patients"
    if summary.patient_rows > 1:
        yield f"  that some small group has up to {summary.patient_rows} rows for each patient"


def _column(column: ColumnSummary, summary: SiteSummary) -> str:
    kind = column.kind.lower()
    if column.kind in UNUSABLE:
        return f"only its name and kind ({kind})"
    facts = [f"{level.name!r} in {level.rows} rows" for level in column.levels]
    if column.counted:
        mean, squares = centred(column.counted, column.total, column.squares)
        deviation = math.sqrt(squares / max(column.counted - 1, 1))
        facts.append(f"mean {mean:.4g} and standard deviation {deviation:.4g} of {column.counted} numbers")
        if column.hides_values:
            facts.append("which count rare values as the usual one")
    if column.has_rare or column.hides_values:
        facts.append(f"that some values are withheld (fewer than {summary.min_cell} rows)")
    if column.leak in (Leak.REPEATS, Leak.SEPARATES):
        facts.append("that it gives the label away")
    if column.title:
        facts.append(f"the title {column.title!r}")
    if column.coding and not column.levels:
        first, last = column.coding
        facts.append(f"that its codes run from {first} to {last}")
    facts += [_FLAGS[Sign(sign)] for sign in column.signs or ()]
    if column.missing and summary.design.has_several_samples:  # the summary has one count for both causes
        facts.append(f"{column.missing} rows not summarised (left out by its models, or empty)")
    else:
        facts.append(f"{column.missing} missing")
    return f"{', '.join(facts)} ({kind})"
