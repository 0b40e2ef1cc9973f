"""Lead the secure sum of a statistic, such as the survey or an evaluation, to its total.

Unlike the updates of a round, these masked inputs go to the operator, which adds and unmasks them itself. The collector
of answers first calls `begin`, which announces the sum in the status; that entry is its intent. Once the parties (pods,
or clients that sites run) are ready, it calls `total` in each pass. That fixes the roster, which lists the parties, and
then has them mask their inputs and reveal the seeds that unmask the total.

The answers are in memory only. The status keeps the seal, a digest of the parties and their inputs, so a new attempt
after a crash can only give the same total.
"""

import base64
from collections.abc import Mapping, Sequence
from functools import lru_cache, reduce

from fedjob_operator._api.status_rounds import SealedSum, SecureSum
from fedjob_operator._core.state.clients import client_titles
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.steps.secure_sums import Dropped, Refused, Revealed, clients_of, exchange
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.party_api import PartyView
from fedjob_protocol._privacy.masks import WIDE_BYTES, MasksError, unmasked_wide, wide_sum
from fedjob_protocol._privacy.secure_api import Purpose, Roster, SumName, roster_digest
from fedjob_protocol._privacy.settings import MAX_PARTIES, secure_aggregation


def begin(context: Context, purpose: Purpose, number: int) -> Step:
    """Return the step that writes the intent of a sum in round ``number``.

    A round may have several sums, such as the survey and then the comparison of sites, but the status holds one. After
    a crash they are repeated from the first. Each gets a new attempt, since parties may still have their keys of the
    last. Each keeps its seal, which waits in ``others``, since parties may have lost their own copy of it.
    """
    last = context.status.secure_sum
    if last is None or last.round != number or last.purpose is Purpose.UPDATE:
        return _write_intent(context, SecureSum(purpose=purpose, round=number))
    sealed = {other.purpose: other for other in last.others or ()}
    if last.seal:
        sealed[last.purpose] = SealedSum(
            purpose=last.purpose, clients=last.clients, seal=last.seal, fingerprints=last.fingerprints
        )
    earlier_seal = sealed.pop(purpose, None)
    others = tuple(sealed.values())
    intent = SecureSum(purpose=purpose, round=number, attempt=last.attempt + 1, others=others or None)
    if earlier_seal is not None:
        intent = intent.model_copy(update=dict(earlier_seal))
    return _write_intent(context, intent)


def total(
    context: Context, roster: Roster, refusals: Sequence[Refused], layout: Sequence[str]
) -> Step | Refused | Mapping[str, int]:
    """Take the next step with the parties that are ready, and at the end return the totals by name.

    The ``roster`` has their statements by index, and the ``layout`` the name of each number in an input, in order.
    """
    intent = context.status.secure_sum
    assert intent is not None
    digest = roster_digest(roster)
    if intent.roster is None:
        if refused := _wrong_party_count(context, roster, refusals):
            return refused
        clients = intent.clients if intent.seal else clients_of(roster)
        return _write_intent(context, intent.model_copy(update={"roster": digest, "clients": clients}))
    if digest != intent.roster:  # a party has gone, or has new keys
        return next_attempt(context, intent)
    name = SumName(purpose=intent.purpose, round=intent.round, attempt=intent.attempt)
    outcome = exchange(context, name, roster)
    if isinstance(outcome, Dropped):  # a party has lost its keys, or cannot be called
        return next_attempt(context, intent)
    if isinstance(outcome, Revealed):
        return unmasked(list(outcome.views.values()), layout)
    return outcome


def next_attempt(context: Context, intent: SecureSum) -> Step:
    """Return the step that begins another attempt of the sum, and keeps its seal."""
    return _write_intent(context, intent.model_copy(update={"attempt": intent.attempt + 1, "roster": None}))


def unmasked(views: Sequence[PartyView], layout: Sequence[str]) -> Refused | Mapping[str, int]:
    """Return the totals by name, once all parties have revealed their seeds."""
    masked_inputs = tuple(view.masked or "" for view in views)
    seeds = tuple(view.seed or "" for view in views)
    values = _unmasked_values(masked_inputs, seeds, len(layout))
    if values is None:
        clients = clients_of(view.ready for view in views if view.ready)
        return Refused(clients, Reason.SEAL_BROKEN, str(MasksError()))
    return dict(zip(layout, values, strict=True))


def described(context: Context, refused: Refused) -> str:
    """Return a refusal in a message."""
    names = client_titles(context.job, refused.clients)
    # The remedy for a failed transfer is chosen later from the text, so that has to include this reason.
    reason = f"{refused.reason}: " if refused.reason is Reason.TRANSFER_FAILED else ""
    return f"{names}: {reason}{refused.message}"


def _wrong_party_count(context: Context, roster: Roster, refusals: Sequence[Refused]) -> Refused | None:
    """Return a refusal if too few parties have data to hide one another, or if there are too many parties."""
    settings = secure_aggregation(context.spec.privacy)
    count = sum(ready.has_examples for ready in roster)
    assert settings is not None
    if count >= settings.min_parties and len(roster) <= MAX_PARTIES:
        return None
    message = f"{count} parties have examples for it, but a sum needs {settings.min_parties} to {MAX_PARTIES}"
    others = (described(context, refused) for refused in refusals[:2])
    return Refused(clients_of(roster), Reason.QUORUM_LOST, "; ".join([message, *others]))


def _write_intent(context: Context, intent: SecureSum) -> Step:
    return Step(status=context.status.model_copy(update={"secure_sum": intent}))


@lru_cache(maxsize=len(Purpose))  # every pass needs the survey until round 0 is committed
def _unmasked_values(masked: tuple[str, ...], seeds: tuple[str, ...], length: int) -> list[int] | None:
    """Add the masked vectors and remove their masks; return ``None`` if one is damaged or the masks do not cancel."""
    try:
        vectors = [base64.b64decode(text) for text in masked]
        expected_bytes = WIDE_BYTES * (length + 1)  # one more number checks that the masks have cancelled
        if any(len(vector) != expected_bytes for vector in vectors):
            return None
        return unmasked_wide(reduce(wide_sum, vectors), seeds)
    except (ValueError, MasksError):
        return None
