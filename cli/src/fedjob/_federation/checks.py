"""Compare a job with its federation's catalogue, before any site is asked to approve it.

Drafting, validating, running and submitting a job all use this comparison. An *error*, such as a missing column, always
stops the job. A *refusal* is what a site's policy is expected to answer; it is only a warning if the job can run
without that site.
"""

from collections.abc import Iterable, Sequence

from fedjob._cluster.code.packing import sendable_to_sites
from fedjob._errors import ManifestError
from fedjob._federation.findings import MAX_NAMED, Findings, finding_lines
from fedjob._federation.policy_checks import refusals, roster_refusal, sum_refusals
from fedjob._local.code import Code
from fedjob._manifest.reading import check_document, with_layout
from fedjob._manifest.request import Offers
from fedjob._manifest.workload import drafting_of
from fedjob._observer import inform, warn
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import federation_group, federation_of, is_secure, min_sites, sites_of
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.parameters import builtin_problems
from fedjob_operator._validation.privacy import privacy_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.analyses import is_analysis
from fedjob_protocol._federation.catalogue import ApprovalMode
from fedjob_protocol._federation.units import offered_columns
from fedjob_protocol._policy.script_commands import listed_entry
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol._tables.summary import TABLE


class CatalogueComparison:
    """A job beside the offers of its sites. Raises `ManifestError` if the job has unknown sites, or too few.

    Attributes:
        job: The job, with its sites listed as members.
        config: The settings that the first site would get.
        offers: The offers of the job's sites that have joined.
        columns: Their columns in the job's data set, by normalised name and then by site.
        awaited: The job's sites that have yet to join.
    """

    def __init__(self, job: FederatedJob, offers: Offers) -> None:
        group_index = job.spec.client_groups.index(federation_group(job.spec))
        self._field = f"spec.clientGroups[{group_index}].external"
        sites = list(sites_of(job.spec) or offers)  # a job that lists no members has all sites
        if problem := _unknown_sites(federation_of(job.spec), sites, offers):
            raise ManifestError([Problem(self._field, problem)])
        document = dump(job)
        document["spec"]["clientGroups"][group_index]["external"]["members"] = sites
        self.job = with_layout(check_document(document))
        first_client = self.job.status.layout[group_index].first
        self.config = client_config(self.job, role=PodRole.CLIENT, index=first_client)
        joined = {site: offer for site, offer in offers.items() if offer}
        self.offers = {site: joined[site] for site in sites if site in joined}
        self.columns = offered_columns(self.offers, self.config.data.name)
        self.awaited = [site for site in sites if site not in joined]
        self._left_out = [site for site in joined if site not in sites]
        # The job's workload adds checks. A script may use tables or classes too, which the sites then describe.
        offered = (offer.data.get(self.config.data.name) for offer in self.offers.values())
        is_described = any(data and (data.columns or data.classes or data.label) for data in offered)
        self._drafting = drafting_of(self.job.spec, TABLE if is_described else None)

    def classes_to_send(self, code: Code, *, is_wanted: bool | None = None) -> list[str]:
        """Return the user's classes and script that the sites run; by default none if all sites have them."""
        classes = sendable_to_sites(self.job, code)
        if is_wanted is None:
            is_wanted = self._needs_code(classes)
        return classes if is_wanted else []

    def _needs_code(self, classes: Sequence[str]) -> bool:
        for offer in self.offers.values():
            installed = {*map(listed_entry, offer.trainers), *offer.algorithms}
            if not installed.issuperset(classes):
                return True
        # A site that joins later may lack the classes, so they are sent unless another site would refuse that.
        return bool(self.awaited) and all(offer.accepts_code for offer in self.offers.values())

    def check_columns(self) -> None:
        """Raise `ManifestError` unless all sites have the job's columns, and describe them alike."""
        self._raise_for(self._drafting.catalogue_errors(self.config, self.offers))

    def check(self, sent: Sequence[str] = (), *, is_draft: bool = False) -> list[str]:
        """Return warnings, or raise `ManifestError` if the job cannot run.

        Args:
            sent: The classes whose code the job brings.
            is_draft: Only warn if sites would refuse secure aggregation without the rest of the federation.
        """
        spec = self.job.spec
        if problems := list(privacy_problems(spec, is_packed_later=True)):
            raise ManifestError(problems)
        expected_refusals = list(self._refusals(sent))
        errors = list(self._drafting.catalogue_errors(self.config, self.offers))
        warnings = [*self._drafting.catalogue_warnings(self.config, self.offers), *self._unavailable_data()]
        if is_draft:
            warnings += self._roster_refusals()
        else:
            expected_refusals += self._roster_refusals()
        refusing_sites = {site for site, _ in expected_refusals}
        willing_sites = len(sites_of(spec)) - len(refusing_sites)
        if willing_sites < min_sites(spec):
            errors = [*expected_refusals, *errors]
        self._raise_for(errors)
        if problems := self._drafting.catalogue_problems(self.config, self.columns):
            raise ManifestError(problems)
        return finding_lines([*expected_refusals, *warnings])

    def notes(self) -> list[str]:
        """Return a note on the sites that could not be checked, if there are any."""
        if not self.awaited:
            return []
        plan = "waits for" if len(self.offers) < min_sites(self.job.spec) else "may run without"
        return [f"yet to join: {shortened(self.awaited, MAX_NAMED)}; the job {plan} them, and their data are unchecked"]

    def approval_notes(self) -> list[str]:
        """Return a note on the sites that ask a person about an analysis, although they may train without asking."""
        if not is_analysis(self.config):
            return []
        project = self.config.project
        asking = [
            site
            for site, offer in self.offers.items()
            if not offer.trusts_researchers or (offer.approval is ApprovalMode.ASK and not project)
        ]
        unless = f"{project} lists it" if project else "the site has approved it in advance"
        return [f"{shortened(asking, MAX_NAMED)}: this analysis waits for a person, unless {unless}"] if asking else []

    def _refusals(self, sent: Sequence[str]) -> Findings:
        spec = self.job.spec
        federation_size = len(sites_of(spec)) + len(self._left_out)
        can_hide = federation_size >= MIN_PARTIES  # with fewer sites, secure aggregation hides nothing
        for site, offer in self.offers.items():
            found = (*refusals(self.config, offer, sent, can_hide=can_hide), *sum_refusals(spec, self.config, offer))
            yield from ((site, refusal) for refusal in found)
        if is_secure(spec):
            yield from self._differing_allowances()

    def _differing_allowances(self) -> Findings:
        """Yield all sites that demand secure aggregation, unless they allow the same exceptions to it."""
        allowances = {
            site: frozenset(offer.allow) for site, offer in self.offers.items() if offer.requires_secure_aggregation
        }
        if len(set(allowances.values())) < 2:
            return
        for site, allowed in allowances.items():
            listed = ", ".join(sorted(allowed))
            yield site, f"require.secureAggregation has `allow: [{listed}]`; ask the sites to agree on one list"

    def _unavailable_data(self) -> Findings:
        name = self.config.data.name
        for site, offer in self.offers.items():
            if name in offer.data and offer.data[name].is_unavailable:
                yield site, f"the data {name!r} are unavailable; ask the site to restore or repair its file"

    def _roster_refusals(self) -> Findings:
        """Yield the sites that refuse secure aggregation while the job leaves out others of the federation."""
        if not is_secure(self.job.spec):
            return
        for site, offer in self.offers.items():
            if refusal := roster_refusal(offer, self._left_out):
                yield site, refusal

    def _raise_for(self, findings: Iterable[tuple[str, str]]) -> None:
        if lines := finding_lines(findings):
            raise ManifestError(Problem(self._field, line) for line in lines)


def _unknown_sites(federation: str | None, sites: Sequence[str], offers: Offers) -> str | None:
    """Return a message if a job has no sites, or some that its federation lacks."""
    unknown = [site for site in sites if site not in offers]
    if sites and not unknown:
        return None
    lack = f"no site {unknown[0]}, only {shortened(list(offers), MAX_NAMED)}" if offers else "no sites"
    to_invite = " ".join(unknown) or "SITE…"
    return f"{federation} has {lack}; invite with: fedjob federation invite {federation} {to_invite}"


def check_offers(job: FederatedJob, offers: Offers, code: Code, *, sends_code: bool | None = None) -> bool:
    """Check a job, report warnings, and return whether its sites get code.

    For a user's algorithm, ``spec.strategy.traits`` has to be filled in already.
    """
    if problems := list(builtin_problems(job.spec)):
        raise ManifestError(problems)
    comparison = CatalogueComparison(job, offers)
    sent = comparison.classes_to_send(code, is_wanted=sends_code)
    for line in comparison.check(sent):
        warn(f"warning: {line}")
    for line in (*comparison.notes(), *comparison.approval_notes()):
        inform(f"note: {line}")
    return bool(sent)
