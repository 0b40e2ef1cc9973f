"""``fedjob init --table`` and ``--federation``.

This module parses the options into a request, has the library draft a manifest, and writes it with the draft's notes as
comments. If the survey has errors, nothing is written. For a federation, the catalogue replaces the files.
"""

# ruff: noqa: PLC0415 - only a draft for a federation loads the code that reaches a hub

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from pydantic.alias_generators import to_camel

from fedjob._cli.new_manifest import check_new_manifest
from fedjob._cli.output import say
from fedjob._errors import UsageError
from fedjob._manifest.site_names import site_of
from fedjob_protocol._storage.yaml_files import YamlError, read_documents
from fedjob_workloads._tables.cli.recode_hints import with_recode_hints
from fedjob_workloads._tables.cli.writing import check_survey, errors_with_remedy, write_draft
from fedjob_workloads._tables.drafting.files import draft_tables
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.drafting.survey_lines import findings

if TYPE_CHECKING:
    from fedjob._cluster.client import Cluster

_STUDY_OPTIONS: Final = ("formula", "subset", "by", "robust", "site_estimates", "time_grid")
_DATA_OPTIONS: Final = ("label", "time", "event", "positive", "columns", "ignore", "categorical", "group")
_USAGES: Final = {
    r"\brecode\b": "--recode (as in 'SITE:crp={from: CRP_mgdl, below: Half}')",
    r"\bpositive\b": "--positive A,B",
    r"\bsubset\b": "--subset CONDITION",
    r"\bthe model\b": "--model NAME",
    r"\bcategorical\b": "--categorical COLUMN",
    r"\bignore\b": "--ignore COLUMN",
    r"parameters\.columns\b": "--columns A,B",
    r"parameters\.encoding\b": "--encoding [SITE:]NAME",
}
"""The option to suggest for an error whose message matches the pattern."""
_JOB_NAME: Final = re.compile(r"[a-z]([a-z0-9-]{0,28}[a-z0-9])?")
_RECODE: Final = re.compile(r"(?:(?P<site>[^:={]*):)?(?P<column>.+?)=\s*(?P<rules>\{.*)", re.DOTALL)
"""The value of ``--recode``: ``[SITE:]COLUMN={RULES}``."""


def init_tables(
    file: Path, options: Mapping[str, Any], cluster: "Cluster | None" = None, *, force: bool = False
) -> None:
    """Write the manifest of a study, given the options of the command.

    Raises:
        FedjobError: If the file exists, or the tables cannot be used. Nothing is written then.
    """
    folder = check_new_manifest(file, "if it is a table, put --table before it", force=force)
    request = _request(options, folder)
    if options.get("federation") is not None:
        _from_catalogue(file, request, options, cluster, force=force)
        return
    with errors_with_remedy(file, _USAGES):
        draft = draft_tables(request)
    survey = draft.rehearsal.survey
    sites = [group["name"] for group in draft.document["spec"]["clientGroups"]]
    for line in with_recode_hints(findings(survey), sites):
        say(line)
    check_survey(file, survey, _USAGES)
    found_in = "analysed rows" if request.study else "training rows"
    write_draft(file, draft, options, title="A study of tables", found_in=found_in, force=force)


def job_name(file: Path) -> str | None:
    """Return the name that a manifest's file gives its job, if it makes a valid one."""
    name = re.sub(r"[ _.]+", "-", file.stem.lower())
    return name if _JOB_NAME.fullmatch(name) else None


def _from_catalogue(
    file: Path, request: TablesRequest, options: Mapping[str, Any], cluster: "Cluster | None", *, force: bool
) -> None:
    from fedjob._cli.init_federation import catalogue_source, write_for_federation
    from fedjob._federation.hub import running_hub
    from fedjob._federation.project_offers import check_takes_manifests
    from fedjob_workloads._tables.drafting.federation.draft import draft_from
    from fedjob_workloads._tables.drafting.federation.project_draft import draft_in_project

    name = options["federation"]
    if (job := job_name(file)) not in (None, "job"):  # the sites tell jobs apart by their names
        request = replace(request, overrides=(f'metadata.name="{job}"', *request.overrides))
    if (project := options.get("project")) is not None:
        view = running_hub(name, cluster, request.folder).project(project)
        check_takes_manifests(view.project)
        with errors_with_remedy(file, _USAGES):
            draft = draft_in_project(name, view, request)
    else:
        source = catalogue_source(options, cluster, request.folder)
        with errors_with_remedy(file, _USAGES):
            draft = draft_from(source, request)
    write_for_federation(file, draft, options, cluster, force=force)


def _request(options: Mapping[str, Any], folder: Path) -> TablesRequest:
    study = {to_camel(name): options[name] for name in _STUDY_OPTIONS if options[name] is not None}
    if options["describe"]:
        study["describe"] = _listed(options["describe"])
    data: dict[str, Any] = {}
    for name, value in options.items():
        if not value or name not in _DATA_OPTIONS:
            continue
        if isinstance(value, str):
            data[name] = int_or_text(value)
        else:  # an option that can be repeated
            data[name] = [int_or_text(item) for item in _listed(value)]
    sites: dict[str, dict[str, Any]] = {}
    for site, column, rules in map(_recoding, options["recode"]):
        parameters = sites.setdefault(site_of(site, options["tables"]), {}) if site else data
        recoded = parameters.setdefault("recode", {})
        if column in recoded:
            raise UsageError(f"--recode names {column!r} twice for {site or 'all sites'}; put its rules in one {{…}}")
        recoded[column] = rules
    for site, _, encoding in (text.rpartition(":") for text in options["encoding"]):
        parameters = sites.setdefault(site_of(site, options["tables"]), {}) if site else data
        if parameters.setdefault("encoding", encoding) != encoding:
            raise UsageError(f"--encoding names two for {site or 'all sites'}; write each as SITE:NAME")
    return TablesRequest(
        tables=options["tables"],
        model=options["model"],
        clients=options["clients"],
        overrides=options["overrides"],
        parameters=data,
        folder=folder,
        privacy={"secureAggregation": {}} if options["secure_aggregation"] else None,
        study=study,
        sites=sites,
    )


def _recoding(text: str) -> tuple[str | None, str, Any]:
    """Split a value of ``--recode`` into site, column and rules. Without a site, the rules are for all."""
    example = "write it as 'south:crp={from: CRP_mgdl, factor: 10}', or without south: for all sites"
    if (match := _RECODE.fullmatch(text)) is None:
        raise UsageError(f"--recode {text!r} lacks a column or its rules; {example}")
    try:
        return match["site"], match["column"].strip(), read_documents(match["rules"])[0]
    except YamlError as error:
        raise UsageError(f"--recode {text!r}: {error}; {example}") from None


def int_or_text(text: str) -> int | str:
    """Return a column or a value as YAML would read it."""
    return int(text) if re.fullmatch(r"0|-?[1-9][0-9]{0,8}", text) else text


def _listed(texts: Sequence[str]) -> list[str]:
    """Split the values of a repeated option at their commas, except those after a backslash."""
    parts = (part.strip().replace(r"\,", ",") for text in texts for part in re.split(r"(?<!\\),", text))
    return [part for part in parts if part]
