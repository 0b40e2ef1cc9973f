"""Draft a job in a project, for ``fedjob init --project`` and `Project.fit`.

The draft is that of any federation, from the project's part of the catalogue. A researcher cannot send a manifest, so
`draft_request` reduces it to a `RequestedAnalysis`, and computes the *subject*, the digest that the researcher signs.
"""

import re
from dataclasses import replace

from pydantic.alias_generators import to_snake

from fedjob._errors import ManifestError, UsageError
from fedjob._federation.project_offers import check_covered, project_offers
from fedjob._manifest.reading import check_document
from fedjob._manifest.request import CatalogueSource, FederationDraft
from fedjob._tables import RequestDraft
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import Document
from fedjob_operator._build.requested_job import UnfitRequestError, parse_analysis, requested_job, subject_of
from fedjob_protocol._federation.project_api import ProjectView
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_workloads._tables.drafting.federation.draft import draft_from
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.listing.derived import with_derived


def draft_in_project(federation: str, view: ProjectView, request: TablesRequest) -> FederationDraft:
    """Draft the manifest; raise `FedjobError` if the options are wrong, or the sites would not run it."""
    project = view.project
    source = CatalogueSource(
        federation=federation,
        offers=project_offers(view),
        data=project.data,
        secure=len(project.sites) >= MIN_PARTIES,
        project=project.name,
    )
    draft = draft_from(source, replace(request, study=with_derived(request.study, project.derived)))
    check_covered(check_document(draft.document).spec, project)
    return draft


def draft_request(
    federation: str, view: ProjectView, request: TablesRequest, *, name: str | None = None, local_baseline: bool = False
) -> RequestDraft:
    """Draft a researcher's request; raise `FedjobError` like `draft_in_project`."""
    if local_baseline:
        raise UsageError("the analyses of a project have no local baseline; omit local_baseline")
    try:
        draft = draft_in_project(federation, view, request)
    except ManifestError as error:
        raise UsageError("\n".join(map(_without_manifest, error.problems))) from None
    drafted = check_document(draft.document).spec
    try:
        analysis = parse_analysis({**_choices(drafted), "name": name})
        job = requested_job(analysis, view.project, federation)
    except UnfitRequestError as error:
        raise UsageError(str(error)) from None
    if job.spec.privacy != drafted.privacy:
        raise UsageError(f"project {view.project.name} sets the privacy of its analyses; omit privacy")
    return RequestDraft(analysis=analysis, subject=subject_of(job), notes=draft.notes, warnings=draft.warnings)


def _without_manifest(problem: Problem) -> str:
    """Word a problem for a researcher, who has written arguments and sees no manifest."""
    _, is_argument, argument = problem.path.partition(".parameters.")
    message = re.sub(
        r"\b(?:strategy|model|data)\.parameters\.(\w+)", lambda path: f"{to_snake(path[1])}=", problem.message
    )
    return f"{to_snake(argument)}: {message}" if is_argument else message


def _choices(spec: FederatedJobSpec) -> Document:
    columns = spec.privacy.columns if spec.privacy else None
    return {
        "model": {"name": spec.model.name, "parameters": spec.model.parameters},
        "strategy": {"name": spec.strategy.name, "parameters": spec.strategy.parameters},
        "table": spec.data.parameters if spec.data else {},
        "columns": columns or (),
        "rounds": spec.rounds,
        "patienceRounds": spec.stop.patience_rounds if spec.stop else None,
    }
