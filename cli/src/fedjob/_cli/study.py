"""``fedjob init --table``, ``survey`` and ``report``."""

import re
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from fedjob._api.job import Job
from fedjob._api.run import Run
from fedjob._cli.output import answer, say
from fedjob._cluster.client import Cluster
from fedjob._errors import EXIT_FAILED, EXIT_USAGE, FedjobError, UsageError, file_errors
from fedjob._local.locations import Location
from fedjob._manifest.tables import Request, draft
from fedjob._manifest.writing import manifest_text
from fedjob._results.source import results_of
from fedjob._results.survey import contents, findings


def init_study(
    file: Path,
    *,
    tables: Sequence[Location],
    model: str | None,
    clients: int | None,
    overrides: Sequence[str],
    **data: Any,
) -> None:
    """Write the manifest of a study; ``data`` are the options that are parameters of the data set.

    Raises:
        FedjobError: If the file exists, or the tables cannot be used. Nothing is written then.
    """
    if file.exists():
        raise UsageError(f"{file} already exists; use another file, or remove it")
    if not (folder := file.parent.resolve()).is_dir():
        raise UsageError(f"there is no folder {file.parent}; create it first")
    request = Request(
        tables=tables, parameters=_parameters(data), folder=folder, model=model, clients=clients, overrides=overrides
    )
    remedy = f"{file} was not written; set parameters by options such as --ignore, or --set spec.data.parameters.NAME=…"
    try:
        found = draft(request)
    except FedjobError as error:
        if error.exit_code == EXIT_USAGE:
            raise
        raise FedjobError(f"{error.message}\n{remedy}") from error
    survey = found.rehearsal.survey
    for line in findings(survey):
        say(line)
    if survey.errors:
        answer({"files": [], "errors": survey.errors})
        raise FedjobError(remedy)
    choices = [f"note: {choice}" for choice in found.choices]
    above = ["A study of tables. Check changes with `fedjob survey FILE`, and run it with `fedjob run FILE`.", *choices]
    below = ["Found in the training rows:", *contents(survey), *findings(survey)]
    if found.is_private:  # the sites get the manifest, too
        below = []
    with file_errors(file), file.open("x", encoding="utf-8") as stream:
        stream.write(manifest_text(found.document, above, below))
    answer(
        {"files": [str(file)], "notes": [*survey.notes, *found.choices], "warnings": survey.warnings},
        *choices,
        f"wrote {file}",
        f"run it with: fedjob run {shlex.quote(str(file))}",
    )


def _parameters(options: Mapping[str, str | tuple[str, ...] | None]) -> dict[str, Any]:
    def cell(text: str) -> int | str:
        return int(text) if re.fullmatch(r"0|-?[1-9][0-9]{0,8}", text) else text

    def cells(texts: Sequence[str]) -> list[int | str]:
        parts = (part.strip().replace(r"\,", ",") for text in texts for part in re.split(r"(?<!\\),", text))
        return [cell(part) for part in parts if part]

    return {name: cell(value) if isinstance(value, str) else cells(value) for name, value in options.items() if value}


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
