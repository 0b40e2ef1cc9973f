"""Write the files with which sites and researchers join a federation, for the command ``invite`` and for Python.

The hub issues an *invitation* for one site. The coordinator passes the file on, and the site uses it to register its
key.
"""

import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from fedjob._errors import EXIT_USAGE, StorageError, UsageError, file_errors
from fedjob._federation.folder import check_name
from fedjob._federation.hub import Hub
from fedjob._observer import option
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.admin_api import FederationView, SiteState
from fedjob_protocol._federation.jobs import JobState
from fedjob_protocol._federation.names import MAX_SITES
from fedjob_protocol._federation.site_api import Invitation, ResearcherInvitation
from fedjob_protocol._storage.durable import write_durably

JOINED: Final = frozenset({SiteState.CONNECTED, SiteState.ABSENT})
"""The states of a site that has registered its key."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InvitationFile:
    """An invitation that is ready to be passed on."""

    name: str
    """The site or the researcher."""
    file: Path
    expires_at: datetime
    note: str | None
    """The invitation's effect on an earlier key or invitation, or on waiting jobs."""


def write_invitations(hub: Hub, sites: Sequence[str], folder: Path) -> Iterator[InvitationFile]:
    """Invite some sites. All is checked first, since an invitation voids the one before it."""
    for site in sites:
        check_name(site, "site")
        if sites.count(site) > 1:
            raise UsageError(f"{site} is named twice; each site needs a name of its own")
    view = hub.view()
    _check_number(view, sites)
    files = _checked_files(folder, sites, view.id, Invitation)
    hub.transport.add_members(sites)
    for site, file in files.items():
        yield _written(file, site, hub.invite(site), note=_side_effect(view, site))


def write_current_invitations(hub: Hub, folder: Path) -> Iterator[InvitationFile]:
    """Save the invitations of the listed sites that have yet to join. None is voided."""
    view = hub.view()
    awaited = [site.name for site in view.sites if site.state in (SiteState.LISTED, SiteState.INVITED)]
    if not awaited:
        raise UsageError(f"{view.name} lists no site that has yet to join; name the sites to invite")
    for site, file in _checked_files(folder, awaited, view.id, Invitation).items():
        yield _written(file, site, hub.current_invitation(site), note=None)


def write_researcher_invitations(hub: Hub, researchers: Sequence[str], folder: Path) -> Iterator[InvitationFile]:
    """Invite some researchers. All is checked first, since an invitation voids the one before it."""
    for name in researchers:
        check_name(name, "researcher")
    for name, file in _checked_files(folder, researchers, hub.view().id, ResearcherInvitation).items():
        invitation = hub.invite_researcher(name)
        note = f"a login on another machine replaces the key of {name}; then propose their projects again"
        yield _written(file, name, invitation, note=note if invitation.key else None)


def _written(file: Path, name: str, invitation: Invitation | ResearcherInvitation, note: str | None) -> InvitationFile:
    with file_errors(file):
        write_durably(file, [invitation.model_dump_json(by_alias=True, indent=1).encode(), b"\n"])
    return InvitationFile(name=name, file=file, expires_at=invitation.expires_at, note=note)


def _side_effect(view: FederationView, site: str) -> str | None:
    """Return a note on the effect of a site's new invitation, given the federation's state before it."""
    earlier = next((known for known in view.sites if known.name == site), None)
    if earlier and earlier.state in JOINED:
        return (
            f"{site} has joined, and its old key works until it uses this invitation; "
            "`remove` locks that key out at once, after which you invite the site again"
        )
    if earlier and earlier.invited_until:
        return f"the earlier invitation of {site} does not work any more"
    if waiting := _waiting_without(view, site):
        return (
            f"once {site} has joined, sites that demand secure aggregation with all others refuse the jobs that have "
            f"not started: {shortened(waiting, 5)}; send the invitation after their start"
        )
    return None


def _waiting_without(view: FederationView, site: str) -> list[str]:
    """Return the jobs that still wait for their sites' approval, and do not include this site."""
    waiting = (job for job in view.jobs if job.state is JobState.ACTIVE and not job.is_admitted)
    return [job.name for job in waiting if all(other.name != site for other in job.sites)]


def _check_number(view: FederationView, sites: Sequence[str]) -> None:
    total = len({*sites, *(site.name for site in view.sites)})
    if total > MAX_SITES:
        problem = f"{view.name} would have {total:,} sites, but a federation has at most {MAX_SITES:,}"
        raise UsageError(f"{problem}; invite fewer, or remove some first")


def _checked_files(
    folder: Path, names: Sequence[str], hub_id: str, kind: type[Invitation | ResearcherInvitation]
) -> dict[str, Path]:
    """Return the file for each name's invitation; raise `FedjobError` unless all may be written."""
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=folder).close()
    except OSError as error:
        message = f"cannot write to {folder}: {error.strerror}; choose another folder with {option('--out')}"
        raise StorageError(message, exit_code=EXIT_USAGE) from error
    files = {name: folder / f"{name}.invitation" for name in names}
    for file in files.values():
        _check_replaceable(file, hub_id, kind)
    return files


def _check_replaceable(file: Path, hub_id: str, kind: type[Invitation | ResearcherInvitation]) -> None:
    try:
        is_ours = not file.exists() or kind.model_validate_json(file.read_bytes()).hub.id == hub_id
    except (OSError, ValidationError):
        is_ours = False
    if not is_ours:
        remedy = f"remove it, or choose another folder with {option('--out')}"
        party = "site" if kind is Invitation else "researcher"
        raise UsageError(f"{file} exists, and is no invitation to this federation for a {party}; {remedy}")
