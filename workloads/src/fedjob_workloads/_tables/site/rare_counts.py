"""Add the counts of rare values to a summary, so that the totals of a report are true.

A summary omits each value that only a few patients have. If 3 smokers at one site and 40 at another were reported as
40, the total would be wrong. So a client that the job's owner has started, and whose file the owner has anyway, also
sends such counts. A client that a site runs under its own policy never does.

The survey's `Question` lists the columns that the model leaves out, and as ``known`` the values that some site has
named already.
"""

from typing import Final

import numpy as np

from fedjob_protocol._tables.summary import NO, YES, ColumnSummary, Question, SiteSummary
from fedjob_workloads._tables.reading.table import Column, gaps
from fedjob_workloads._tables.site.site_table import SiteTable

MAX_PARTS: Final = 100
"""The most clients of one file that send rare counts. In smaller parts most values are rare, which is too many."""


def with_rare_counts(summary: SiteSummary, site: SiteTable, question: Question) -> SiteSummary:
    """Add the counts that the rule on small cells has left out. A value that is rare at every site stays unnamed."""
    if site.config.partition is not None and site.config.partition.count > MAX_PARTS:
        return summary
    train, _ = site.used(site.usable_keys(question.left_out))

    def completed(summarised: ColumnSummary, column: Column) -> ColumnSummary:
        if not summarised.has_rare:
            return summarised
        nameable = {NO, YES, *question.known.get(summarised.key, ())}
        omitted = nameable - {level.key for level in summarised.levels}
        filled = train.where(~gaps(column))
        counts = np.bincount(column.values[filled.numbers].astype(int)).tolist()
        levels = column.levels or (NO, YES)  # a column of numbers has rare levels only if all are 0 or 1
        rare_rows = {key: rows for key, rows in zip(levels, counts, strict=False) if rows and key in omitted}
        return summarised.model_copy(update={"rare_rows": rare_rows})

    outcome = completed(summary.outcome, train.outcome)
    columns = tuple(map(completed, summary.columns, site.features))
    return summary.model_copy(update={"outcome": outcome, "columns": columns})
