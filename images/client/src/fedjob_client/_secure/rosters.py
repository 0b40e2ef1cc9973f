"""Decide whether a party of a secure sum may mask its input for a roster. Pure.

The roster, with each party's `Ready`, comes from the server. An input is hidden only by those of honest peers, so a
party checks the roster before it sends anything. `check_roster` applies to every party. It cannot tell whether the
server has invented the peers. `check_rule` can: it applies at a site with a rule.

Everywhere, ``own`` is this party's statement. A statement has the party's lasting public key as ``identity``, a fresh
``key`` for this attempt, and the digests ``context`` and ``terms``.
"""

from collections.abc import Iterable, Sequence
from itertools import pairwise

from fedjob_client._policy.policy import Allowance, SecureRule
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._messages.client_api import NeededPeers
from fedjob_protocol._privacy.identities import is_signed
from fedjob_protocol._privacy.secure_api import Ready
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol.aggregator_api import SumRule, TrainingReport

MAX_NAMED = 5
"""The most sites that a message names."""


def check_roster(roster: Sequence[Ready], own: Ready, least: int) -> None:
    """Raise `RefusedError` unless the roster has this party, and enough others that are ready for the same sum."""
    if problem := _problem(roster, own, least):
        raise RefusedError(f"secureAggregation: the roster is refused: {problem}")


def _problem(roster: Sequence[Ready], own: Ready, min_parties: int) -> str | None:
    if own not in roster:
        return "it lacks the entry that this party has signed"
    if any(first.party >= second.party for first, second in pairwise(roster)):
        return "its parties are not in ascending order"
    identities = {entry.identity for entry in roster}
    keys = {entry.key for entry in roster}
    if len(identities) < len(roster) or len(keys) < len(roster):
        return "two parties have the same key; each needs a state folder of its own"
    for peer in roster:
        if peer.party != own.party and not is_signed(peer):  # its own entry is compared above
            return f"the signature of party {peer.party} is not valid"
        if (peer.context, peer.attempt) != (own.context, own.attempt):
            return f"party {peer.party} has another job, model, attempt or other settings; use the same version"
    with_examples = sum(entry.has_examples for entry in roster)
    if with_examples < min_parties:
        return f"it has {with_examples} parties with examples, but minParties is {min_parties}"
    return None


def check_rule(roster: Sequence[Ready], own: Ready, rule: SecureRule, weights: SumRule | None) -> list[str]:
    """Return the names of the site's peers that hide its input; raise `RefusedError` if its rule needs more."""
    by_identity = {entry.identity: entry for entry in roster}
    listed = {name: by_identity[identity] for name, identity in rule.parties.items() if identity in by_identity}
    differing = [name for name, entry in listed.items() if entry.terms != own.terms]
    if differing:
        problem = f"{shortened(differing, MAX_NAMED)} have another rule, trainer, data name or data parameters"
        raise _refused(f"{problem}; all listed sites need the same `require.secureAggregation`, and the same job")

    present = {name: entry for name, entry in listed.items() if entry.has_examples}
    absent = [name for name in rule.parties if name not in present]
    needs_all = Allowance.CHANGING_ROSTER not in rule.allow
    if len(present) < MIN_PARTIES or (absent and needs_all):
        remedy = "let every round wait for all listed sites, or allow ChangingRoster, which needs three of them"
        problem = f"the sum has no examples of {shortened(absent, MAX_NAMED)}"
        has_unlisted_key = len(listed) < len(roster)
        lacks_listed_key = len(listed) < len(rule.parties)
        if has_unlisted_key and lacks_listed_key:
            problem += ", but a key that this site does not list"
            remedy = "if a site has a new key, get it from that site itself; else let every round wait for all sites"
        raise _refused(f"{problem}; {remedy}")

    if weights is not None and Allowance.UNEQUAL_WEIGHTS not in rule.allow:
        # Each input is a multiple of its weight. With the weights 1, 1000 and 1000, the total modulo 1000 would come
        # from the first site alone.
        counts = [count for entry in present.values() for count in entry.examples.values()]
        distinct_weights = {weights.weight(count) for count in counts}
        if len(distinct_weights) > 1:
            raise _refused("the sites have different weights; set strategy.weighting: Uniform, or allow UnequalWeights")
    return sorted(present)


def needed_peers(rule: SecureRule | None) -> NeededPeers | None:
    """Return the parties that `check_rule` demands, so that a job can wait for them instead of being refused."""
    if rule is None:
        return None
    least = MIN_PARTIES if Allowance.CHANGING_ROSTER in rule.allow else len(rule.parties)
    return NeededPeers(identities=tuple(sorted(rule.parties.values())), least=least)


def signed_code(reports: Iterable[TrainingReport]) -> tuple[str, ...]:
    """Return the fingerprints of a party's code, as it signs them with an update."""
    fingerprints = {f"{part} {value}" for report in reports for part, value in report.code.items()}
    return tuple(sorted(fingerprints))


def compare_code(roster: Sequence[Ready], own: Ready, rule: SecureRule) -> dict[str, list[str]]:
    """Return the listed sites by the code that they have signed for an update: ``same`` or ``other``."""
    if not own.code:  # the job has only built-in code
        return {}
    code_by_key = {entry.identity: entry.code for entry in roster}
    sites: dict[str, list[str]] = {}
    for name, key in sorted(rule.parties.items()):
        if key in code_by_key:
            sites.setdefault("same" if code_by_key[key] == own.code else "other", []).append(name)
    return sites


def _refused(problem: str) -> RefusedError:
    return RefusedError(f"require.secureAggregation: {problem}")
