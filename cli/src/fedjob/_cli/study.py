"""``fedjob init --table``, ``survey`` and ``report``."""

import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from fedjob import EXIT_FAILED, EXIT_USAGE, CommandError, answer, file_errors, say
from fedjob._manifest.rehearsal import rehearse
from fedjob._manifest.tables import Request, draft
from fedjob._manifest.writing import manifest_text
from fedjob._results.report.assembly import read_study, report_of
from fedjob._results.report.characteristics import has_levels, name_of, spelling
from fedjob._results.report.spreadsheet import as_csv
from fedjob._results.report.webpage import as_html
from fedjob.kubectl import Kubectl, opened
from fedjob.run import home_of, load_for_here
from fedjob_protocol.errors import shortened
from fedjob_protocol.tables.columns import BySite, by_column, in_order, is_left_out, level_rows, spread
from fedjob_protocol.tables.summary import TableSurvey


def init_study(
    file: Path, *, tables: Sequence[Path], model: str | None, clients: int | None, overrides: Sequence[str], **data: Any
) -> None:
    """Write the manifest of a study; ``data`` are the options that are parameters of the data set.

    Raises:
        CommandError: If the file exists, or the tables cannot be used. Nothing is written then.
    """
    if file.exists():
        raise CommandError(f"{file} already exists; use another file, or remove it", exit_code=EXIT_USAGE)
    if not (folder := file.parent.resolve()).is_dir():
        raise CommandError(f"there is no folder {file.parent}; create it first", exit_code=EXIT_USAGE)
    request = Request(
        tables=tables, parameters=_parameters(data), folder=folder, model=model, clients=clients, overrides=overrides
    )
    remedy = f"{file} was not written; set parameters by options such as --ignore, or --set spec.data.parameters.NAME=…"
    try:
        found = draft(request)
    except CommandError as error:
        if error.exit_code == EXIT_USAGE:
            raise
        raise CommandError(f"{error.message}\n{remedy}") from error
    survey = found.rehearsal.survey
    for line in _findings(survey):
        say(line)
    if survey.errors:
        answer({"files": [], "errors": survey.errors})
        raise CommandError(remedy)
    choices = [f"note: {choice}" for choice in found.choices]
    above = ["A study of tables. Check changes with `fedjob survey FILE`, and run it with `fedjob run FILE`.", *choices]
    below = ["Found in the training rows:", *_contents(survey), *_findings(survey)]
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
    job = load_for_here(file, overrides)
    try:
        survey = rehearse(job, home_of(file)).survey
    except CommandError as error:
        answer({"sites": [], "notes": [], "warnings": [], "errors": [error.message]})
        raise
    verdict = "the job would fail before round 1" if survey.errors else "the tables can be used"
    answer(survey, *_contents(survey), *_findings(survey), verdict)
    return EXIT_FAILED if survey.errors else 0


def _findings(survey: TableSurvey) -> list[str]:
    kinds = {"note": survey.notes, "warning": survey.warnings, "error": survey.errors}
    return [f"{kind}: {line}" for kind, lines in kinds.items() for line in lines]


def _contents(survey: TableSurvey) -> Iterator[str]:
    for site in survey.sites:
        yield f"site {site.name}: {site.summary.rows} training rows, {site.summary.held_out} held out"
    yield f"label {_column({site.name: site.summary.label for site in survey.sites})}"
    yield from (f"column {_column(column)}" for column in by_column(survey.sites).values() if not is_left_out(column))


def _column(column: BySite) -> str:
    parts = column.values()
    if has_levels(column):
        values = [spelling(column, key) for key in in_order(level_rows(parts))]
        content = shortened([*values, *["rare values"] * any(part.has_unknown for part in parts)], 8)
    elif any(part.counted for part in parts):
        mean, deviation = spread(parts, is_sample=True)
        content = f"mean {mean:.4g}, standard deviation {deviation:.3g}"
    else:
        content = "too few numbers to describe"
    return f"{name_of(column)!r}: {content}{'; has gaps' * any(part.missing for part in parts)}"


def write_report(target: str, kubectl: Kubectl | None, *, kind: str, file: Path | None) -> None:
    """Write the report of a job: HTML to a file; JSON and CSV to standard output, unless there is a ``file``."""
    with opened(target, kubectl) as source:
        report = report_of(read_study(source))
    if kind == "json":
        text = json.dumps(report.model_dump(mode="json", by_alias=True), allow_nan=False)
    elif kind == "csv":
        text = as_csv(report).removesuffix("\n")
    else:
        text, file = as_html(report), file or Path(f"{Path(target).resolve().name}-report.html")
    if file is None:
        say(text)
        return
    with file_errors(file):
        # Without a byte-order mark, Excel does not take the file for UTF-8.
        file.write_text(f"{text}\n", encoding="utf-8-sig" if kind == "csv" else "utf-8")
    say(f"wrote {file}")
