"""Draft a manifest for ``fedjob init --federation`` and `Federation.job`, without reading a file.

The draft is based on the sites' offers. The user's options are passed to each workload. If none takes them, the result
is a job that predicts one column of the sites' tables; any other request is refused.
"""

from fedjob._errors import UsageError
from fedjob._manifest.request import CatalogueSource, FederationDraft
from fedjob._observer import option
from fedjob_workloads._tables.drafting.federation.label_draft import draft_for_label
from fedjob_workloads._tables.drafting.files import check_outcome, label_request
from fedjob_workloads._tables.drafting.request import OfferedExamplesRequest, TablesRequest
from fedjob_workloads._tables.drafting.workload import all_draftings


def draft_from(source: CatalogueSource, request: TablesRequest | OfferedExamplesRequest) -> FederationDraft:
    """Draft a job from a catalogue; raise `FedjobError` if the options are wrong, or the sites would not run it."""
    if isinstance(request, TablesRequest):
        _refuse_file_options(request)
        check_outcome(request)
    for drafting in all_draftings():
        if draft := drafting.from_catalogue(request, source):
            return draft
    return draft_for_label(label_request(request), source)


def _refuse_file_options(request: TablesRequest) -> None:
    values = {
        "--table": request.tables,
        "--clients": request.clients,
        "--columns": request.parameters.get("columns"),
        "--group": request.parameters.get("group"),
        "--encoding": any("encoding" in own for own in (request.parameters, *request.sites.values())),
        "--recode": request.sites or request.parameters.get("recode"),
    }
    for flag, value in values.items():
        if value:
            reason = "where each site's policy says how its file is read"
            raise UsageError(f"{option(flag)} is not for a federation, {reason}")
