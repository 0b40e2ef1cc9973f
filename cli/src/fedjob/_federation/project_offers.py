"""Narrow a federation's catalogue to a project.

Drafts and checks then treat the project like a federation that has only its sites, its table and its columns.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from fedjob._errors import UsageError
from fedjob._manifest.request import Offers
from fedjob_operator._api.resolve import algorithm_name, project_of, sites_of
from fedjob_operator._api.spec import FederatedJobSpec, built_in_model_name
from fedjob_protocol._federation.catalogue import OfferedColumn, SiteOffer
from fedjob_protocol._federation.offered_values import all_values, spellings
from fedjob_protocol._federation.project_api import ProjectView
from fedjob_protocol._federation.projects import COORDINATOR, Project
from fedjob_protocol._federation.units import offered_columns
from fedjob_protocol._registry.workloads import workloads_of
from fedjob_protocol._tables.keys import name_key

if TYPE_CHECKING:
    from fedjob._federation.hub import Hub


def offers_for(spec: FederatedJobSpec, hub: "Hub") -> Offers:
    """Return the offers with which a manifest is compared; raise `FedjobError` if its project rules it out."""
    if (name := project_of(spec)) is None:
        return hub.offers()
    view = hub.project(name)
    check_takes_manifests(view.project)
    check_covered(spec, view.project)
    return project_offers(view)


def project_offers(view: ProjectView) -> Offers:
    """Return the offers of a project's sites, in its order; raise `UsageError` if it has ended."""
    project = view.project
    if view.has_ended:
        raise UsageError(f"project {project.name} has ended; further analyses need a new project")
    changed = _changed_columns(view)
    return {site: _as_frozen(view.offers.get(site), project, changed) for site in project.sites}


def check_takes_manifests(project: Project) -> None:
    """Raise `UsageError` unless the coordinator, in whose name a manifest runs, is one of the researchers."""
    if COORDINATOR not in project.researchers:
        remedy = f"add {COORDINATOR} to its researchers and propose it again, or let a researcher call project.fit"
        raise UsageError(f"project {project.name} takes no manifests; {remedy}")


def check_covered(spec: FederatedJobSpec, project: Project) -> None:
    """Raise `UsageError` if a job has other sites than its project, or is of another kind."""
    if sites_of(spec) not in ((), project.sites):
        sites = ", ".join(project.sites)
        raise UsageError(f"a job of project {project.name} has the sites {sites}; remove external.members")
    workloads = workloads_of(built_in_model_name(spec), algorithm_name(spec))
    has_trainer = any(group.trainer for group in spec.client_groups)  # a person at each site decides on code
    if not has_trainer and set(workloads).isdisjoint(project.workloads):
        problem = f"project {project.name} allows {', '.join(project.workloads)}, but not the model {spec.model.name}"
        raise UsageError(f"{problem}; run an analysis of that kind, or ask for an amendment of its workloads")


def _changed_columns(view: ProjectView) -> dict[str, OfferedColumn]:
    """Return the declared columns, by key, for which the sites list other values by now."""
    offered = offered_columns(view.offers, view.project.data)
    changed = {}
    for column in view.project.declared:
        key = name_key(column.name)
        present_values = spellings(all_values(offered.get(key, {})))
        if present_values.keys() != spellings(column.categories).keys():
            changed[key] = column
    return changed


def _as_frozen(offer: SiteOffer | None, project: Project, changed: Mapping[str, OfferedColumn]) -> SiteOffer | None:
    """Describe the project's rows, which stay the same when the site's file changes or disappears."""
    if offer is None or project.data not in offer.data:
        return offer
    data = offer.data[project.data]
    offered = project.declared if data.columns is None else data.columns
    columns = tuple(changed.get(name_key(column.name), column) for column in offered)
    frozen = data.model_copy(update={"columns": columns, "is_unavailable": False})
    return offer.model_copy(update={"data": {project.data: frozen}})
