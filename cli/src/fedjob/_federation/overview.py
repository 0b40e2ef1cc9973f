"""Describe a federation for its coordinator, as rows of tables and lines of text.

``fedjob federation show`` and ``serve``, the federation's page and the class `Federation` present these. The inputs
come from the hub: its view of the states of sites and jobs, and the catalogue. A site has *confirmed* the keys once it
has compared the list of all sites' public keys with the others, which secure aggregation needs. Nothing here does I/O.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from fedjob._federation.findings import MAX_NAMED, by_finding, finding_lines
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.admin_api import FederationView, SiteState
from fedjob_protocol._federation.catalogue import Catalogue, OfferedColumn, OfferedDataSet, SiteOffer
from fedjob_protocol._federation.jobs import JobState, Verdict
from fedjob_protocol._federation.obstacles import obstacle_of
from fedjob_protocol._federation.units import offered_columns
from fedjob_protocol._tables.summary import IMAGES, TEXTS

_STATES: Final = {
    SiteState.LISTED: "needs an invitation",
    SiteState.INVITED: "is invited",
    SiteState.CONNECTED: "is connected",
    SiteState.ABSENT: "is not connected",
    SiteState.LEFT: "has left",
}


def data_names(offers: Mapping[str, SiteOffer | None]) -> list[str]:
    """Return the names of the data sets that any site offers."""
    return sorted(_data_formats(offers))


def _data_formats(offers: Mapping[str, SiteOffer | None]) -> dict[str, str | None]:
    return {name: data.format for offer in offers.values() if offer for name, data in offer.data.items()}


def site_rows(view: FederationView, catalogue: Catalogue) -> list[dict[str, Any]]:
    """Return a row for each site."""
    return [
        {
            "site": site.name,
            "state": str(site.state),
            "confirmed": site.has_confirmed,
            "version": site.version,
            "last contact": site.last_contact.replace(microsecond=0) if site.last_contact else None,
            "data": _offered_data(catalogue.sites.get(site.name)),
        }
        for site in view.sites
    ]


def _offered_data(offer: SiteOffer | None) -> str | None:
    if offer is None:
        return None
    return ", ".join(_name_with_size(name, data) for name, data in offer.data.items())


def _name_with_size(name: str, data: OfferedDataSet) -> str:
    if data.is_unavailable:
        return f"{name} (unavailable)"
    if data.format in (IMAGES, TEXTS):
        return f"{name} (about {data.rows} {data.format})" if data.rows else f"{name} ({data.format})"
    return f"{name} (about {data.rows} rows)" if data.rows else name


def column_rows(catalogue: Catalogue) -> list[dict[str, Any]]:
    """Return a row for each column, or several if its sites describe it differently."""
    rows = []
    for data in data_names(catalogue.sites):
        for column in offered_columns(catalogue.sites, data).values():
            sites_by_description: dict[OfferedColumn, list[str]] = {}
            for site, offered in column.items():
                sites_by_description.setdefault(offered, []).append(site)
            for offered, sites in sites_by_description.items():
                details = offered.model_dump(mode="json", exclude={"name"})
                rows.append({"data": data, "column": offered.name, **details, "sites": sites})
    return rows


def term_lines(catalogue: Catalogue) -> list[str]:
    """Return a line for each thing that sites allow or demand, with the names of these sites."""
    terms = by_finding((site, term) for site, offer in catalogue.sites.items() for term in _terms(offer))
    return [f"{term} ({sites})" for term, sites in sorted(terms.items())]


def _terms(offer: SiteOffer | None) -> list[str]:
    """Return a site's conditions for taking part, as lines such as ``demands: secure aggregation``."""
    if offer is None:
        return ["no offer yet"]
    code = ["code"] if offer.accepts_code else []
    demands = ["secure aggregation"] if offer.requires_secure_aggregation else []
    lists: dict[str, Sequence[str] | None] = {
        "trainers": offer.trainers,
        "bases": offer.bases,
        "algorithms": offer.algorithms,
        "approval": [offer.approval],
        "unlisted analyses": ["as any other job" if offer.trusts_researchers else "wait for a person"],
        "allows": [*code, *offer.allow, *offer.consents],
    }
    for name, data in offer.data.items():
        lists[f"classes of {name}"] = data.classes
        if data.label:
            lists[f"label of {name}"] = [data.label]
        if data.requires_record_privacy:
            demands.append(f"differential privacy for {name}")
    lists["demands"] = demands
    return [f"{title}: {shortened(names, 30)}" for title, names in lists.items() if names]


def job_lines(view: FederationView) -> Iterator[str]:
    """Yield each job with the verdicts of its sites. A job that has ended shows only the verdicts against it."""
    for job in view.jobs:
        yield f"{job.name} ({job.uid[:8]}): {job.state}, announced {job.announced_at:%Y-%m-%d %H:%M} UTC"
        is_open = job.state in (JobState.ACTIVE, JobState.PAUSED)
        shown = [site for site in job.sites if is_open or site.verdict in (Verdict.REJECTED, Verdict.REFUSED)]
        verdicts = [(site.name, obstacle_of(site) or "approved") for site in shown]
        for line in finding_lines(verdicts):
            yield f"  {line}"


def changes(before: FederationView, now: FederationView) -> Iterator[str]:
    """Yield the joins, departures and other news between two views."""
    earlier_keys = {site.name: site.key for site in before.sites}
    earlier_states = {site.name: site.state for site in before.sites}
    had_confirmed = {site.name for site in before.sites if site.has_confirmed}
    for site in now.sites:
        earlier_key = earlier_keys.get(site.name)
        has_new_key = bool(site.key) and site.key != earlier_key
        if has_new_key and site.state is not SiteState.LEFT:
            yield f"{site.name} has a new key" if earlier_key else f"{site.name} has joined"
        elif site.state is not earlier_states.get(site.name):
            yield f"{site.name} {_STATES[site.state]}"
        if site.has_confirmed and site.name not in had_confirmed:
            yield f"{site.name} has confirmed the keys"
    remaining = {site.name for site in now.sites}
    for site in before.sites:
        if site.name not in remaining:
            yield f"{site.name} is removed"
    yield from _project_changes(before, now)
    earlier_job_states = {job.uid: job.state for job in before.jobs}
    for job in now.jobs:
        if job.state != earlier_job_states.get(job.uid):
            yield f"job {job.name} ({job.uid[:8]}): {job.state}"


def _project_changes(before: FederationView, now: FederationView) -> Iterator[str]:
    earlier_keys = {researcher.key for researcher in before.researchers}
    for researcher in now.researchers:
        if researcher.key and researcher.key not in earlier_keys:
            yield f"researcher {researcher.name} has logged in"
    earlier = {(project.name, site.name): site.verdict for project in before.projects for site in project.sites}
    for project in now.projects:
        for site in project.sites:
            is_decision = site.verdict in (Verdict.APPROVED, Verdict.REJECTED, Verdict.REFUSED)
            if is_decision and not project.has_ended and site.verdict is not earlier.get((project.name, site.name)):
                why = f": {site.message}" if site.message else ""
                yield f"{site.name} has {site.verdict.lower()} the project {project.name}{why}"


def next_steps(view: FederationView, where: str = "", catalogue: Catalogue | None = None) -> Iterator[str]:
    """Yield the coordinator's possible next steps; ``where`` has the options that select a cluster."""
    listed = _sites_in(view, SiteState.LISTED)
    invited = _sites_in(view, SiteState.INVITED)
    joined = _sites_in(view, SiteState.CONNECTED, SiteState.ABSENT)
    unconfirmed = [site.name for site in view.sites if site.name in joined and not site.has_confirmed]
    for mismatch, sites in by_finding((site.name, site.mismatch) for site in view.sites if site.mismatch).items():
        yield f"ask {sites} to upgrade: {mismatch}"
    if listed or not (joined or invited):
        yield f"invite sites: fedjob federation invite {view.name} {' '.join(listed) or 'SITE…'}{where}"
    if invited:
        yield f"wait for {shortened(invited, MAX_NAMED)} to join"
    elif unconfirmed:
        steps = "compare `fedjob-client keys` with the other sites, and to run `fedjob-client confirm FINGERPRINT`"
        yield f"for secure aggregation, ask {shortened(unconfirmed, MAX_NAMED)} to {steps}"
    formats = _data_formats(catalogue.sites) if catalogue else {}
    images_and_texts = [name for name, data_format in formats.items() if data_format in (IMAGES, TEXTS)]
    may_have_tables = not images_and_texts or len(images_and_texts) < len(formats)
    if joined and may_have_tables:
        yield f"draft a job: fedjob init --federation {view.name} --formula 'OUTCOME ~ COLUMN + …'{where}"
    if joined and view.researchers and not view.projects:
        yield f"propose a project: fedjob federation propose {view.name} project.yaml{where}"
    if images_and_texts:
        data = images_and_texts[0]
        yield f"fine-tune a model: fedjob init --federation {view.name} --data {data} --base NAME{where}"


def _sites_in(view: FederationView, *states: SiteState) -> list[str]:
    return [site.name for site in view.sites if site.state in states]
