"""The steps of one party in a secure sum. No network; use it from one thread at a time.

The server shall learn the sum of the parties' inputs, and nothing else. Each pair of parties agrees on a random mask,
which one adds and the other subtracts. Each party also adds a self mask. With the inputs 3, 5 and 7, and modulo 100::

    A sends 3 + 41 + 88      + 10 = 42        (pairs: AB 41, AC 88, BC 17; self masks: 10, 62, 35)
    B sends 5 - 41      + 17 + 62 = 43
    C sends 7      - 88 - 17 + 35 = 37        42 + 43 + 37 - (10 + 62 + 35) = 15

1. `Party.ready` signs a fresh public key. The statements of all parties are the roster.
2. `Party.accept` checks the roster, and derives the masks from its keys.
3. `Party.reveal` stores the seal, and releases the self mask.

Two rules keep an input hidden. A key serves one roster, so no mask is used twice. And a party reveals under one seal
per purpose and round, so two sums that can be read share no honest party.
"""

import secrets
from dataclasses import dataclass, field

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from fedjob_client._policy.policy import SecureRule
from fedjob_client._secure.folder import PartyFolder, SealError
from fedjob_client._secure.inputs import Input
from fedjob_client._secure.masked_body import MaskedBody
from fedjob_client._secure.rosters import check_roster, check_rule, compare_code, signed_code
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._privacy.masks import Masks, party_masks
from fedjob_protocol._privacy.secure_api import Purpose, Ready, Roster, SumName, digest_of, seal_of
from fedjob_protocol.aggregator_api import SumRule


@dataclass(slots=True, kw_only=True)
class Session:
    """A party's part in one attempt."""

    name: SumName
    input: Input
    ready: Ready
    key: X25519PrivateKey
    seed: bytes = field(repr=False)
    """The seed of the self mask."""
    roster: Roster = ()
    masks: Masks | None = None
    peers: list[str] = field(default_factory=list)
    """Names of the parties that the site's rule lists, and that are in the roster."""
    code: dict[str, list[str]] = field(default_factory=dict)
    """The listed sites, by whether they run the ``same`` code as this one or ``other`` code."""

    def body(self) -> MaskedBody:
        """Return the masked input to a round, once there is a roster."""
        assert self.masks is not None
        return MaskedBody(self.input, self.masks, self.roster, self.ready.party)

    def masked(self) -> memoryview:
        """Return the masked input for an answer to the operator, once there is a roster."""
        assert self.masks is not None
        if self.input.array is None:
            return self.input.masked(self.masks, self.roster)
        return self.body().whole()


class Party:
    """Takes part in one sum at a time.

    Args:
        index: The index of its client, or of a host's first one.
        identity: Its keys.
        folder: Its files for this job.
        least: The fewest parties with examples that a sum must have (``minParties``).
        rule: Its site's ``require.secureAggregation``, which lists the keys of trusted peers.
    """

    def __init__(
        self, index: int, identity: IdentityKey, folder: PartyFolder, least: int, rule: SecureRule | None = None
    ) -> None:
        self.identity = identity
        self.folder = folder
        self._index = index
        self._min_parties = least
        self._rule = rule
        self._session: Session | None = None

    def ready(self, name: SumName, given: Input) -> Ready:
        """Begin an attempt with fresh keys, unless it has begun with this input; return the signed statement."""
        session = self._session
        if session is None or session.name != name or session.input is not given:
            session = self._new_session(name, given)
            self._session = session
        return session.ready

    def _new_session(self, name: SumName, party_input: Input) -> Session:
        key = X25519PrivateKey.generate()
        # The tag ties the seal to this input. It is keyed, so the server cannot test guesses against it.
        description = digest_of("input", party_input.context, party_input.examples)
        has_plan = party_input.array is not None and party_input.array.encoded_plan
        tag_of = self.identity.fast_tag if has_plan else self.identity.tag
        tag = tag_of(description, party_input.blocks())
        unsigned = Ready(
            context=party_input.context,
            terms=party_input.terms,
            attempt=name.attempt,
            party=self._index,
            examples=dict(party_input.examples),
            names=party_input.names,
            code=signed_code(party_input.reports.values()),
            spending=party_input.spending,
            identity=self.identity.public,
            key=key.public_key().public_bytes_raw().hex(),
            tag=tag,
            signature="0" * 128,  # a placeholder, which `signed` replaces
        )
        ready = self.identity.signed(unsigned)
        return Session(name=name, input=party_input, ready=ready, key=key, seed=secrets.token_bytes(32))

    def accept(self, name: SumName, roster: Roster) -> Session:
        """Check a roster, and derive the masks. An update is stored now, since after its seal no other may be sent.

        Raises:
            Refusal: ``not-found``: this process has not begun the attempt.
            ClientError: The roster is refused, or the input is lost.
            OSError: The folder cannot be used.
        """
        session = self._session_of(name)
        if session.roster:
            if session.roster != roster:
                raise RefusedError("secureAggregation: the roster is refused: this attempt has had another")
            return session
        own_entries = (entry for entry in roster if entry.identity == self.identity.public)
        if any(entry.key != session.ready.key for entry in own_entries):
            raise Refusal(ErrorCode.NOT_FOUND, "the roster has a key of this party from before its restart")
        peers = self.check(roster, session.ready, session.input.weights)
        self.folder.check_seal(name.purpose, name.round, seal_of(roster))
        masks = self.masks(session.key, session.seed, roster)
        if name.purpose is Purpose.UPDATE:
            self.folder.keep_update(session.input)
            session.code = compare_code(roster, session.ready, self._rule) if self._rule else {}
        session.roster = roster
        session.masks = masks
        session.peers = peers
        return session

    def check(self, roster: Roster, own: Ready, weights: SumRule | None) -> list[str]:
        """Return the names of the site's peers in a roster; raise `RefusedError` unless it may be masked for."""
        check_roster(roster, own, self._min_parties)
        return check_rule(roster, own, self._rule, weights) if self._rule else []

    def masks(self, key: X25519PrivateKey, seed: bytes, roster: Roster) -> Masks:
        """Return its masks for a checked roster. Raises `RefusedError`."""
        try:
            return party_masks(self._index, key, seed, roster)
        except ValueError:
            raise RefusedError("secureAggregation: the roster is refused: it has a key that is not valid") from None

    def reveal(self, name: SumName, seal: str) -> Session:
        """Store the seal; then the session's seed may be sent.

        Raises:
            Refusal: ``not-found``: this process has not begun the attempt.
            ClientError: The seal is not that of its roster, or it has revealed under another.
            OSError: The seal cannot be stored.
        """
        session = self._session_of(name)
        if not session.roster or seal != seal_of(session.roster):
            raise SealError("the seal is not that of the roster that this party has masked for")
        self.folder.keep_seal(name.purpose, name.round, seal)
        return session

    def _session_of(self, name: SumName) -> Session:
        if self._session is None or self._session.name != name:
            raise Refusal(ErrorCode.NOT_FOUND, f"this party is not in attempt {name.attempt} of round {name.round}")
        return self._session
