"""Write a manifest that was drafted from files, or say which options may correct the files' errors."""

import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from fedjob._cli.new_manifest import write_manifest
from fedjob._cli.output import answer
from fedjob._errors import EXIT_USAGE, FedjobError
from fedjob._manifest.baseline import baseline_comment, with_baseline
from fedjob._manifest.writing import manifest_text
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_workloads._tables.drafting.request import Draft
from fedjob_workloads._tables.drafting.survey_lines import contents, findings


def write_draft(
    file: Path, draft: Draft, options: Mapping[str, Any], *, title: str, found_in: str, then: str = "", force: bool
) -> None:
    """Write a draft with its notes above it, and the contents of its files below. ``then`` ends the next command."""
    survey = draft.rehearsal.survey
    document = with_baseline(draft.document, is_wanted=options.get("local_baseline"))
    choices = [f"note: {choice}" for choice in draft.notes]
    usage = "Check changes with `fedjob check FILE`, and run it with `fedjob run FILE`."
    above = [f"{title}. {usage}", *choices, *baseline_comment(document)]
    # The sites get the manifest too, so in a job with privacy it must not describe their data.
    below = [] if draft.is_private else [f"Found in the {found_in}:", *contents(survey), *findings(survey)]
    write_manifest(file, manifest_text(document, above, below), force=force)
    answer(
        {"files": [str(file)], "notes": [*survey.notes, *draft.notes], "warnings": survey.warnings},
        *choices,
        f"wrote {file}",
        f"run it with: fedjob run {shlex.quote(str(file))}{then}",
    )


def check_survey(file: Path, survey: TableSurvey, usages: Mapping[str, str]) -> None:
    """Raise `FedjobError` if the job would fail with its files."""
    if survey.errors:
        answer({"files": [], "errors": survey.errors})
        raise FedjobError(_remedy_for(file, " ".join(survey.errors), usages))


@contextmanager
def errors_with_remedy(file: Path, usages: Mapping[str, str]) -> Iterator[None]:
    """Add a remedy to an error of the block, unless it is about the command's options."""
    try:
        yield
    except FedjobError as error:
        if error.exit_code == EXIT_USAGE:
            raise
        raise FedjobError(f"{error.message}\n{_remedy_for(file, error.message, usages)}") from error


def _remedy_for(file: Path, problem: str, usages: Mapping[str, str]) -> str:
    """Suggest each option whose pattern matches a problem, since its own text names only the fields of a manifest."""
    found = [usage for pattern, usage in usages.items() if re.search(pattern, problem)]
    return f"{file} was not written; set parameters with {' or '.join([*found, '--set spec.data.parameters.NAME=…'])}"
