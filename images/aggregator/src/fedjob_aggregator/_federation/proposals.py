"""Turn a coordinator's proposal into the project that the sites approve. Everything here is pure.

The proposal is first compared with the catalogue, so that no steward is asked to approve a project that cannot work.
Columns are matched by key.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final

from fedjob_aggregator._federation.membership import Membership
from fedjob_aggregator._federation.projects import HubProject
from fedjob_protocol._codes.errors import ErrorCode, Refusal, shortened, with_close_match
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.entry_problems import entry_problems
from fedjob_protocol._federation.projects import COORDINATOR, MAX_PROJECT_BYTES, Project, Proposal
from fedjob_protocol._federation.units import offered_columns
from fedjob_protocol._federation.workload import table_analyses
from fedjob_protocol._registry.builtin import WORKLOAD_OF_ALGORITHM
from fedjob_protocol._registry.workloads import MissingWorkloadError, is_installed, require_built_in
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import TABLE

MAX_SHOWN: Final = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class Consortium:
    """The facts of a federation that a proposal is compared with."""

    name: str
    offers: Mapping[str, SiteOffer | None]
    """For each site that has joined, in their order."""
    researchers: Membership
    coordinator_key: str
    has_results: bool
    """True if an analysis of the proposal's project is complete."""
    invited: tuple[str, ...]
    """All sites, also those that have yet to join."""


def proposed(proposal: Proposal, before: HubProject | None, consortium: Consortium, now: datetime) -> HubProject:
    """Return a new project, or the amendment of the one ``before``; that same object if nothing has changed.

    Raises:
        Refusal: With the proposal's problems, each after the name of its field.
    """
    try:
        require_built_in(TABLE)
    except MissingWorkloadError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, f"the hub cannot run projects: {error}") from None
    sites = _sites(proposal, before, consortium)
    problems = [
        *_own_problems(proposal, now),
        *_researcher_problems(proposal, consortium),
        *_catalogue_problems(proposal, sites, consortium),
    ]
    if before:
        problems += _amendment_problems(proposal, sites, before, now)
    if before and before.agreed and consortium.has_results:
        problems += _sample_problems(proposal, before.agreed)
    if problems:
        raise Refusal(ErrorCode.BAD_REQUEST, shortened(problems, MAX_SHOWN, ". "))

    document = _document(proposal, sites, consortium)
    joined = consortium.researchers.joined
    since = {name: joined[name].since for name in proposal.researchers if name != COORDINATOR}
    if before is None:
        return HubProject(document=document, changed_at=now, since=since)
    revision = before.document.revision
    if document.model_copy(update={"revision": revision}) == before.document and since == before.since:
        return before
    former = tuple(name for name in (*before.document.researchers, *before.former) if name not in document.keys)
    amendment = document.model_copy(update={"revision": revision + 1})
    return replace(before, document=amendment, changed_at=now, since=since, former=former, answers={})


def _sites(proposal: Proposal, before: HubProject | None, consortium: Consortium) -> tuple[str, ...]:
    """Return the project's sites. A site that has joined since the first proposal is not added by default."""
    if before and (not proposal.sites or set(proposal.sites) == set(before.document.sites)):
        return before.document.sites
    return proposal.sites or tuple(consortium.offers)


def _document(proposal: Proposal, sites: tuple[str, ...], consortium: Consortium) -> Project:
    keys = {name: enrolment.key for name, enrolment in consortium.researchers.joined.items()}
    keys[COORDINATOR] = consortium.coordinator_key
    offered = offered_columns({site: consortium.offers[site] for site in sites}, proposal.data)
    document = Project(
        **proposal.model_dump(exclude={"sites"}),
        sites=sites,
        hub=consortium.researchers.hub,
        revision=1,
        keys={name: keys[name] for name in proposal.researchers},
        declared=table_analyses().declared(proposal.columns, offered),
    )
    if len(document.model_dump_json().encode()) > MAX_PROJECT_BYTES:
        problem = f"columns: with their categories, they take more than {MAX_PROJECT_BYTES} bytes"
        raise Refusal(ErrorCode.TOO_LARGE, f"{problem}; list fewer")
    return document


def _own_problems(proposal: Proposal, now: datetime) -> Iterator[str]:
    """Yield the problems that do not depend on the federation."""
    if not proposal.purpose.strip():
        yield "purpose: is empty; say which question the project is to answer"
    for field in ("researchers", "sites", "workloads"):
        yield from _repetitions(field, getattr(proposal, field))
    yield from _repetitions("columns", [name_key(name) for name in proposal.columns])
    yield from table_analyses().sample_problems(proposal.columns, proposal.complete, proposal.subset)
    for workload in proposal.workloads:
        if workload not in (usable := _table_workloads()):
            yield f"workloads: {workload!r} cannot run in a project; use {' or '.join(usable)}"
    for entry in proposal.analyses:
        yield from (f"analyses: {entry.name!r}: {problem}" for problem in entry_problems(entry, proposal))
    if proposal.until < now.astimezone(UTC).date():
        yield f"until: {proposal.until} is in the past; name the project's last day"


def _table_workloads() -> list[str]:
    """Return the installed workloads whose jobs read a table. Each has an algorithm, which a researcher asks for."""
    return sorted(filter(is_installed, WORKLOAD_OF_ALGORITHM.values()))


def _repetitions(field: str, names: Collection[str]) -> Iterator[str]:
    for name, count in Counter(names).items():
        if count > 1:
            yield f"{field}: {name!r} is listed twice; remove one"


def _researcher_problems(proposal: Proposal, consortium: Consortium) -> Iterator[str]:
    researchers = consortium.researchers
    for name in proposal.researchers:
        if name == COORDINATOR or name in researchers.joined:
            continue
        if name in researchers.sites:
            remedy = (
                f"the sites approve their key, so wait until they have run `fedjob federation login {name}.invitation`"
            )
            yield f"researchers: {name} has not logged in yet; {remedy}"
        else:
            remedy = f"run `fedjob federation invite {consortium.name} --researcher {name}`"
            yield f"researchers: {name} is not invited; {with_close_match(name, researchers.sites, remedy)}"


def _catalogue_problems(proposal: Proposal, sites: tuple[str, ...], consortium: Consortium) -> Iterator[str]:
    if not sites:
        remedy = f"run `fedjob federation invite {consortium.name} SITE…`"
        if consortium.invited:
            remedy = (
                f"wait for {shortened(consortium.invited, MAX_SHOWN)} to run `fedjob-client join` with the invitation"
            )
        yield f"sites: none has joined yet; {remedy}"
        return
    sites_by_problem: dict[tuple[str, str], list[str]] = {}
    for site in sites:
        if found := _offer_problem(site, proposal.data, consortium):
            sites_by_problem.setdefault(found, []).append(site)
    for (field, problem), names in sites_by_problem.items():
        yield f"{field}: {shortened(names, MAX_SHOWN)}: {problem}"
    if sites_by_problem:
        return
    offered = offered_columns({site: consortium.offers[site] for site in sites}, proposal.data)
    yield from table_analyses().column_problems(proposal.columns, offered, sites)


def _offer_problem(site: str, data: str, consortium: Consortium) -> tuple[str, str] | None:
    """Return the field at fault and its problem, unless the site offers the table with its columns."""
    if site not in consortium.offers:
        return "sites", f"not joined; the federation has {shortened(list(consortium.offers), 20) or 'no sites'}"
    offer = consortium.offers[site]
    if offer is None:
        return "sites", "no offer published yet; wait until the site's agent runs"
    if data not in offer.data:
        names = shortened(list(offer.data), MAX_SHOWN) or "nothing"
        return "data", f"{data!r} is not on offer, but {names}; correct the name, or list other sites"
    if offer.data[data].format not in (None, TABLE):
        return "data", f"{data!r} has the format {offer.data[data].format}; a project needs a {TABLE}"
    if offer.data[data].columns is None:
        return "data", f"the offer of {data!r} lists no columns; ask the site to add them to its policy"
    return None


def _amendment_problems(proposal: Proposal, sites: tuple[str, ...], before: HubProject, now: datetime) -> Iterator[str]:
    remedy = "propose a project of another name"
    if before.has_ended(now):
        yield f"name: {before.name} has ended, and its sites delete their rows; {remedy}"
    elif sites != before.document.sites:
        # The difference between totals with and without a site is that site's own sum.
        yield f"sites: an amendment cannot change them from {shortened(before.document.sites, 20)}; {remedy}"
    elif proposal.data != before.document.data:
        yield f"data: an amendment cannot change it from {before.document.data}; {remedy}"


def _sample_problems(proposal: Proposal, agreed: Project) -> Iterator[str]:
    """Yield the changes that each site refuses once it has sent sums."""
    problem = "cannot change after the first analysis, since the difference between two samples could show patients"
    instead = "give single analyses a subset"
    if set(map(name_key, proposal.complete)) != set(map(name_key, agreed.complete)):
        yield f"complete: {problem}; keep [{shortened(agreed.complete, 20)}], and {instead}"
    if proposal.subset != agreed.subset:
        remedy = f"keep {agreed.subset!r}" if agreed.subset else "remove it"
        yield f"subset: {problem}; {remedy}, and {instead}"
    if agreed.refresh and (proposal.refresh is None or proposal.refresh < agreed.refresh):
        yield f"refresh: cannot go back; keep {agreed.refresh}, or name a later day"
