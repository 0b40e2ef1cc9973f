"""``fedjob survey``: describe the sites' data before a job."""

from pathlib import Path

from fedjob._api.job import Job
from fedjob._cli.output import answer
from fedjob._errors import EXIT_FAILED, FedjobError
from fedjob_workloads._tables.drafting.survey_lines import contents, data_set_of, findings


def show_survey(file: Path, overrides: tuple[str, ...]) -> int:
    """Print what the tables of a job have, and where they differ; return the exit code."""
    job = Job.from_yaml(file, *overrides)
    try:
        survey = job.survey().details
    except FedjobError as error:
        answer({"sites": [], "notes": [], "warnings": [], "errors": [error.message]})
        raise
    verdict = (
        "the job would fail before round 1" if survey.errors else f"the {data_set_of(survey) or 'tables'} can be used"
    )
    answer(survey, *contents(survey), *findings(survey), verdict)
    return EXIT_FAILED if survey.errors else 0
