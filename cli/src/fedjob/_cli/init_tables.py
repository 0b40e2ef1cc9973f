"""``fedjob init --table``."""

import re
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from pydantic.alias_generators import to_camel

from fedjob._cli.output import answer, say
from fedjob._errors import EXIT_USAGE, FedjobError, UsageError, file_errors
from fedjob._manifest.tables import Request, draft
from fedjob._manifest.writing import manifest_text
from fedjob._results.survey import contents, findings
from fedjob_protocol.yaml_files import YamlError, read_documents

_OF_STUDY: Final = ("formula", "subset", "by", "robust", "site_estimates", "time_grid")
_OF_DATA: Final = ("label", "time", "event", "positive", "columns", "ignore", "categorical")
_RECODE: Final = re.compile(r"(?:(?P<site>[^:={]*):)?(?P<column>.+?)=\s*(?P<rules>\{.*)", re.DOTALL)


def init_tables(file: Path, options: Mapping[str, Any]) -> None:
    """Write the manifest of a study, given the options of the command.

    Raises:
        FedjobError: If the file exists, or the tables cannot be used. Nothing is written then.
    """
    if file.exists():
        raise UsageError(f"{file} already exists; use another file, or remove it")
    if not (folder := file.parent.resolve()).is_dir():
        raise UsageError(f"there is no folder {file.parent}; create it first")
    request = _request(options, folder)
    examples = "--positive, --categorical, --recode" if request.study else "--ignore"
    remedy = (
        f"{file} was not written; set parameters by options such as {examples}, or --set spec.data.parameters.NAME=…"
    )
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
    below = [f"Found in the {'analysed' if request.study else 'training'} rows:", *contents(survey), *findings(survey)]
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


def _request(options: Mapping[str, Any], folder: Path) -> Request:
    study = {to_camel(name): options[name] for name in _OF_STUDY if options[name] is not None}
    study |= {"describe": _listed(options["describe"])} if options["describe"] else {}
    data: dict[str, Any] = {
        name: _cell(value) if isinstance(value, str) else [*map(_cell, _listed(value))]
        for name, value in options.items()
        if value and name in _OF_DATA
    }
    sites: dict[str, dict[str, Any]] = {}
    for site, column, rules in map(_recoding, options["recode"]):
        recoded = (sites.setdefault(site, {}) if site else data).setdefault("recode", {})
        if column in recoded:
            raise UsageError(f"--recode names {column!r} twice for {site or 'all sites'}; put its rules in one {{…}}")
        recoded[column] = rules
    return Request(
        **{name: options[name] for name in ("tables", "model", "clients", "overrides")},
        parameters=data,
        folder=folder,
        privacy={"secureAggregation": {}} if options["secure_aggregation"] else None,
        study=study,
        sites=sites,
    )


def _recoding(text: str) -> tuple[str | None, str, Any]:
    example = "write it as 'south:crp={from: CRP_mgdl, factor: 10}', or without south: for all sites"
    if (match := _RECODE.fullmatch(text)) is None:
        raise UsageError(f"--recode {text!r} lacks a column or its rules; {example}")
    try:
        return match["site"], match["column"].strip(), read_documents(match["rules"])[0]
    except YamlError as error:
        raise UsageError(f"--recode {text!r}: {error}; {example}") from None


def _cell(text: str) -> int | str:
    return int(text) if re.fullmatch(r"0|-?[1-9][0-9]{0,8}", text) else text


def _listed(texts: Sequence[str]) -> list[str]:
    parts = (part.strip().replace(r"\,", ",") for text in texts for part in re.split(r"(?<!\\),", text))
    return [part for part in parts if part]
