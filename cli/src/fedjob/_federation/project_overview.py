"""Describe researchers, projects and their analyses as rows of tables and lines of text. Nothing here does I/O."""

from collections.abc import Iterable, Iterator
from typing import Any

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.obstacles import project_obstacles
from fedjob_protocol._federation.project_api import ProjectSummary, ProjectView, RequestView, ResearcherView
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._tables.keys import name_key


def researcher_lines(researchers: Iterable[ResearcherView]) -> Iterator[str]:
    """Yield each researcher with their state."""
    for researcher in researchers:
        if researcher.key:
            yield f"{researcher.name}: has logged in"
        elif researcher.invited_until:
            yield f"{researcher.name}: is invited until {researcher.invited_until:%Y-%m-%d}"
        else:
            yield f"{researcher.name}: needs a new invitation"


def project_lines(projects: Iterable[ProjectSummary]) -> Iterator[str]:
    """Yield each project, with the sites that keep it from running analyses."""
    for project in projects:
        if project.has_ended:
            yield f"{project.name}: has ended"
            continue
        names = [f"{name} (key withdrawn)" if name in project.removed else name for name in project.researchers]
        yield f"{project.name}: revision {project.revision}, until {project.until}, for {shortened(names, 10)}"
        approved = f"{shortened([site.name for site in project.sites], 10)}: approved"
        for line in project_obstacles(project.name, project.sites) or [approved]:
            yield f"  {line}"


def project_site_rows(view: ProjectView) -> list[dict[str, Any]]:
    """Return a row for each site of a project."""
    rows = []
    for site in view.sites:
        offer = view.offers.get(site.name)
        data = offer.data.get(view.project.data) if offer else None
        rows.append(
            {
                "site": site.name,
                "state": "Ended" if view.has_ended else str(site.verdict),
                "connected": site.is_connected,
                "offered_rows": data.rows if data else None,
                "message": site.message,
            }
        )
    return rows


def project_column_rows(view: ProjectView) -> list[dict[str, Any]]:
    """Return a row for each column of a project, with each site's rounded percentage of missing values."""
    complete = set(map(name_key, view.project.complete))
    missing = {site.name: {name_key(name): share for name, share in site.missing.items()} for site in view.sites}
    return [
        {
            "column": column.name,
            **column.model_dump(mode="json", exclude={"name"}),
            "complete": name_key(column.name) in complete,
            **{f"missing_{site}": shares.get(name_key(column.name)) for site, shares in missing.items()},
        }
        for column in view.project.declared
    ]


def gap_notes(project: Project) -> Iterator[str]:
    """Yield what it costs that some columns are not in ``complete``."""
    complete = set(map(name_key, project.complete))
    protected = {key for model in project.protected_models for key in model} - complete
    if protected:
        yield (
            f"where few patients of a site lack {shortened(sorted(protected), 10)}, a new cohort leaves them out, so "
            "that the listed models can run; keepIncomplete: true keeps them"
        )
    if others := [name for name in project.columns if name_key(name) not in complete | protected]:
        yield (
            f"complete lacks {shortened(others, 10)}. If a few patients have no value in such a column, a model with "
            "it can be refused, or make later models fail. List the columns of the planned models there, above all the "
            "outcomes; that is possible only before the first analysis"
        )


def listed_rows(project: Project) -> list[dict[str, Any]]:
    """Return a row for each analysis in a project's file."""
    rows = []
    for entry in project.analyses:
        settings = entry.model_dump(mode="json", by_alias=True, exclude_defaults=True, exclude={"name"})
        rows.append({"name": entry.name, "analysis": "; ".join(f"{key}: {value}" for key, value in settings.items())})
    return rows


def analysis_row(request: RequestView) -> dict[str, Any]:
    """Return the row of an analysis."""
    return {
        "number": request.number,
        "asked_at": request.received_at.replace(microsecond=0),
        "researcher": request.researcher,
        "analysis": request.title,
        "exception": request.exception,
        "state": str(request.state),
        "message": request.failure.message if request.failure else "; ".join(request.waits_for),
    }
