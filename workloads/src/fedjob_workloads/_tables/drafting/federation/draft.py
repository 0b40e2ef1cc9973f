"""Draft a manifest for ``fedjob init --federation`` and `Federation.job`, without reading a file.

The draft is based on the sites' offers. The user's options are passed to each workload. If none takes them, the result
is a job that predicts one column of the sites' tables; any other request is refused.
"""

from fedjob._errors import UsageError
from fedjob._manifest.request import CatalogueSource, FederationDraft, OfferedExamplesRequest, Offers, TablesRequest
from fedjob._manifest.workload import all_draftings
from fedjob._observer import option
from fedjob_workloads._tables.drafting.federation.label_draft import draft_for_label
from fedjob_workloads._tables.drafting.files import check_outcome, label_request


def draft_for(
    name: str, offers: Offers, request: TablesRequest | OfferedExamplesRequest, *, data: str | None, secure: bool | None
) -> FederationDraft:
    """Draft a job for the sites that offer a data set.

    Args:
        name: Name of the federation.
        offers: The offer of each site.
        request: The user's options.
        data: Name of the data set; ``None`` if the sites offer only one.
        secure: Whether to use secure aggregation; with ``None``, the number of sites decides.

    Raises:
        FedjobError: If the options are wrong, or the sites would not run the job.
    """
    return draft_from(CatalogueSource(federation=name, offers=offers, data=data, secure=secure), request)


def draft_from(source: CatalogueSource, request: TablesRequest | OfferedExamplesRequest) -> FederationDraft:
    """Draft a job from a catalogue; raise `FedjobError` like `draft_for`."""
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
