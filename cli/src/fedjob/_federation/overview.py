"""The sites, data and jobs of a federation as rows of tables, and their changes as lines. Pure."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.admin_api import FederationView, SiteState
from fedjob_protocol._federation.catalogue import Catalogue, OfferedColumn, OfferedDataSet, SiteOffer
from fedjob_protocol._federation.jobs import JobState, Verdict
from fedjob_protocol._federation.obstacles import obstacle_of
from fedjob_protocol._federation.units import offered_columns
from fedjob_protocol._tables.summary import IMAGES, TEXTS

MAX_NAMED: Final = 12
_STATES: Final = {
    SiteState.LISTED: "needs an invitation",
    SiteState.INVITED: "is invited",
    SiteState.CONNECTED: "is connected",
    SiteState.ABSENT: "is not connected",
    SiteState.LEFT: "has left",
}


def by_finding(findings: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the names of the sites that share each finding, given pairs of site and finding."""
    found: dict[str, list[str]] = {}
    for site, finding in dict.fromkeys(findings):
        found.setdefault(finding, []).append(site)
    return {finding: shortened(sites, MAX_NAMED) for finding, sites in found.items()}


def data_names(catalogue: Catalogue) -> list[str]:
    """Return the names of the data sets that any site offers."""
    return sorted({name for offer in catalogue.sites.values() if offer for name in offer.data})


def site_rows(view: FederationView, catalogue: Catalogue) -> list[dict[str, Any]]:
    """Return a row for each site."""
    return [
        {
            "site": site.name,
            "state": str(site.state),
            "confirmed": site.has_confirmed,
            "version": site.version,
            "last contact": site.last_contact and site.last_contact.replace(microsecond=0),
            "data": ", ".join(_sized(*item) for item in offer.data.items()) if offer else None,
        }
        for site in view.sites
        for offer in [catalogue.sites.get(site.name)]
    ]


def _sized(name: str, data: OfferedDataSet) -> str:
    if data.is_unavailable:
        return f"{name} (unavailable)"
    if data.format in (IMAGES, TEXTS):
        return f"{name} (about {data.rows} {data.format})" if data.rows else f"{name} ({data.format})"
    return f"{name} (about {data.rows} rows)" if data.rows else name


def column_rows(catalogue: Catalogue) -> list[dict[str, Any]]:
    """Return a row for each column, or several if its sites describe it differently."""
    rows = []
    for data in data_names(catalogue):
        for parts in offered_columns(catalogue.sites, data).values():
            alike: dict[OfferedColumn, list[str]] = {}
            for site, part in parts.items():
                alike.setdefault(part, []).append(site)
            rows += [
                {"data": data, "column": part.name, **part.model_dump(mode="json", exclude={"name"}), "sites": sites}
                for part, sites in alike.items()
            ]
    return rows


def term_lines(catalogue: Catalogue) -> list[str]:
    """Say what the sites allow and demand."""
    terms = by_finding((site, term) for site, offer in catalogue.sites.items() for term in _terms(offer))
    return [f"{term} ({sites})" for term, sites in sorted(terms.items())]


def _terms(offer: SiteOffer | None) -> Iterator[str]:
    if offer is None:
        yield "no offer yet"
        return
    demands = ["secure aggregation"] * offer.requires_secure_aggregation
    demands += [f"differential privacy for {name}" for name, data in offer.data.items() if data.requires_record_privacy]
    lists = {
        "trainers": offer.trainers,
        "bases": offer.bases or (),
        **{f"classes of {name}": data.classes or () for name, data in offer.data.items()},
        **{f"label of {name}": [data.label] for name, data in offer.data.items() if data.label},
        "algorithms": offer.algorithms,
        "approval": [offer.approval],
        "allows": [*["code"] * offer.accepts_code, *offer.allow, *offer.consents],
        "demands": demands,
    }
    yield from (f"{title}: {shortened(names, 30)}" for title, names in lists.items() if names)


def job_lines(view: FederationView) -> Iterator[str]:
    """Yield each job, with the verdicts of its sites; of one that has ended, only those against it."""
    for job in view.jobs:
        yield f"{job.name} ({job.uid[:8]}): {job.state}, announced {job.announced_at:%Y-%m-%d %H:%M} UTC"
        is_open = job.state in (JobState.ACTIVE, JobState.PAUSED)
        told = [site for site in job.sites if is_open or site.verdict in (Verdict.REJECTED, Verdict.REFUSED)]
        verdicts = by_finding((site.name, obstacle_of(site) or "approved") for site in told)
        yield from (f"  {sites}: {verdict}" for verdict, sites in verdicts.items())


def changes(before: FederationView, now: FederationView) -> Iterator[str]:
    """Yield the joins, departures and other news between two views."""
    known = {site.name: site for site in before.sites}
    for site in now.sites:
        earlier = known.pop(site.name, None)
        if site.state is not SiteState.LEFT and site.key and site.key != (earlier and earlier.key):
            yield f"{site.name} {'has a new key' if earlier and earlier.key else 'has joined'}"
        elif site.state is not (earlier and earlier.state):
            yield f"{site.name} {_STATES[site.state]}"
        if site.has_confirmed and not (earlier and earlier.has_confirmed):
            yield f"{site.name} has confirmed the keys"
    yield from (f"{name} is removed" for name in known)
    states = {job.uid: job.state for job in before.jobs}
    yield from (f"job {job.name} ({job.uid[:8]}): {job.state}" for job in now.jobs if states.get(job.uid) != job.state)


def next_steps(view: FederationView, where: str = "", catalogue: Catalogue | None = None) -> Iterator[str]:
    """Yield what the coordinator can do now; ``where`` has the options that select a cluster."""

    def names(*states: SiteState) -> list[str]:
        return [site.name for site in view.sites if site.state in states]

    joined = names(SiteState.CONNECTED, SiteState.ABSENT)
    if (listed := names(SiteState.LISTED)) or not (joined or names(SiteState.INVITED)):
        yield f"invite sites: fedjob federation invite {view.name} {' '.join(listed) or 'SITE…'}{where}"
    if invited := names(SiteState.INVITED):
        yield f"wait for {shortened(invited, MAX_NAMED)} to join"
    elif doubting := [site.name for site in view.sites if site.name in joined and not site.has_confirmed]:
        steps = "compare `fedjob-client keys` with the other sites, and to run `fedjob-client confirm CODE`"
        yield f"for secure aggregation, ask {shortened(doubting, MAX_NAMED)} to {steps}"
    offers = filter(None, catalogue.sites.values()) if catalogue else ()
    formats = {name: data.format for offer in offers for name, data in offer.data.items()}
    examples = [name for name, reader in formats.items() if reader in (IMAGES, TEXTS)]
    if joined and (not examples or len(examples) < len(formats)):
        yield f"draft a job: fedjob init --federation {view.name} --formula 'OUTCOME ~ COLUMN + …'{where}"
    if examples:
        yield f"fine-tune a model: fedjob init --federation {view.name} --data {examples[0]} --base NAME{where}"
