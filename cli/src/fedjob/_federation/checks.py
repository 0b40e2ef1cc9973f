"""Check a job against the catalogue, before any site is asked to approve it."""

from collections.abc import Iterable, Mapping, Sequence
from typing import TypeAlias

from fedjob._cluster.code.packing import site_modules
from fedjob._cluster.code.selection import module_paths
from fedjob._errors import ManifestError
from fedjob._federation.column_checks import Findings, column_errors, column_warnings, lacking_declarations
from fedjob._federation.overview import MAX_NAMED, by_finding
from fedjob._federation.policy_checks import refusals, roster_refusal, sum_refusals
from fedjob._local.code import Code
from fedjob._manifest.reading import check_document, with_layout
from fedjob._observer import inform, warn
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import federation_group, federation_of, is_secure, min_sites, sites_of
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.privacy import privacy_problems
from fedjob_operator._validation.rules import builtin_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_workloads._finetuning.catalogue_checks import example_errors, example_warnings

Offers: TypeAlias = Mapping[str, SiteOffer | None]
"""Of all sites of a federation; ``None`` for one that has yet to join."""


class Fit:
    """A job beside the offers of its sites. Raises `ManifestError` if it has unknown sites, or too few."""

    def __init__(self, job: FederatedJob, offers: Offers) -> None:
        name, place = federation_of(job.spec), job.spec.client_groups.index(federation_group(job.spec))
        self._path, sites = f"spec.clientGroups[{place}].external", [*(sites_of(job.spec) or offers)]
        if (unknown := [site for site in sites if site not in offers]) or not sites:
            found = f"no site {unknown[0]}, only {shortened([*offers], MAX_NAMED)}" if offers else "no sites"
            remedy = f"invite with: fedjob federation invite {name} {' '.join(unknown) or 'SITE…'}"
            raise ManifestError([Problem(self._path, f"{name} has {found}; {remedy}")])
        document = dump(job)
        document["spec"]["clientGroups"][place]["external"]["members"] = sites
        self.job = job = with_layout(check_document(document))
        self.config = client_config(job, role=PodRole.CLIENT, index=job.status.layout[place].first)
        self.offers = {site: offer for site in sites if (offer := offers[site])}
        self.awaited = [site for site in sites if site not in self.offers]
        self._absent = [site for site, offer in offers.items() if offer and site not in sites]

    def classes_to_send(self, code: Code, *, is_wanted: bool | None = None) -> list[str]:
        """Return the classes in the user's code that the sites run; none if they all have them installed."""
        modules, offers = site_modules(self.job), self.offers.values()
        classes = [name for name, own in modules.items() if any(module_paths(code, module) for module in own)]
        if is_wanted is None:
            are_listed = all({*classes} <= {*offer.trainers, *offer.algorithms} for offer in offers)
            is_wanted = not are_listed or (bool(self.awaited) and all(offer.accepts_code for offer in offers))
        return classes if is_wanted else []

    def check_columns(self) -> None:
        """Raise `ManifestError` unless the sites have the job's columns alike."""
        self._refuse(column_errors(self.config, self.offers))

    def check(self, sent: Sequence[str] = (), *, is_draft: bool = False) -> list[str]:
        """Return warnings, or raise `ManifestError` if the job cannot run; ``sent`` are the classes that it brings."""
        spec = self.job.spec
        if problems := [*privacy_problems(spec, is_packed_later=True)]:
            raise ManifestError(problems)
        refused, errors = [*self._refusals(sent)], [*column_errors(self.config, self.offers)]
        errors += example_errors(self.config, self.offers)
        doubts = [*column_warnings(self.config, self.offers), *example_warnings(self.config, self.offers)]
        doubts += self._unavailable_data()
        (doubts if is_draft else refused).extend(self._roster_refusals())
        can_do_without = len(sites_of(spec)) - len(dict(refused)) >= min_sites(spec)
        self._refuse(errors if can_do_without else [*refused, *errors])
        if entries := ", ".join(lacking_declarations(self.config, self.offers)):
            raise ManifestError([Problem("spec.privacy.columns", f"must list all that the study uses; add {entries}")])
        return [f"{sites}: {finding}" for finding, sites in by_finding([*refused, *doubts]).items()]

    def notes(self) -> list[str]:
        """Say which sites could not be checked."""
        plan = "waits for" if len(self.offers) < min_sites(self.job.spec) else "may run without"
        text = f"yet to join: {shortened(self.awaited, MAX_NAMED)}; the job {plan} them, and their data are unchecked"
        return [text] if self.awaited else []

    def _refusals(self, sent: Sequence[str]) -> Findings:
        spec = self.job.spec
        can_hide = len(sites_of(spec)) + len(self._absent) >= MIN_PARTIES
        for site, offer in self.offers.items():
            yield from ((site, text) for text in refusals(spec, self.config, offer, sent))
            yield from ((site, text) for text in sum_refusals(spec, self.config, offer, can_hide=can_hide))
        rules = {site: sorted({*at.allow}) for site, at in self.offers.items() if at.requires_secure_aggregation}
        if is_secure(spec) and len({*map(tuple, rules.values())}) > 1:
            problem = "require.secureAggregation has `allow: [{}]`; ask the sites to agree on one list"
            yield from ((site, problem.format(", ".join(allowed))) for site, allowed in rules.items())

    def _unavailable_data(self) -> Findings:
        name = self.config.data.name
        for site, offer in self.offers.items():
            if name in offer.data and offer.data[name].is_unavailable:
                yield site, f"the data {name!r} are unavailable; ask the site to restore or repair its file"

    def _roster_refusals(self) -> Findings:
        offers = self.offers if is_secure(self.job.spec) else {}
        return ((site, text) for site, offer in offers.items() if (text := roster_refusal(offer, self._absent)))

    def _refuse(self, findings: Iterable[tuple[str, str]]) -> None:
        if found := by_finding(findings):
            raise ManifestError(Problem(self._path, f"{sites}: {finding}") for finding, sites in found.items())


def check_offers(job: FederatedJob, offers: Offers, code: Code, *, sends_code: bool | None = None) -> bool:
    """Check a job with its traits, report the doubts, and return whether its sites get code."""
    if problems := [*builtin_problems(job.spec)]:
        raise ManifestError(problems)
    fit = Fit(job, offers)
    sent = fit.classes_to_send(code, is_wanted=sends_code)
    for line in fit.check(sent):
        warn(f"warning: {line}")
    for line in fit.notes():
        inform(f"note: {line}")
    return bool(sent)
