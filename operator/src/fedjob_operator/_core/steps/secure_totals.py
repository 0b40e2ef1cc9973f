"""Lead the secure sum of a statistic from the parties' statements to its total, which the operator reads itself.

The parties' answers are in memory only. After a crash, a new attempt gives the same total under the same seal.
"""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache, reduce

from fedjob_operator._api.status import SealedSum, SecureSum
from fedjob_operator._core.state.actions import AskClients
from fedjob_operator._core.state.clients import client_title
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.steps.secure_sums import Dropped, Refused, Revealed, clients_of, exchange
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.party_api import PartyView
from fedjob_protocol._privacy.masks import WIDE_BYTES, MasksError, unmasked_wide, wide_sum
from fedjob_protocol._privacy.secure_api import Purpose, Roster, SumName, roster_digest
from fedjob_protocol._privacy.settings import MAX_PARTIES, secure_aggregation


@dataclass(frozen=True, slots=True, kw_only=True)
class Inputs:
    """The progress of an attempt before its roster."""

    name: SumName
    views: Sequence[PartyView]
    """Of the parties that are ready, by index."""
    refusals: Sequence[Refused]
    pending: Sequence[int]
    """Clients whose party has not answered; none once the roster is fixed."""
    calls: tuple[AskClients, ...]

    @property
    def roster(self) -> Roster:
        """The statements of the parties that are ready."""
        return tuple(view.ready for view in self.views if view.ready)


def begin(context: Context, purpose: Purpose, number: int) -> Step:
    """Return the step that writes the intent of a sum.

    The status holds one sum, so after a crash an earlier one of the same round begins again. Its attempt must be new:
    some parties may still have their keys of the last one. Its seal must stay: others may have lost their folders.
    """
    last = context.status.secure_sum
    if last is None or last.round != number or last.purpose is Purpose.UPDATE:
        return _with(context, SecureSum(purpose=purpose, round=number))
    sealed = {each.purpose: each for each in last.others or ()}
    if last.seal:
        sealed[last.purpose] = SealedSum(
            purpose=last.purpose, clients=last.clients, seal=last.seal, fingerprints=last.fingerprints
        )
    own = sealed.pop(purpose, None)
    intent = SecureSum(purpose=purpose, round=number, attempt=last.attempt + 1, others=(*sealed.values(),) or None)
    return _with(context, intent.model_copy(update=dict(own)) if own else intent)


def total(context: Context, found: Inputs, layout: Sequence[str]) -> Step | Refused | Mapping[str, int]:
    """Take the next step with the parties that are ready; at the end, return the totals by name."""
    intent, roster = context.status.secure_sum, found.roster
    assert intent is not None
    digest = roster_digest(roster)
    if intent.roster is None:
        fixed = {"roster": digest, "clients": intent.clients if intent.seal else clients_of(roster)}
        return _too_few(context, found) or _with(context, intent.model_copy(update=fixed))
    outcome = exchange(context, found.name, roster) if digest == intent.roster else Dropped()
    if isinstance(outcome, Dropped):
        return _with(context, intent.model_copy(update={"attempt": intent.attempt + 1, "roster": None}))
    return unmasked([*outcome.views.values()], layout) if isinstance(outcome, Revealed) else outcome


def unmasked(views: Sequence[PartyView], layout: Sequence[str]) -> Refused | Mapping[str, int]:
    """Return the totals by name, once all parties have revealed."""
    values = _unmasked(
        tuple(view.masked or "" for view in views), tuple(view.seed or "" for view in views), len(layout)
    )
    if values is None:
        return Refused(clients_of(view.ready for view in views if view.ready), Reason.SEAL_BROKEN, str(MasksError()))
    return dict(zip(layout, values, strict=True))


def described(context: Context, refused: Refused) -> str:
    """Return a refusal in a message."""
    names = shortened([client_title(context.job, client) for client in refused.clients], 3)
    reason = f"{refused.reason}: " if refused.reason is Reason.TRANSFER_FAILED else ""  # it selects the remedy
    return f"{names}: {reason}{refused.message}"


def _too_few(context: Context, found: Inputs) -> Refused | None:
    settings, count = secure_aggregation(context.spec.privacy), sum(ready.has_examples for ready in found.roster)
    assert settings is not None
    if count >= settings.min_parties and len(found.roster) <= MAX_PARTIES:
        return None
    message = f"{count} parties have examples for it, but a sum needs {settings.min_parties} to {MAX_PARTIES}"
    others = (described(context, each) for each in found.refusals[:2])
    return Refused(clients_of(found.roster), Reason.QUORUM_LOST, "; ".join([message, *others]))


def _with(context: Context, intent: SecureSum) -> Step:
    return Step(status=context.status.model_copy(update={"secure_sum": intent}))


@lru_cache(maxsize=4)  # every pass needs the survey until round 0 is committed
def _unmasked(masked: tuple[str, ...], seeds: tuple[str, ...], length: int) -> list[int] | None:
    try:
        vectors = [base64.b64decode(text) for text in masked]
        if any(len(vector) != WIDE_BYTES * (length + 1) for vector in vectors):
            return None
        return unmasked_wide(reduce(wide_sum, vectors), seeds)
    except (ValueError, MasksError):
        return None
