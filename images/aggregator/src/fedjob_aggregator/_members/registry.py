"""The registry of members.

A member keeps its index until another client needs it, even while it is lost, so that it has the same data when it
returns. It is recognised by its secret, never by its address. The number of members is limited, in total and, where no
token is required, per host, so that a flood can neither fill the memory nor displace others.

The operator learns from this registry which members are connected.

A member's *identity* outlasts restarts, unlike its boot id. A member registers with a token (``shown``), and gets a
credential for later requests. A group either shares one token, or names its members, each with a token and a fixed
index. A session of ``fedjob server`` trains with the members whose indices are below its number of places.
"""

import asyncio
import hashlib
import hmac
import logging
import math
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Final

from pydantic import TypeAdapter, ValidationError

from fedjob_aggregator._members.groups import DEFAULT_MAX_CLIENTS, Group, same_secret
from fedjob_aggregator._members.pulses import Pulses
from fedjob_aggregator._members.relay import Relay
from fedjob_aggregator._storage.disk import Disk
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import PEER_HEADER
from fedjob_protocol._messages.registration import (
    LOST_SECONDS,
    RETURN_SECONDS,
    ExternalGroups,
    ListedClient,
    MemberRequest,
    Poll,
    RegisteredAnswer,
    RegisterRequest,
)
from fedjob_protocol._privacy.credentials import PEER, credential, holder_of, member_holder
from fedjob_protocol._runtime.concurrency import wait_while
from fedjob_protocol.aggregator_api import KnownMember, Member

_log = logging.getLogger(__name__)
DEFAULT_MAX_PER_HOST: Final = 64
CONTESTED_SECONDS: Final = 600.0
"""Time for which the job's status warns that two programs used one identity."""
REGISTERED_FILE: Final = "registered.json"
WARNING_SECONDS: Final = 10.0
"""Shortest time between two warnings about refused clients."""

_MEMBERS: Final = TypeAdapter(tuple[KnownMember, ...])


@dataclass(frozen=True, slots=True, kw_only=True)
class Registration:
    """A registered client."""

    identity: str
    """Hash of its secret, or without one its boot id or address."""
    boot_id: str | None
    """``None``: the client was registered by hand; it is only listed."""
    index: int | None
    url: str | None = None
    """The client's address, for people."""
    peer: str = ""
    """Host that registered it."""
    heard: float
    """Time of the last poll, in monotonic seconds."""
    since: datetime
    replaced: str | None = None
    """Boot id of the previous program with this identity."""
    name: str | None = None
    token_digest: str | None = None
    """Digest of the token that it has shown. It is locked out once it would need another."""
    is_expected: bool = False
    """True after a restart until the client polls again. It keeps its index, but no session starts with it."""
    contested: float = -math.inf
    """Time at which another program with this identity was refused, in monotonic seconds."""
    has_left: bool = False
    """True if its last poll said that it stops."""
    mismatch: str | None = None
    """Both versions of the protocol, if it speaks another one."""

    def is_lost(self, now: float) -> bool:
        """Return whether the last poll is too old."""
        return now - self.heard >= LOST_SECONDS

    def is_connected(self, now: float) -> bool:
        """Return whether the client is connected."""
        return not self.is_lost(now) and not self.is_expected


def _token_digest(token: str, boot_id: str | None) -> str:
    """Return the form in which a token is stored, and copied to standbys."""
    return hmac.digest(token.encode(), (boot_id or "").encode(), "sha256").hex()


class Registrations:
    """Registered clients, stored next to the manifest, and the requests to them.

    After a restart a job's members keep their indices, so that none is lost because the aggregator was down.
    """

    def __init__(
        self,
        folder: Path,
        groups: tuple[Group, ...],
        *,
        key: str | None,
        wall_clock: Callable[[], datetime],
        max_clients: int = DEFAULT_MAX_CLIENTS,
        max_per_host: int = DEFAULT_MAX_PER_HOST,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.relay = Relay()
        self.pulses = Pulses(wall_clock, clock)
        self._first_groups = tuple(replace(group, key=key) for group in groups)
        self._groups = self._first_groups
        self._max_clients = max_clients
        self._max_per_host = max_per_host
        self._key = key
        self._file = folder / REGISTERED_FILE
        self._disk = Disk()
        self._wall_clock = wall_clock
        self._clock = clock
        self._writing = asyncio.Lock()
        self._count = 0
        self._warned_at = -math.inf
        self._began = clock()
        self._changed = asyncio.Event()
        self._load(self._expected(self._read()))

    def _load(self, entries: Iterable[Registration]) -> None:
        """Replace all entries."""
        self._counted_at = -math.inf
        self._entries = {entry.identity: entry for entry in entries}
        self._identity_by_boot_id = {entry.boot_id: entry.identity for entry in self._entries.values() if entry.boot_id}
        self._changed.set()

    # Credentials

    def token_of(self, boot_id: str | None) -> str | None:
        """Return the credential for requests from a member."""
        return None if boot_id is None or self._key is None else credential(self._key, member_holder(boot_id))

    def check_credential(self, boot_id: str, shown: str) -> None:
        """Check that the credential of a request belongs to this member.

        Raises:
            Refusal: ``forbidden``.
        """
        wanted = self.token_of(boot_id)
        if wanted is not None and not same_secret(wanted, shown):
            raise Refusal(ErrorCode.FORBIDDEN, "the credential belongs to another client")

    def admitted_index(self, boot_id: str) -> int | None:
        """Return the index of a member whose token is still valid."""
        entry = self._entry(boot_id)
        return entry.index if entry is not None and self._check_token(entry) else None

    def _check_token(self, entry: Registration) -> bool:
        """Return whether a member's token is still valid. If it was removed or replaced, the member is lost."""
        wanted = self._current_token(entry)
        if wanted is None:
            return True
        if wanted and same_secret(_token_digest(wanted, entry.boot_id), entry.token_digest):
            return True
        if entry.name is not None:
            self._remove(entry)
        else:  # it keeps its index, in case it returns with the new token
            backdated = min(entry.heard, self._clock() - LOST_SECONDS)  # so that it counts as lost
            self._put(replace(entry, heard=backdated, is_expected=False))
        return False

    def _current_token(self, entry: Registration) -> str | None:
        """Return the token that a member needs now: ``None`` if it needs none, an empty one if none admits it."""
        for group in self._groups:
            if entry.index is not None and 0 <= entry.index - group.external.first < group.external.count:
                # After a restart, the names that were added during the job are unknown until the operator calls.
                return group.current_token(group.name_of(entry.index) or entry.name)
        return ""

    def admits(self, shown: str | None) -> bool:
        """Return whether a client with this token may register in some group."""
        return any(group.accepts(shown) for group in self._groups)

    def peer_of(self, headers: Mapping[str, str], host: str) -> str:
        """Return the host that a request comes from, even if a standby forwarded it."""
        holder = None if self._key is None else holder_of(self._key, headers.get(PEER_HEADER, ""))
        return host if holder is None or not holder.startswith(PEER) else holder.removeprefix(PEER)

    # Registration

    async def register(
        self, request: RegisterRequest, *, peer: str, shown: str | None = None, mismatch: str | None = None
    ) -> RegisteredAnswer:
        """Register a client durably. It takes the arguments of `accept`, and any refusal of the client's protocol.

        Raises:
            Refusal: As `accept`; ``storage-full``: it could not be stored.
        """
        before = {(entry.identity, entry.boot_id, entry.index, entry.token_digest) for entry in self.entries()}
        try:
            entry = self.accept(request, peer=peer, shown=shown)
        except Refusal as refusal:
            if self._clock() - self._warned_at > WARNING_SECONDS:
                self._warned_at = self._clock()
                _log.warning("refused to register a client at %s: %s", peer, refusal.detail)
            raise
        if mismatch:  # its polls will be refused; the entry lets the job's status say why
            self._put(replace(entry, mismatch=mismatch, heard=entry.heard - LOST_SECONDS))
        if entry.replaced is not None:
            self.relay.end(entry.replaced)
        has_changed = (entry.identity, entry.boot_id, entry.index, entry.token_digest) not in before
        if has_changed:
            await self._store()
            name = "a client by hand" if entry.index is None else f"client {entry.index}"
            _log.info("registered %s%s", name, f" at {entry.url}" if entry.url else "")
        return RegisteredAnswer(
            client_url=entry.url,
            registered=len(self._entries),
            client=entry.index,
            token=self.token_of(entry.boot_id),
        )

    def accept(self, request: RegisterRequest, *, peer: str, shown: str | None = None) -> Registration:
        """Assign an index to a client, or confirm it.

        Args:
            request: Its request.
            peer: Host that it comes from.
            shown: Its token.

        Raises:
            Refusal: ``bad-request``: it names neither itself nor its address. ``bad-token``. ``unavailable``: there is
                no room. ``replaced``: another program has replaced it.
        """
        now = self._clock()
        url = None if request.client_url is None else request.client_url.rstrip("/")
        secret_hash = None if request.secret is None else hashlib.sha256(request.secret.encode()).hexdigest()
        identity = secret_hash or request.boot_id or url
        if not identity:
            raise Refusal(ErrorCode.BAD_REQUEST, "boot_id or client_url is missing")
        groups = self._groups_for(request.group, shown)
        naming_group = next((group for group in groups if group.external.members), groups[0])
        fixed_index = naming_group.member(shown)
        if fixed_index is not None:
            identity = f"member {fixed_index}"
            self._forget_unnamed(fixed_index, request.boot_id)
        boot_id_owner = self._identity_by_boot_id.get(request.boot_id or "")
        if boot_id_owner not in (None, identity):
            raise Refusal(ErrorCode.FORBIDDEN, "another client has this boot_id")
        before = self._entries.get(identity)
        if before is not None and before.replaced is not None and request.boot_id == before.replaced:
            self._entries[identity] = replace(before, contested=now)
            raise Refusal(ErrorCode.REPLACED, "another program with the same secret has registered in its place")
        if before is None:
            self._make_room(peer, groups, now)
        index = self._index_for(request, before, groups, now) if fixed_index is None else fixed_index
        since, replaced = self._since_and_replaced(before, request.boot_id, now)
        entry = Registration(
            identity=identity,
            boot_id=request.boot_id,
            index=index,
            url=url,
            peer=peer,
            heard=now,
            since=since,
            replaced=replaced,
            name=None if fixed_index is None else naming_group.name_of(fixed_index),
            token_digest=_token_digest(shown or "", request.boot_id),
        )
        self._put(entry)
        return entry

    def _since_and_replaced(
        self, before: Registration | None, boot_id: str | None, now: float
    ) -> tuple[datetime, str | None]:
        """Return since when a registering process has been connected, and the boot id of its predecessor."""
        if before is None:
            return self._wall_clock(), None
        if before.boot_id != boot_id:
            return self._wall_clock(), before.boot_id
        since = self._wall_clock() if before.is_lost(now) else before.since
        return since, before.replaced

    def _forget_unnamed(self, index: int, boot_id: str | None) -> None:
        """Remove the entries from before a group had names, if they are in a member's way."""
        for entry in self.entries():
            is_in_the_way = entry.index == index or (boot_id is not None and entry.boot_id == boot_id)
            is_unnamed = entry.name is None and entry.identity != f"member {index}"
            if is_in_the_way and is_unnamed and not self._check_token(entry):
                self._remove(entry)

    def allow(self, groups: ExternalGroups) -> None:
        """Update the external groups of the job, to which members may have been added."""
        known = {group.external.group: group for group in self._first_groups}
        self._groups = tuple(
            replace(known[group.group], external=group) for group in groups.groups if group.group in known
        )

    def _groups_for(self, wanted: str | None, shown: str | None) -> tuple[Group, ...]:
        candidates = [group for group in self._groups if wanted in (None, group.external.group)]
        if not candidates:
            known = ", ".join(group.external.group for group in self._groups) or "none"
            raise Refusal(ErrorCode.FORBIDDEN, f"no group {wanted!r} accepts registrations; available: {known}")
        fitting = tuple(group for group in candidates if group.accepts(shown))
        if not fitting:
            problem = "the registration token is missing or wrong (FEDJOB_REGISTRATION_TOKEN)"
            if any(group.external.members for group in candidates):
                problem += ", or this job does not list your site in external.members"
            raise Refusal(ErrorCode.BAD_TOKEN, problem)
        return fitting

    def _index_for(
        self, request: RegisterRequest, before: Registration | None, groups: tuple[Group, ...], now: float
    ) -> int | None:
        """Return a client's previous index, the one that it asks for, a free one, or that of the first lost client.

        A client that does not name itself is only listed, without an index.
        """
        if request.boot_id is None:
            return None
        indices = [group.external.first + number for group in groups for number in range(group.external.count)]
        if before is not None and before.index in indices:
            return before.index
        taken = {entry.index: entry for entry in self._entries.values() if entry.index is not None}
        if request.client in indices and request.client not in taken:
            return request.client
        free = next((index for index in indices if index not in taken), None)
        if free is not None:
            return free
        full = f"all {len(indices)} slots for registered clients are taken"
        return self._remove_lost([taken[index] for index in indices], now, full).index

    def _make_room(self, peer: str, groups: tuple[Group, ...], now: float) -> None:
        """Remove a lost client where a limit is reached, or refuse if there is none."""
        needs_no_token = all(group.token is None and not group.external.members for group in groups)
        if needs_no_token:
            most = self._max_per_host
            neighbours = [entry for entry in self._entries.values() if entry.peer == peer]
            if len(neighbours) >= most:
                full = f"{most} clients were registered by {peer} already; that is the limit"
                self._remove_lost(neighbours, now, full)
        most = self._max_clients
        if len(self._entries) >= most:
            full = f"{most} clients are registered already; that is the limit"
            self._remove_lost(self._entries.values(), now, full)

    def _remove_lost(self, entries: Iterable[Registration], now: float, full: str) -> Registration:
        """Remove the client that was lost first and return it, or refuse with this reason if none is lost."""
        oldest = min((entry for entry in entries if entry.is_lost(now)), key=lambda entry: entry.heard, default=None)
        if oldest is None:
            raise Refusal(ErrorCode.UNAVAILABLE, full)
        self._remove(oldest)
        return oldest

    def _put(self, entry: Registration) -> None:
        before = self._entries.get(entry.identity)
        if before is not None:
            self._identity_by_boot_id.pop(before.boot_id or "", None)
            self._count -= before.is_connected(self._counted_at)
        self._count += entry.is_connected(self._counted_at)
        self._entries[entry.identity] = entry
        if entry.boot_id is not None:
            self._identity_by_boot_id[entry.boot_id] = entry.identity
        self._changed.set()

    def _remove(self, entry: Registration) -> None:
        removed = self._entries.pop(entry.identity)
        self._count -= removed.is_connected(self._counted_at)
        self._identity_by_boot_id.pop(entry.boot_id or "", None)

    # Signs of life

    async def requests(self, poll: Poll, *, seconds: float) -> tuple[MemberRequest, ...]:
        """Return the new requests to a member; wait for the next one if there are none.

        Raises:
            Refusal: ``not-found``: it has to register again.
        """
        self.hear(poll.boot_id, is_leaving=poll.is_leaving)
        if poll.is_leaving:
            self.pulses.forget(poll.boot_id)
            return ()
        try:
            requests = await self.relay.fetch(poll.boot_id, poll.received, seconds=seconds)
        except asyncio.CancelledError:  # its connection ended, which is the last sign of life
            with suppress(Refusal):
                self._hear_end(poll.boot_id)
            raise
        self._hear_end(poll.boot_id)
        return requests

    def hear(self, boot_id: str, *, is_leaving: bool = False) -> Registration:
        """Record a sign of life of a member; one that is leaving counts as lost at once.

        Raises:
            Refusal: ``not-found``: it has to register again.
        """
        now = self._clock()
        entry = self._entry(boot_id)
        if entry is None or not self._check_token(entry):
            raise Refusal(ErrorCode.NOT_FOUND, "this client is not registered; it has to register again")
        entry = replace(
            entry,
            heard=now - LOST_SECONDS if is_leaving else now,
            since=self._wall_clock() if entry.is_lost(now) else entry.since,
            is_expected=False,
            has_left=is_leaving,
        )
        self._put(entry)
        return entry

    def hear_pulse(self, client: int, run: str) -> None:
        """Record the pulse of a pod or a member. A member cannot poll while its trainer holds the interpreter.

        Raises:
            Refusal: ``not-found``: it has to register again.
        """
        entry = self._entry(run)
        if entry is None or entry.index != client:
            self.pulses.hear(client, run)
        elif not entry.has_left and entry.mismatch is None:
            self.hear(run)
            self.pulses.hear(client, run, through_hub=any(group.external.has_hub for group in self._groups))

    def _hear_end(self, boot_id: str) -> None:
        """Record that a poll ended: a sign of life, unless the member has left meanwhile."""
        entry = self._entry(boot_id)
        if entry is None or not entry.is_lost(self._clock()):
            self.hear(boot_id)

    # Views

    def _entry(self, boot_id: str) -> Registration | None:
        return self._entries.get(self._identity_by_boot_id.get(boot_id, ""))

    def index_of(self, boot_id: str) -> int | None:
        """Return the index of a member."""
        entry = self._entry(boot_id)
        return None if entry is None else entry.index

    def entries(self) -> tuple[Registration, ...]:
        """Return all entries, oldest first."""
        return tuple(self._entries.values())

    def members(self) -> tuple[Member, ...]:
        """Return the clients with an index, by index."""
        now = self._clock()
        members = [
            Member(
                client=entry.index,
                boot_id=entry.boot_id,
                since=entry.since,
                is_lost=entry.is_lost(now),
                mismatch=entry.mismatch,
                is_contested=now - entry.contested < CONTESTED_SECONDS,
            )
            for entry in self._entries.values()
            if entry.index is not None and entry.boot_id is not None
        ]
        return tuple(sorted(members, key=lambda member: member.client))

    def reachable(self, index: int) -> str:
        """Return the boot id of a member that is not lost.

        Raises:
            Refusal: ``unavailable``: there is none.
        """
        member = next((member for member in self.members() if member.client == index), None)
        if member is None:
            raise Refusal(ErrorCode.UNAVAILABLE, f"no client {index} is registered")
        if member.is_lost:
            entry = self._entry(member.boot_id)
            name = entry.name if entry and entry.name else f"client {index}"
            raise Refusal(ErrorCode.UNAVAILABLE, f"{name} has stopped or lost its connection")
        return member.boot_id

    def connected(self) -> int:
        """Return the number of connected clients."""
        now = self._clock()
        return sum(entry.is_connected(now) for entry in self._entries.values())

    def about_connected(self) -> int:
        """Return the number of connected clients. One that arrives counts at once, and a loss within a second."""
        now = self._clock()
        if now - self._counted_at >= 1.0:
            self._counted_at = now
            self._count = self.connected()
        return self._count

    def shown(self) -> list[ListedClient]:
        """Return all clients for the page and its API, without secrets."""
        now = self._clock()
        return [
            ListedClient(
                client_url=entry.url,
                host=entry.peer,
                client=entry.index,
                state="connected" if entry.is_connected(now) else "lost",
                silent_seconds=round(now - entry.heard, 1),
                since=entry.since.isoformat(),
            )
            for entry in self._entries.values()
        ]

    # Training sessions

    async def settled(self) -> None:
        """Wait for the clients that were there before a restart; they return within `RETURN_SECONDS` or not at all."""
        seconds = max(self._began + RETURN_SECONDS - self._clock(), 0.0)
        await wait_while(lambda: any(entry.is_expected for entry in self._entries.values()), self._changed, seconds)

    async def replace_lost(self, places: int) -> None:
        """Give the indices of lost members to connected ones that have no slot in the session."""
        now = self._clock()
        members = [entry for entry in self._entries.values() if entry.boot_id is not None and entry.index is not None]
        lost = [entry for entry in members if (entry.index or 0) < places and entry.is_lost(now)]
        spare = [entry for entry in members if (entry.index or 0) >= places and not entry.is_lost(now)]
        for gone, entry in zip(lost, spare, strict=False):
            self._remove(gone)
            self._put(replace(entry, index=gone.index))
        if lost and spare:
            await self._store()

    async def compact(self, places: int = 0) -> int:
        """Remove the members that are not connected, and return the number of the others.

        The others are renumbered to lie below ``places``, or below their number if that is larger. Those whose index
        already does so keep it.
        """
        now = self._clock()
        connected = [entry for entry in self._entries.values() if entry.boot_id is not None and entry.is_connected(now)]
        places = max(places, len(connected))
        kept = {entry.index for entry in connected if entry.index is not None and entry.index < places}
        free = iter(sorted(set(range(places)) - kept))
        self._load(entry if entry.index in kept else replace(entry, index=next(free)) for entry in connected)
        await self._store()
        return len(connected)

    # Storage

    def known(self) -> tuple[KnownMember, ...]:
        """Return the members as another aggregator needs them to take over as leader."""
        return tuple(
            KnownMember.model_validate(entry, from_attributes=True)
            for entry in self._entries.values()
            if entry.boot_id is not None and entry.index is not None
        )

    async def adopt(self, members: tuple[KnownMember, ...]) -> None:
        """Replace all entries by the members of the leader, which count as connected."""
        is_new = members != self.known()
        self._load(self._expected(members))
        if is_new:
            await self._store()

    def _expected(self, members: Iterable[KnownMember]) -> list[Registration]:
        now = self._clock()
        at = self._wall_clock()
        return [Registration(**dict(member), heard=now, since=at, is_expected=True) for member in members]

    def _read(self) -> tuple[KnownMember, ...]:
        try:
            return _MEMBERS.validate_json(self._file.read_bytes())
        except FileNotFoundError:
            return ()
        except (OSError, ValidationError) as error:
            _log.warning("ignoring %s, which cannot be read: %s", self._file, error)
            return ()

    async def _store(self) -> None:
        async with self._writing:
            content = _MEMBERS.dump_json(self.known())
            try:  # readable by the owner only: without a key, a boot id is enough to act as that client
                await asyncio.to_thread(self._disk.write_new, self._file, [content], mode=0o600)
            except OSError as error:
                raise Refusal(
                    ErrorCode.STORAGE_FULL, f"the registration could not be stored, try again: {error!r}"
                ) from error
