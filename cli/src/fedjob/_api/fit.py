"""The function `fedjob.fit`. It starts the job's fork server first, and imports the rest of the library meanwhile."""

import os
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from fedjob._engine.fork_pool import borrowed_fork_server
from fedjob._local.locations import absolute

if TYPE_CHECKING:
    from fedjob._api.report import Report


def fit(  # noqa: PLR0913 - those of `Job.from_tables`
    formula: str | None,
    tables: str | os.PathLike[str] | Iterable[str | os.PathLike[str]] | Mapping[str, Any],
    *,
    dir: str | os.PathLike[str] | None = None,
    name: str = "study",
    model: str | None = None,
    clients: int | None = None,
    privacy: Mapping[str, Any] | None = None,
    sites: Mapping[str, Mapping[str, Any]] | None = None,
    local_baseline: bool = False,
    **parameters: Any,
) -> "Report":
    """Run a study on this machine, and return its report. Print the report to see its estimates and warnings.

    The job and its digest are those of `Job.from_tables`. On Linux, one idle process stays until Python ends, so that
    further calls start sooner.

    Args:
        formula: The model to estimate, as in R: `"outcome ~ arm + age + strata(.site)"`. To predict a
            `label`, pass `None`.
        tables: A file for each site, or a mapping from the sites' names to files or data frames of pandas or Polars.
        dir: Folder in which to keep the run, without the data. By default, no files are left.
        name: Name of the job.
        model: A built-in model. Default: chosen by the outcome.
        clients: Divide one table among this many clients.
        privacy: The value of `spec.privacy`, such as `{"secure_aggregation": {}}`.
        sites: Parameters for the tables of individual sites, by their names.
        local_baseline: With `label`: let each site also train alone.
        **parameters: As for `Job.from_tables`, such as `by`, `subset` and `positive`.

    Raises:
        DataError: If a table cannot be read, lacks a column, or does not fit the others.
        JobFailedError: If the job fails later. With `dir`, the error has the run.
    """
    with borrowed_fork_server() as forks:
        from fedjob._api.report import Report  # noqa: PLC0415
        from fedjob._tables import FitCall, table_commands  # noqa: PLC0415

        arguments = {"formula": formula, "model": model, "clients": clients, "privacy": privacy, "sites": sites}
        call = FitCall(tables, arguments | parameters, name, local_baseline, absolute(dir))
        return Report(*table_commands().fit(call, forks))
