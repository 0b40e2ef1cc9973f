"""The warnings at the top of a report that follow from the course of its job, such as a site that was in no round."""

import re
from collections.abc import Iterator
from typing import Final

from fedjob_operator._core.state.sites import site_indices
from fedjob_operator._core.state.workload import status_rules_of, table_status
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.fit import FitState

_FEW_ROWS: Final = re.compile(r"DataError: fewer than \d+ (rows|patients) (are held out|to evaluate)")
"""A site's refusal to evaluate few rows. The report rewords it, since the data have no error.

Older sites say "held out" even of training rows."""


def round_warnings(results: JobResults) -> Iterator[str]:
    """Yield the warnings about the course of the job, and about the sites that took part in it."""
    final = results.final
    if final.fit is not None and final.fit.state is not FitState.CONVERGED:
        yield "the job stopped before the fit had converged, so there are no coefficients"
    of_fit = [warning for record in results.records for warning in table_status().fit_warnings(record)]
    yield from (message for _, message in of_fit)
    if final.evaluation_problem:
        problem = _FEW_ROWS.sub(f"too few {results.unit} to evaluate", final.evaluation_problem)
        yield f"the evaluation is incomplete: {problem}"
    # The status may shorten the warnings about a fit or a study, which the report has in full.
    in_full = {*dict(of_fit), status_rules_of(results.job.spec).result_warning_reason}
    yield from (warning.message for warning in results.job.status.warnings or () if warning.reason not in in_full)
    yield from _absent_sites(results)


def _absent_sites(results: JobResults) -> Iterator[str]:
    trained = results.trained_examples
    if not trained:
        return
    absent = [name for name, client in site_indices(results.job).items() if client not in trained]
    if absent:
        yield f"{shortened(absent, 10)}: asked, but in no round of this job"
