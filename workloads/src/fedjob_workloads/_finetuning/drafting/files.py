"""Draft a job that fine-tunes a base on images or texts that this machine can read.

This serves ``fedjob init --images`` and ``--texts``, `Job.from_images` and `Job.from_texts`. A rehearsal reads the
examples as the job would. If it finds a column that marks held-out examples or identifies patients, the manifest gets
that setting and is rehearsed again.
"""

from copy import deepcopy
from pathlib import Path
from typing import Any

from fedjob._errors import DataError, ManifestError, UsageError
from fedjob._manifest.checks import check_objects
from fedjob._manifest.reading import check_document
from fedjob._manifest.site_names import has_duplicates
from fedjob._observer import option
from fedjob_operator._api.resolve import client_privacy
from fedjob_operator._validation.parameters import builtin_problems
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_workloads._finetuning.drafting.pinning import chosen_model, pinned_spec
from fedjob_workloads._tables.drafting.declared_columns import surveyed_classes
from fedjob_workloads._tables.drafting.document import check_privacy, data_and_groups, new_document
from fedjob_workloads._tables.drafting.proposals import is_overridden
from fedjob_workloads._tables.drafting.rehearsal import rehearse, without_privacy
from fedjob_workloads._tables.drafting.request import Draft, ExamplesRequest
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal


def draft_fine_tuning(request: ExamplesRequest) -> Draft:
    """Pin the base, choose the model and its settings, and survey the examples.

    Raises:
        FedjobError: If the request is contradictory, or the base or the examples cannot be used.
    """
    _check_request(request)
    check_objects(path for path in request.paths if isinstance(path, str))  # strings are the URLs of object stores
    document, notes = _first_document(request)
    spec = check_document(document).spec
    if problems := list(builtin_problems(spec)):
        raise ManifestError(problems)
    privacy = client_privacy(spec)

    rehearsal = _rehearse(document, request.folder)
    if split_notes := _declare_splits(document["spec"], rehearsal.survey):
        notes += split_notes
        rehearsal = _rehearse(document, request.folder)
    user_has_set_patients = is_overridden("group", request.overrides)  # data.parameters.group names their column
    if not user_has_set_patients and not differential(privacy, PrivacyUnit.RECORD):
        document, rehearsal, patient_notes = _with_patients(document, rehearsal, request.folder)
        notes += patient_notes
    if privacy and not rehearsal.survey.errors:
        notes += _declare_classes(document["spec"], rehearsal)
        check_privacy(document)
    return Draft(document, rehearsal, tuple(notes), is_private=privacy is not None)


def _check_request(request: ExamplesRequest) -> None:
    paths = request.paths
    clients = option("--clients")
    if not paths:
        flag = option(f"--{request.data}")
        raise UsageError(f"name the {request.data} of each site with {flag} PATH")
    if not request.base.strip():
        raise UsageError(f"name a pretrained model on the hub, or its folder, with {option('--base')}")
    if request.clients and len(paths) > 1:
        raise UsageError(f"{clients} divides the examples of one path, but there are {len(paths)}; omit it")
    for path in paths:
        if isinstance(path, Path) and not path.exists():
            raise UsageError(f"there is no file or folder {path}")
    if has_duplicates(paths):
        raise UsageError(f"a path is named twice, so its examples would count twice; to divide it, use {clients}")


def _first_document(request: ExamplesRequest) -> tuple[dict[str, Any], list[str]]:
    """Return the manifest as far as it needs no examples, and notes."""
    model, reason = chosen_model(request.data, has_label="label" in request.parameters)
    spec, base_notes = pinned_spec(model, request.base, request.folder, lora=request.lora)
    data, groups = data_and_groups(request.data, request.paths, request.folder, request.clients)
    if request.parameters:
        data["parameters"] = dict(request.parameters)
    spec |= {"data": data, "clientGroups": groups, "evaluation": {"modes": ["Clients"]}}
    document = new_document(request.name, spec, request.privacy, request.overrides)
    return document, [f"the model is {model}, as {reason}", *base_notes]


def _rehearse(document: dict[str, Any], folder: Path) -> Rehearsal:
    return rehearse(without_privacy(check_document(document)), folder)


def _data_parameters(section: dict[str, Any]) -> dict[str, Any]:
    """Return ``data.parameters`` of a spec or of a client group, and create them if they are missing."""
    parameters: dict[str, Any] = section.setdefault("data", {}).setdefault("parameters", {})
    return parameters


def _declare_splits(spec: dict[str, Any], survey: TableSurvey) -> list[str]:
    """Write the columns that mark held-out examples into a spec, and return a note on each."""
    sites = sorted(survey.sites, key=lambda site: site.client)
    columns = [site.summary.split_column for site in sites]
    if len(set(columns)) > 1:  # the sites differ, so each column goes into the group of its client
        sections = [group for group in spec["clientGroups"] for _ in range(group.get("replicas", 1))]
    else:
        sections = [spec]
    for section, column in zip(sections, columns, strict=False):
        if column is not None:
            _data_parameters(section)["split"] = column
    names = dict.fromkeys(column for column in columns if column)
    return [f"column {name!r} says which examples are held out (data.parameters.split)" for name in names]


def _with_patients(
    document: dict[str, Any], rehearsal: Rehearsal, folder: Path
) -> tuple[dict[str, Any], Rehearsal, list[str]]:
    """Return a manifest that names the column of the patients' ids, its rehearsal and a note.

    Manifest and rehearsal stay as they are if no site seems to have such a column, or if the job would fail with it.
    """
    columns = {site: roles["group"] for site, roles in rehearsal.proposals.items() if "group" in roles}
    if not columns:
        return document, rehearsal, []
    names = sorted(set(columns.values()))
    proposed = deepcopy(document)
    spec = proposed["spec"]
    sites = [site for site in spec["clientGroups"] if site["name"] in columns]
    is_same_at_all_sites = len(names) == 1 and len(sites) == len(spec["clientGroups"])
    if is_same_at_all_sites:
        _data_parameters(spec)["group"] = names[0]
    else:
        for site in sites:
            _data_parameters(site)["group"] = columns[site["name"]]
    quoted = ", ".join(map(repr, names))
    try:
        rehearsal = _rehearse(proposed, folder)
    except DataError as error:
        if rehearsal.survey.errors:  # these would only ask for the group
            raise
        return document, rehearsal, [f"data.parameters.group is not set, since with {quoted} the job fails: {error}"]
    reason = "patients seem to have several examples, which then stay together"
    return proposed, rehearsal, [f"data.parameters.group is {quoted}, as {reason}"]


def _declare_classes(spec: dict[str, Any], rehearsal: Rehearsal) -> list[str]:
    """List the classes in a private job's spec, unless it has none or lists them already; return notes."""
    preparation = rehearsal.preparation
    if preparation is None or not preparation.classes or preparation.design.classes:
        return []
    _data_parameters(spec)["classes"] = surveyed_classes(rehearsal.survey.sites)
    return ["data.parameters.classes lists the classes of these examples, since no site will tell its own"]
