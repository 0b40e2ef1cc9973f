"""Add to the options of ``fedjob init --table`` what a first look at the files suggests.

That look finds the columns that seem to identify the patient, to mark training and test rows, or to be personal. Each
function returns the changed request with notes for the user, and the manifest is then drafted again. A parameter that
the user has given with ``--set`` is left alone.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from fedjob_protocol._codes.errors import shortened
from fedjob_workloads._tables.drafting.request import TablesRequest

_REASONS: Final = {
    "group": "patients seem to have several rows, which then stay together",
    "split": "that column seems to mark the training and test rows",
}


def is_overridden(parameter: str, overrides: Sequence[str]) -> bool:
    """Return whether a ``--set`` gives a parameter, for the job or for any site."""
    return any(f"parameters.{parameter}=" in override for override in overrides)


def with_proposals(
    request: TablesRequest, proposals: Mapping[str, Mapping[str, str]]
) -> tuple[TablesRequest, list[str]]:
    """Set the parameters ``group`` and ``split``, given proposals such as ``{"north": {"group": "mrn"}}``."""
    parameters = dict(request.parameters)
    sites = {site: dict(site_parameters) for site, site_parameters in request.sites.items()}
    notes = []
    for role, reason in _REASONS.items():
        columns = {site: proposed[role] for site, proposed in proposals.items() if role in proposed}
        if not columns or is_overridden(role, request.overrides):
            continue
        names = sorted(set(columns.values()))
        all_sites_agree = len(columns) == len(proposals) and len(names) == 1
        if all_sites_agree:
            parameters[role] = names[0]
            setting = repr(names[0])
        else:
            for site, column in columns.items():
                sites.setdefault(site, {})[role] = column
            setting = _columns_by_site(columns, list(proposals))
        notes.append(f"data.parameters.{role} is {setting}, as {reason}")
    return replace(request, parameters=parameters, sites=sites), notes


def _columns_by_site(columns: Mapping[str, str], sites: Sequence[str]) -> str:
    """Say which site gets which column, and which gets none."""
    phrases = []
    for name in dict.fromkeys(columns.values()):
        its_sites = [site for site, column in columns.items() if column == name]
        phrases.append(f"{name!r} at {shortened(its_sites, 5)}")
    text = shortened(phrases, 5, " and ")
    if others := [site for site in sites if site not in columns]:
        text += f" (none was chosen for {shortened(others, 5)})"
    return text


def without_personal(request: TablesRequest, personal: Mapping[str, str]) -> tuple[TablesRequest, list[str]]:
    """Add personal columns to the parameter ``ignore``, given the kind of content of each."""
    if not personal or is_overridden("ignore", request.overrides):
        return request, []
    sites = dict(request.sites)
    for site, site_parameters in request.sites.items():
        if "ignore" in site_parameters:  # a site's list replaces the job's
            sites[site] = _ignoring(personal, site_parameters)
    columns = shortened([f"{key!r} ({content})" for key, content in personal.items()], 20)
    remedy = "to use one, move it to data.parameters.categorical or numeric"
    note = f"data.parameters.ignore lists columns that seem to be personal: {columns}; {remedy}"
    return replace(request, parameters=_ignoring(personal, request.parameters), sites=sites), [note]


def _ignoring(columns: Iterable[str], parameters: Mapping[str, Any]) -> dict[str, Any]:
    already_ignored = parameters.get("ignore") or ()
    ignored = list(dict.fromkeys([*already_ignored, *columns]))
    return {**parameters, "ignore": ignored}
