"""Adapt the tables of a report to a job on images or texts, whichever trainer it has.

The sites summarise such examples like a table whose only column is the class. So the report begins with the usual
tables, and this module renames and shortens them.
"""

from fedjob_operator._api.examples import spelt_classes
from fedjob_operator._report.document import Row, Variable
from fedjob_operator._report.job_results import JobResults


def example_tables(
    results: JobResults, rows: tuple[Row, ...], table1: tuple[Variable, ...]
) -> tuple[tuple[Row, ...], tuple[Variable, ...]]:
    """Return the two tables of a report as they apply to images or texts.

    Args:
        results: The job.
        rows: The numbers of examples that were used, held out and left out, in this order.
        table1: The description of each column, with the outcome last. Only that is kept, if it has classes.
    """
    if not rows:
        return (), ()
    training, held_out, left_out, *_ = rows
    counts = [_renamed(training, "Used for training"), held_out]
    if any(site.summary.without_label for site in results.survey.sites):
        counts.append(_renamed(left_out, "Left out: no class"))
    if not results.classes:
        return tuple(counts), ()
    names = spelt_classes(results.job, results.survey.sites)
    outcome = table1[-1]
    levels = tuple(_renamed(row, names.get(row.name, row.name)) for row in outcome.levels)
    classes = outcome.model_copy(update={"name": "Class", "levels": levels})
    return tuple(counts), (classes,)


def _renamed(row: Row, name: str) -> Row:
    return row.model_copy(update={"name": name})
