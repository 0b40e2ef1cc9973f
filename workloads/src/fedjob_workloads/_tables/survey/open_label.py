"""Decide whether a label has classes or values, for a model that takes both and a job that does not say.

*Values* are numbers to predict, as in a regression. Each site applies the rule to its own labels. The survey applies it
to the labels of all sites. More labels can only turn classes into values, so the result does not depend on how the rows
are spread.

A summary's ``label_guess`` says who has decided, ``Site`` or ``Survey``. It is ``None`` if the job or the model has.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import in_order, is_number
from fedjob_protocol._tables.summary import Outcome, SurveyedSite
from fedjob_workloads._tables.survey.columns import level_rows

MAX_CODES: Final = 10
"""The most whole numbers that are taken for classes."""
FEW_ROWS: Final = 10
AS_VALUES: Final = "list the label in data.parameters.numeric"
AS_CLASSES: Final = "list the label in data.parameters.categorical"
UNSTATED: Final = f"list its classes in data.parameters.classes, or to predict a number, {AS_VALUES}"


def are_classes(numbers: Collection[float]) -> bool:
    """Return whether the different numbers of a label are taken for classes."""
    if len(numbers) <= 2:
        return True
    return len(numbers) <= MAX_CODES and all(number % 1 == 0 for number in numbers)


def needs_values(sites: Sequence[SurveyedSite]) -> bool:
    """Return whether the survey has to tell sites that their few labels are values too."""
    summaries = [site.summary for site in sites]
    if any(summary.label_guess == "Survey" for summary in summaries):
        return True  # the survey keeps its earlier decision
    if not all(summary.label_guess for summary in summaries):
        return False
    taken_as_classes = [summary.label for summary in summaries if summary.design.outcome is Outcome.CLASSES]
    reported = level_rows(taken_as_classes)
    if not taken_as_classes or not all(map(is_number, reported)):
        return False
    some_site_has_values = len(taken_as_classes) < len(summaries)
    return some_site_has_values or not are_classes([float(key) for key in reported])


def warnings(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    """Yield a warning about more than two classes, which could be scores or counts, or include a misspelt one."""
    first = sites[0].summary
    rows = level_rows(site.summary.label for site in sites)
    reported = in_order(rows)
    if not first.label_guess or first.design.outcome is not Outcome.CLASSES or len(reported) <= 2:
        return
    if all(map(is_number, reported)):
        problem = f"the label {first.label.name!r} has only the whole numbers {shortened(reported, MAX_CODES)}"
        yield f"{problem}, so they count as classes; for a score or a count, {AS_VALUES}; otherwise, {AS_CLASSES}"
    elif min(rows.values()) < FEW_ROWS:
        problem = (
            f"the label {first.label.name!r} has {len(reported)} classes, of which one has fewer than {FEW_ROWS} rows"
        )
        yield f"{problem}; if it is misspelt, correct it; otherwise list the classes in data.parameters.classes"


def notes(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    """Yield a note if numbers are taken for values, which could be the codes of many classes."""
    first = sites[0].summary
    if first.label_guess and first.design.outcome is Outcome.VALUES:
        problem = f"the label {first.label.name!r} has fractions or more than {MAX_CODES} numbers"
        yield f"{problem}, so the model predicts a number; if they are codes of classes, {AS_CLASSES}"
