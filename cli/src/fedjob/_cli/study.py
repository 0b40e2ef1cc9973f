"""``fedjob survey`` and ``report``."""

from pathlib import Path

from fedjob._api.job import Job
from fedjob._api.run import Run
from fedjob._cli.output import answer, say
from fedjob._cluster.client import Cluster
from fedjob._errors import EXIT_FAILED, FedjobError
from fedjob._local.locations import Location
from fedjob._results.source import results_of
from fedjob._results.survey import contents, findings


def show_survey(file: Path, overrides: tuple[str, ...]) -> int:
    """Print what the tables of a job have, and where they differ; return the exit code."""
    job = Job.from_yaml(file, *overrides)
    try:
        survey = job.survey().details
    except FedjobError as error:
        answer({"sites": [], "notes": [], "warnings": [], "errors": [error.message]})
        raise
    verdict = "the job would fail before round 1" if survey.errors else "the tables can be used"
    answer(survey, *contents(survey), *findings(survey), verdict)
    return EXIT_FAILED if survey.errors else 0


def write_report(
    target: str, cluster: Cluster | None, *, kind: str, file: Location | None, figures: str | None
) -> None:
    """Write the report of a job: HTML to a file; JSON and CSV to standard output, unless there is a ``file``."""
    report = Run(results_of(target, cluster)).report()
    drawn = [] if figures is None else report.save_figures(figures)
    if file is None and kind != "html":
        say(report.to_text(kind))
    else:
        say(f"wrote {report.save(file or f'{Path(target).resolve().name}-report.html', format=kind)}")
        if figures is not None:
            say(f"wrote {', '.join(drawn)}" if drawn else "the report has no figures")
