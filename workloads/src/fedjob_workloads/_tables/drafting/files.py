"""Draft a manifest from files on this machine, for ``fedjob init`` and `Job.from_tables`, `from_images`, `from_texts`.

The request is checked and then offered to each workload. If none takes it, the draft is a job that predicts a column
of tables, and anything else is refused.

``request.study`` has ``--formula`` and its options.
"""

from dataclasses import replace
from pathlib import Path
from typing import Any

from pydantic.alias_generators import to_snake

from fedjob._errors import ManifestError, UsageError
from fedjob._manifest.checks import check_objects
from fedjob._manifest.reading import check_document
from fedjob._manifest.site_names import group_names, has_duplicates, site_of, valid_name
from fedjob._observer import option
from fedjob_operator._api.resolve import client_privacy
from fedjob_operator._validation.rules import local_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_workloads._tables.drafting.label_draft import draft_for_label
from fedjob_workloads._tables.drafting.proposals import with_proposals, without_personal
from fedjob_workloads._tables.drafting.request import Draft, ExamplesRequest, OfferedExamplesRequest, TablesRequest
from fedjob_workloads._tables.drafting.workload import all_draftings


def draft_tables(request: TablesRequest) -> Draft:
    """Draft a job on tables.

    Raises:
        FedjobError: If the request is incomplete, or a table cannot be read.
    """
    request = _with_group_names(request)
    _check_request(request)
    urls = [table for table in request.tables if isinstance(table, str)]
    check_objects(urls)
    draft = draft_once(request)
    # The files may have columns that identify the patient, mark test rows, or are personal. Those change the options.
    request, proposal_notes = with_proposals(request, draft.rehearsal.proposals)
    request, personal_notes = without_personal(request, draft.rehearsal.personal)
    if proposal_notes or personal_notes:
        draft = draft_once(request)
        draft = replace(draft, notes=(*proposal_notes, *personal_notes, *draft.notes))
    _check_privacy_unit(draft)
    _check_training(draft)
    return draft


def draft_unread(request: TablesRequest) -> dict[str, Any] | None:
    """Return the manifest that `draft_tables` writes if the files suggest no further options, without reading them.

    The result is ``None`` if the manifest depends on the files in other ways too.
    """
    request = _with_group_names(request)
    _check_request(request)
    if any(isinstance(table, Path) and not table.exists() for table in request.tables):
        return None  # `draft_tables` has the error for that
    return next(filter(None, (drafting.from_options(request) for drafting in all_draftings())), None)


def draft_once(request: TablesRequest | ExamplesRequest) -> Draft:
    """Let the workload that takes a request draft it, without any proposed options; raise `FedjobError`."""
    for drafting in all_draftings():
        if draft := drafting.from_files(request):
            return draft
    return draft_for_label(label_request(request))


def label_request(request: TablesRequest | ExamplesRequest | OfferedExamplesRequest) -> TablesRequest:
    """Return a request that no workload has taken, if it predicts a label; otherwise raise `UsageError`."""
    if not isinstance(request, TablesRequest):
        flag = "--base"
    elif request.study:
        flag = "--formula"
    else:
        return request
    raise UsageError(f"this installation of fedjob has no workload for {option(flag)}; install a complete release")


def check_outcome(request: TablesRequest) -> None:
    """Raise `UsageError` unless a request names its outcome in exactly one way, which fits its model."""
    formula = option("--formula")
    label = option("--label")
    example = f"{formula} 'outcome ~ arm + age'"
    outcome_options = request.parameters.keys() & {"label", "time", "event"}
    if request.study and "formula" not in request.study:
        flag = "--" + to_snake(min(request.study)).replace("_", "-")
        raise UsageError(f"{option(flag)} needs a formula; write one such as {example}, without {label}")
    if request.study and outcome_options:
        flag = f"--{min(outcome_options)}"
        remedy = "name the outcome before the ~, as in outcome ~ arm or Surv(time, event) ~ arm"
        raise UsageError(f"{option(flag)} cannot be combined with {formula}; {remedy}")
    if not request.study and outcome_options not in ({"label"}, {"time", "event"}):
        raise UsageError(
            f"give a model such as {example}; to predict, name the outcome either with {label} COLUMN, "
            f"or with {option('--time')} COLUMN and {option('--event')} COLUMN"
        )
    for drafting in all_draftings():
        drafting.check_request(request)


def _with_group_names(request: TablesRequest) -> TablesRequest:
    """Return a request that names each site by its client group, where the user may have named its file."""
    if request.site_names:
        sites = {valid_name(str(name)): parameters for name, parameters in request.sites.items()}
    else:
        sites = {site_of(name, request.tables): parameters for name, parameters in request.sites.items()}
    if len(sites) < len(request.sites):
        raise UsageError(f"two of {shortened(list(request.sites), 20)} are the same site; join their parameters")
    return replace(request, sites=sites)


def _check_request(request: TablesRequest) -> None:
    tables = request.tables
    if not tables:
        raise UsageError(f"name the file of each site with {option('--table')} FILE")
    check_outcome(request)
    groups = request.site_names or group_names(tables)
    for site in request.sites:
        if site not in groups:
            raise UsageError(f"there is no site {site!r}; use the name that its file gives it: {shortened(groups, 20)}")
    if request.clients and len(tables) > 1:
        problem = f"{option('--clients')} divides one table, but there are {len(tables)}"
        raise UsageError(f"{problem}; omit it to get a client for each")
    if has_duplicates(tables):
        raise UsageError("--table names a file twice, so its rows would count twice; to divide one file, use --clients")


def _check_privacy_unit(draft: Draft) -> None:
    """Raise `UsageError` if the noise protects one row, but patients have several."""
    privacy = client_privacy(check_document(draft.document).spec)
    has_repeats = any(site.summary.patient_rows for site in draft.rehearsal.survey.sites)
    if has_repeats and differential(privacy, PrivacyUnit.RECORD):
        problem = "unit Record protects single rows, but patients have several"
        raise UsageError(f"privacy.differential: {problem}; keep one row of each, or use Client")


def _check_training(draft: Draft) -> None:
    """Raise `ManifestError` if a ``--set`` of the training does not fit the model and strategy that were chosen."""
    problems = local_problems(check_document(draft.document))
    if training_problems := [problem for problem in problems if problem.path.startswith("spec.training.")]:
        raise ManifestError(training_problems)
