"""Complete the summary of a client whose file the job's owner has, so that the totals of a report are true."""

from typing import Final

import numpy as np

from fedjob_client._datasets.reading.table import Column
from fedjob_client._tables.cells import gaps
from fedjob_client._tables.site_table import SiteTable
from fedjob_client._tables.statistics import usable
from fedjob_protocol._tables.summary import NO, YES, ColumnSummary, Question, SiteSummary

MAX_PARTS: Final = 100
"""Most values are rare in smaller parts of a file, and their counts could exceed the size of a survey."""


def with_rare_counts(summary: SiteSummary, site: SiteTable, question: Question) -> SiteSummary:
    """Add the counts that the rule on small cells has left out. A value that is rare at every site stays unnamed."""
    if site.config.partition is not None and site.config.partition.count > MAX_PARTS:
        return summary
    train, _ = site.used(column.key for column in usable(site) if column.key not in question.left_out)

    def completed(part: ColumnSummary, column: Column) -> ColumnSummary:
        if not part.has_rare:
            return part
        untold = {NO, YES, *question.known.get(part.key, ())} - {level.key for level in part.levels}
        codes = column.values[train.numbers[~gaps(column)[train.numbers]]].astype(int)
        counts = zip(column.levels or (NO, YES), np.bincount(codes).tolist(), strict=False)
        return part.model_copy(update={"rare_rows": {key: rows for key, rows in counts if rows and key in untold}})

    parts = {
        "outcome": completed(summary.outcome, train.outcome),
        "columns": tuple(map(completed, summary.columns, site.features)),
    }
    return summary.model_copy(update=parts)
