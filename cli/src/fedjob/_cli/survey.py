"""``fedjob survey``: describe the sites' data before a job."""

from pathlib import Path

from fedjob._api.job import Job
from fedjob._cli.output import answer
from fedjob._errors import EXIT_FAILED, FedjobError


def show_survey(file: Path, overrides: tuple[str, ...]) -> int:
    """Print what the tables of a job have, and where they differ; return the exit code."""
    job = Job.from_yaml(file, *overrides)
    try:
        compared = job._compared_data()  # noqa: SLF001 - `Job.survey` has records in place of lines
    except FedjobError as error:
        answer({"sites": [], "notes": [], "warnings": [], "errors": [error.message]})
        raise
    survey = compared.survey
    data_set = survey.sites[0].summary.design.data_set if survey.sites else None
    verdict = "the job would fail before round 1" if survey.errors else f"the {data_set or 'tables'} can be used"
    answer(survey, *compared.contents, *compared.findings, verdict)
    return EXIT_FAILED if survey.errors else 0
