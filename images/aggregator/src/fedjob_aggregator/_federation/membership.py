"""The sites of a federation: invitations, joining, changes of keys, and removal. Times and secrets are arguments.

The coordinator lists a name and invites it. A site joins with that invitation and its public key, which gives it an
*enrolment*. Everything here is pure; the hub's state stores the results. A second `Membership` has the researchers.

The number of the list of keys rises with each change, and sites *confirm* the list by comparing a short code. A
*succession* is a change of a site's key, signed with the old and the new one.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property

from fedjob_aggregator._members.groups import same_secret
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import PROTOCOL_VERSION, protocol_mismatch
from fedjob_protocol._federation.admin_api import SiteState, SiteView
from fedjob_protocol._federation.keys import MAX_SUCCESSIONS, KeyList, SiteKey, Succession, join_statement
from fedjob_protocol._federation.names import MAX_SITES
from fedjob_protocol._federation.site_api import INVITATION_TIME, Join
from fedjob_protocol._privacy.identities import is_signed_by

_REMEDY = "ask the coordinator for a new invitation"


@dataclass(frozen=True, slots=True, kw_only=True)
class Enrolment:
    """A site that has joined."""

    key: str
    successions: tuple[Succession, ...] = ()
    since: int
    """Number of the list that it entered. Records with another number belong to an earlier site of this name."""
    secret: str = field(repr=False)
    """The secret from which its credentials are derived. Replacing it revokes them."""
    invitation: str
    """Hash of the invitation that it has used."""
    version: str | None = None
    confirmed: str | None = None
    """Digest of the list of keys that it has confirmed."""
    max_jobs: int | None = None
    last_contact: datetime | None = None
    protocol: int = PROTOCOL_VERSION
    """The protocol of the agent's last poll. The hub learns of a mismatch only here, since such an agent is refused."""

    @property
    def mismatch(self) -> str | None:
        """The refusal that its agent gets, unless it has been upgraded since its last poll."""
        return protocol_mismatch(str(self.protocol), self.version)


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedSite:
    """A name in a federation."""

    enrolment: Enrolment | None = None
    invitation: str | None = None
    """Hash of its unused invitation."""
    invited_until: datetime | None = None
    salt: str | None = None
    """The random value from which, with the hub's key, that invitation's secret follows."""
    has_left: bool = False

    def is_invited(self, now: datetime) -> bool:
        """Return whether it has an invitation that it can still use."""
        return self.invited_until is not None and now < self.invited_until

    def is_invited_with(self, secret: str) -> bool:
        """Return whether its unused invitation has this secret."""
        return same_secret(_hashed(secret), self.invitation)


@dataclass(frozen=True, kw_only=True)
class Membership:
    """All sites, in the order in which they were listed. A change returns the new value, or raises `Refusal`."""

    hub: str
    number: int = 0
    """The number of the list of keys."""
    sites: Mapping[str, ListedSite] = field(default_factory=dict)

    @cached_property
    def joined(self) -> Mapping[str, Enrolment]:
        """The sites that have a key."""
        return {name: site.enrolment for name, site in self.sites.items() if site.enrolment}

    @cached_property
    def keys(self) -> KeyList:
        """The newest list of keys."""
        sites = tuple(
            SiteKey(name=name, key=enrolment.key, successions=enrolment.successions)
            for name, enrolment in self.joined.items()
        )
        return KeyList(hub=self.hub, number=self.number, sites=sites)

    @cached_property
    def keys_digest(self) -> str:
        """The digest of the newest list of keys."""
        return self.keys.digest

    def enrolment(self, name: str) -> Enrolment:
        """Return a site that has joined, or refuse with the reason."""
        if name in self.joined:
            return self.joined[name]
        raise Refusal(ErrorCode.FORBIDDEN, f"{name[:40]} {self.absence(name)}; {_REMEDY}")

    def absence(self, name: str) -> str:
        """Say why a name has no key."""
        if name not in self.sites:
            return "was removed from the federation, or was never invited"
        return "has left the federation" if self.sites[name].has_left else "has not joined the federation"

    def invited(self, now: datetime) -> tuple[str, ...]:
        """Return the sites that can use an invitation."""
        return tuple(name for name, site in self.sites.items() if site.is_invited(now))

    def view(self, name: str, now: datetime, *, is_connected: bool) -> SiteView:
        """Describe a site for the coordinator."""
        site = self.sites[name]
        until = site.invited_until if site.is_invited(now) else None
        if (enrolment := site.enrolment) is None:
            if site.has_left:
                state = SiteState.LEFT
            elif until:
                state = SiteState.INVITED
            else:
                state = SiteState.LISTED
            return SiteView(name=name, state=state, invited_until=until)
        return SiteView(
            name=name,
            state=SiteState.CONNECTED if is_connected else SiteState.ABSENT,
            key=enrolment.key,
            version=enrolment.version,
            mismatch=enrolment.mismatch,
            last_contact=enrolment.last_contact,
            has_confirmed=enrolment.confirmed == self.keys_digest,
            invited_until=until,
        )

    def keep_only(self, names: Iterable[str]) -> "Membership":
        """List new names at the end and remove all others. The order stays: the confirmed code depends on it."""
        wanted = {name: self.sites.get(name, ListedSite()) for name in names}
        in_old_order = {name: site for name, site in self.sites.items() if name in wanted}
        return self._with_sites(in_old_order | wanted)

    def invite(self, name: str, secret: str, now: datetime, salt: str | None = None) -> "Membership":
        """Replace a site's invitation. It keeps its key until it uses the new one."""
        until = now + INVITATION_TIME
        site = ListedSite(enrolment=self.joined.get(name), invitation=_hashed(secret), invited_until=until, salt=salt)
        return self._with_sites({**self.sites, name: site})

    def join(self, request: Join, secret: str, now: datetime) -> "Membership":
        """Use up an invitation; ``secret`` is for the site's credentials."""
        name = request.site
        invitation_hash = _hashed(request.secret)
        before = self.joined.get(request.site)
        if not is_signed_by(request.key, join_statement(self.hub, name, request.secret), request.signature):
            raise Refusal(ErrorCode.FORBIDDEN, f"the request is not signed by its key for this federation; {_REMEDY}")
        if before and same_secret(before.invitation, invitation_hash):
            if before.key == request.key:  # a repetition of the request with which it joined
                return self
            problem = f"the invitation of {name} was already used, with another key"
            raise Refusal(ErrorCode.FORBIDDEN, f"{problem}; {_REMEDY}, and say so if that was not you")
        self._check_invitation(name, invitation_hash, now)
        if before and before.key == request.key:  # the same site joins again, and keeps its decisions
            new = replace(before, secret=secret, invitation=invitation_hash)
        else:
            self._check_unused(request.key, [other for other in self.joined if other != name])
            new = Enrolment(
                key=request.key, since=self.number + 1, secret=secret, invitation=invitation_hash, last_contact=now
            )
        return self._with_sites({**self.sites, name: ListedSite(enrolment=new)})

    def change_key(self, name: str, change: Succession, secret: str) -> "Membership":
        """Replace a site's key by one that it has signed."""
        before = self.enrolment(name)
        if change.old != before.key or not change.is_valid(self.hub, name):
            raise Refusal(ErrorCode.BAD_REQUEST, f"the current and the new key of {name} must both sign the change")
        self._check_unused(change.new, self.joined, ErrorCode.BAD_REQUEST)
        successions = (*before.successions, change)[-MAX_SUCCESSIONS:]
        return self.update({name: replace(before, key=change.new, successions=successions, secret=secret)})

    def leave(self, name: str) -> "Membership":
        """Drop a site's key and invitation. Its name stays, so that the coordinator sees it."""
        return self._with_sites({**self.sites, name: ListedSite(has_left=True)})

    def update(self, enrolments: Mapping[str, Enrolment]) -> "Membership":
        """Replace the enrolments of listed sites."""
        changed = {name: replace(self.sites[name], enrolment=enrolment) for name, enrolment in enrolments.items()}
        return self._with_sites({**self.sites, **changed})

    def _with_sites(self, sites: Mapping[str, ListedSite]) -> "Membership":
        if len(sites) > MAX_SITES:
            raise Refusal(ErrorCode.BAD_REQUEST, f"a federation has at most {MAX_SITES} sites; remove one first")
        keys = {name: site.enrolment.key for name, site in sites.items() if site.enrolment}
        is_new_list = keys != {name: enrolment.key for name, enrolment in self.joined.items()}
        number = self.number + 1 if is_new_list else self.number
        return replace(self, sites=sites, number=number)

    def _check_invitation(self, name: str, invitation_hash: str, now: datetime) -> None:
        site = self.sites.get(name)
        if site is None or site.has_left:
            problem = f"is not valid: {name} {self.absence(name)}"
        elif not same_secret(invitation_hash, site.invitation):
            problem = "is not valid: it is damaged, or a newer one has replaced it"
        elif not site.is_invited(now):
            problem = f"expired on {site.invited_until:%Y-%m-%d at %H:%M %Z}"
        else:
            return
        raise Refusal(ErrorCode.FORBIDDEN, f"the invitation of {name} {problem}; {_REMEDY}")

    def _check_unused(self, key: str, names: Iterable[str], code: ErrorCode = ErrorCode.FORBIDDEN) -> None:
        for name in names:
            enrolment = self.joined[name]
            earlier_keys = [succession.old for succession in enrolment.successions]
            if key == enrolment.key or key in earlier_keys:
                raise Refusal(code, f"{name} has or had this key; each site needs its own key, in its own --state-dir")


def _hashed(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()
