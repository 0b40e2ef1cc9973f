"""List the warnings that a site has found while reading its file.

They travel in the summary that it sends before round 1. The survey and `fedjob-client check` both print them.
"""

from fedjob_protocol._tables.summary import SiteSummary


def reader_warnings(summary: SiteSummary) -> list[str]:
    """Return the warnings in a site's summary, without the site's name."""
    warnings = list(summary.warnings or ())
    if summary.split_column is not None and summary.design.data_set:
        warnings.append(unused_split(summary.split_column))
    return warnings


def split_error(sites: str, name: str) -> str:
    """Return the refusal of a table with a column that seems to mark its test rows."""
    problem = f"{name} seems to mark training and test rows, but the job would train on any row"
    return f"{sites}: {problem}; name it in data.parameters.split, or list it in ignore"


def unused_split(key: str) -> str:
    """Return the warning about a column that seems to divide the rows into training and test rows."""
    problem = f"column {key!r} seems to mark training and test rows, but the job may train on any row"
    return f"{problem}; name it in data.parameters.split"
