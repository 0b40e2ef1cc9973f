"""Forecast that a site will refuse a job, before the coordinator submits it.

This file has no rules. It passes the site's offer to the rules that the site itself applies, in
`fedjob_protocol._policy`. An offer tells less than a policy, so a site may still refuse a job that passes here.

A *leak* is a setting by which totals could still reveal one site's share, such as a changing roster. A policy can allow
a leak by its name.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from fedjob_operator._api.resolve import is_secure, min_reports, min_sites, num_clients, sites_of, update_weighting
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.offered_terms import offered_terms
from fedjob_protocol._policy.method_rules import code_objections
from fedjob_protocol._policy.rules import objections
from fedjob_protocol._policy.sum_rules import leak_objections, roster_leak, state_objections, training_leak, weight_leak
from fedjob_protocol._policy.terms import Objection
from fedjob_protocol.config import ClientConfig


def refusals(config: ClientConfig, offer: SiteOffer, sent: Sequence[str], *, can_hide: bool) -> Iterator[str]:
    """Yield why a site would refuse a job's code, method or data.

    Args:
        config: The job, as its sites get it.
        offer: The site's entry in the catalogue.
        sent: The classes that the job brings as code.
        can_hide: False if the federation is too small for secure sums, so that its sites may waive them.
    """
    if sent:
        yield from map(_in_words, code_objections(accepts_code=offer.accepts_code))
    # The site's rules as far as its offer tells them. Classes that come as code count as installed.
    terms = replace(
        offered_terms(offer),
        trainers=(*offer.trainers, *sent),
        algorithms=(*offer.algorithms, *sent),
        demands_secure_sums=offer.requires_secure_aggregation and can_hide,
    )
    yield from map(_in_words, objections(config, terms))


def sum_refusals(spec: FederatedJobSpec, config: ClientConfig, offer: SiteOffer) -> Iterator[str]:
    """Yield why a site would refuse the way in which a job adds its secure sums."""
    if not is_secure(spec):
        return
    may_skip_sites = min_reports(spec) < num_clients(spec) or min_sites(spec) < len(sites_of(spec))
    leaks = roster_leak(absent=(), may_skip_sites=may_skip_sites) | weight_leak(config, update_weighting(spec))
    leaks |= training_leak(config)
    yield from map(_in_words, state_objections(config))
    yield from map(_in_words, leak_objections(leaks, _allowed_leaks(offer)))


def roster_refusal(offer: SiteOffer, absent: Sequence[str]) -> str | None:
    """Return why a site would refuse secure sums without the ``absent`` sites of its federation."""
    leaks = roster_leak(absent, may_skip_sites=False)
    objection = next(leak_objections(leaks, _allowed_leaks(offer)), None)
    return _in_words(objection) if objection else None


def _allowed_leaks(offer: SiteOffer) -> Sequence[str] | None:
    return offer.allow if offer.requires_secure_aggregation else None


def _in_words(objection: Objection) -> str:
    if objection.advice:
        return f"{objection.message} ({objection.advice})"
    return objection.message
