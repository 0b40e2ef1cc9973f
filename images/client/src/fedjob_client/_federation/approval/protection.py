"""Decide with which keys a job may run, or whether it may run without secure sums. Pure."""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from fedjob_client._federation.trust import KeyTrust
from fedjob_client._policy.policy import Allowance, Required, SecureRule
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.keys import KeyList
from fedjob_protocol._privacy.settings import MAX_PARTIES, MIN_PARTIES, secure_aggregation
from fedjob_protocol.aggregator_api import Weighting

_UNCONFIRMED: Final = "the site has yet to compare the code of `fedjob-client keys`, and run `fedjob-client confirm`"


@dataclass(frozen=True, slots=True, kw_only=True)
class Protection:
    """The fields of a mandate that follow from the keys."""

    rule: SecureRule | None = None
    waives_secure_sums: bool = False
    awaited: str | None = None
    """Set if the job has to wait, with the reason."""


def protection(
    analysis: JobScope, required: Required, trust: KeyTrust, announced: str, pinned: str | None
) -> Protection:
    """Return a job's protection, given the digests of the hub's list for it and of the one that it has started with.

    Raises:
        RefusedError: No confirmation would let it run.
    """
    is_secure = secure_aggregation(analysis.config.privacy) is not None
    if is_secure and (analysis.config.model.exclude or analysis.config.traits.keeps_memory):
        found = "a server could spoil the layers or the memory that a site's peers keep, and so know their updates"
        raise _refused(f"{found}; remove model.exclude, and use a strategy without memory")
    if (written := required.secure_aggregation) and is_secure:
        lacking = ["some of the listed parties"] if len(analysis.sites) < len(written.parties) else []
        _allowances(analysis, lacking, written.allow)
    if written or not (is_secure or required.federation_rule):
        return Protection()
    keys = _list_of(trust, announced, pinned)
    return _secure(analysis, required, trust, keys) if is_secure else _plain(analysis, trust, keys)


def _list_of(trust: KeyTrust, announced: str, pinned: str | None) -> KeyList | None:
    """Return the list of a job; ``None`` if the site has yet to get it."""
    if pinned not in (None, announced):
        raise _refused("the job has started here with another list of keys, and keeps that; start a new job")
    if trust.newest and trust.newest.digest == announced:
        return trust.newest
    if pinned and pinned not in trust.accepted:
        raise _refused("the site no longer trusts the list of keys that the job has started with; start a new job")
    if not pinned and trust.newest and announced in trust.accepted:  # it may have a key that was stolen since
        raise _refused("the list of keys has changed before this analysis started here; start a new job")
    return trust.accepted[pinned] if pinned else None


def _secure(analysis: JobScope, required: Required, trust: KeyTrust, keys: KeyList | None) -> Protection:
    parties = keys.parties if keys else {}
    if len(analysis.sites) < MIN_PARTIES or len(parties) > MAX_PARTIES:
        found = f"secure aggregation needs {MIN_PARTIES} to {MAX_PARTIES} sites"
        raise _refused(f"{found}; change their number, or remove spec.privacy.secureAggregation")
    lacking, demand = [name for name in parties if name not in analysis.sites], required.federation_rule
    allow = _allowances(analysis, lacking, demand.allow if demand else None)
    absent = [name for name in analysis.sites if name not in parties]
    if keys and absent and len(analysis.sites) - len(absent) < max(analysis.min_sites, MIN_PARTIES):
        return Protection(awaited=f"the list of keys lacks {shortened(absent, 5)}, who must join first")
    if keys is None or keys.digest not in trust.accepted:
        return Protection(awaited=_UNCONFIRMED)
    return Protection(rule=SecureRule.model_validate({"parties": parties, "allow": allow}))


def _allowances(analysis: JobScope, lacking: list[str], allowed: Collection[Allowance] | None) -> tuple[Allowance, ...]:
    """Return ``allow`` for a job's rule. A site without a demand allows what the job needs."""
    needs: dict[Allowance, str] = {}
    if lacking:
        found = f"the job leaves out {shortened(lacking, 5)}, whose sums a second job with all sites would show"
        needs[Allowance.CHANGING_ROSTER] = f"{found}; let all sites take part"
    elif analysis.is_sampled or analysis.min_sites < len(analysis.sites):
        found = "a round may do without some sites, whose sums the difference of two totals would show"
        needs[Allowance.CHANGING_ROSTER] = f"{found}; let every round wait for all sites"
    if analysis.weighting is not Weighting.UNIFORM and analysis.config.traits.trains:
        needs[Allowance.UNEQUAL_WEIGHTS] = "the sites would have different weights; set strategy.weighting: Uniform"
    for allowance, problem in needs.items():
        if allowed is not None and allowance not in allowed:
            raise _refused(f"{problem}, or add `allow: [{allowance}]` to this rule at all sites")
    return tuple(needs if allowed is None else allowed)


def _plain(analysis: JobScope, trust: KeyTrust, keys: KeyList | None) -> Protection:
    sites = {*analysis.sites, *(keys.parties if keys else ())}
    if len(sites) >= MIN_PARTIES:
        raise _refused("the job has no secure aggregation; add spec.privacy.secureAggregation")
    is_agreed = keys and keys.digest in trust.without_secure_sums and sites == {*keys.parties}
    consent = f"secure aggregation cannot hide two sites; {_UNCONFIRMED} with --without-secure-aggregation"
    return Protection(waives_secure_sums=True, awaited=None if is_agreed else consent)


def _refused(problem: str) -> RefusedError:
    return RefusedError(f"require.secureAggregation: {problem}")
