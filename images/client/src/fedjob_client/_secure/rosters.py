"""Decide whether a party may mask its input for a roster. Pure."""

from collections.abc import Iterable, Sequence
from itertools import pairwise

from fedjob_client._policy.policy import Allowance, SecureRule
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._privacy.identities import is_signed
from fedjob_protocol._privacy.secure_api import Ready
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol.aggregator_api import SumRule, TrainingReport

MAX_NAMED = 5


def check_roster(roster: Sequence[Ready], own: Ready, least: int) -> None:
    """Raise `RefusedError` unless the roster has this party, and enough others that are ready for the same sum."""
    if problem := _problem(roster, own, least):
        raise RefusedError(f"secureAggregation: the roster is refused: {problem}")


def _problem(roster: Sequence[Ready], own: Ready, least: int) -> str | None:
    if own not in roster:
        return "it lacks the entry that this party has signed"
    if any(first.party >= second.party for first, second in pairwise(roster)):
        return "its parties are not in ascending order"
    if len({each.identity for each in roster}) < len(roster) or len({each.key for each in roster}) < len(roster):
        return "two parties have the same key; each needs a state folder of its own"
    for peer in roster:
        if peer.party != own.party and not is_signed(peer):  # its own entry is compared above
            return f"the signature of party {peer.party} is not valid"
        if (peer.context, peer.attempt) != (own.context, own.attempt):
            return f"party {peer.party} has another job, model, attempt or other settings; use the same version"
    covering = sum(each.has_examples for each in roster)
    return f"it has {covering} parties with examples, but minParties is {least}" if covering < least else None


def check_rule(roster: Sequence[Ready], own: Ready, rule: SecureRule, weights: SumRule | None) -> list[str]:
    """Return the names of the site's peers that hide its input; raise `RefusedError` if its rule needs more."""
    by_key = {each.identity: each for each in roster}
    listed = {name: by_key[key] for name, key in rule.parties.items() if key in by_key}
    if others := [name for name, each in listed.items() if each.terms != own.terms]:
        found = f"{shortened(others, MAX_NAMED)} have another rule, trainer, data name or data parameters"
        raise _refused(f"{found}; all listed sites need the same `require.secureAggregation`, and the same job")
    present = {name: each for name, each in listed.items() if each.has_examples}
    absent = [name for name in rule.parties if name not in present]
    if len(present) < MIN_PARTIES or (absent and Allowance.CHANGING_ROSTER not in rule.allow):
        remedy = "let every round wait for all listed sites, or allow ChangingRoster, which needs three of them"
        found = f"the sum has no examples of {shortened(absent, MAX_NAMED)}"
        if len(listed) < min(len(roster), len(rule.parties)):
            found += ", but a key that this site does not list"
            remedy = "if a site has a new key, get it from that site itself; else let every round wait for all sites"
        raise _refused(f"{found}; {remedy}")
    if weights is not None and Allowance.UNEQUAL_WEIGHTS not in rule.allow:
        # The sum of a peer with weight w is a multiple of w, which the remainder of the total would reveal.
        found_weights = {weights.weight(count) for each in present.values() for count in each.examples.values()}
        if len(found_weights) > 1:
            raise _refused("the sites have different weights; set strategy.weighting: Uniform, or allow UnequalWeights")
    return sorted(present)


def signed_code(reports: Iterable[TrainingReport]) -> tuple[str, ...]:
    """Return `Ready.names` for an update. Parties of release 0.2.0 would refuse a new field, and other terms."""
    return tuple(sorted({f"{part} {value}" for report in reports for part, value in report.code.items()}))


def compare_code(roster: Sequence[Ready], own: Ready, rule: SecureRule) -> dict[str, list[str]]:
    """Return the listed sites by the code that they have signed for an update: ``same``, ``other`` or ``unknown``."""
    signed, sites = {each.identity: each.names for each in roster}, dict[str, list[str]]()
    for name, key in sorted(rule.parties.items()):
        if own.names and key in signed:
            sites.setdefault("same" if signed[key] == own.names else "other" if signed[key] else "unknown", []).append(
                name
            )
    return sites


def _refused(problem: str) -> RefusedError:
    return RefusedError(f"require.secureAggregation: {problem}")
