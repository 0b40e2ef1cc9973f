"""Read the invitation with which a site joins a federation: a JSON file with the hub's identity and a secret."""

from pathlib import Path

from fedjob_client.errors import SettingsError
from fedjob_protocol._federation.invitation_files import MAX_INVITATION_BYTES, parse_invitation
from fedjob_protocol._federation.site_api import Invitation
from fedjob_protocol._privacy.secure_api import digest_of


def read_invitation(file: Path) -> Invitation:
    """Read the file; raise `SettingsError`, which never quotes the secret."""
    try:
        with file.open("rb") as stream:
            content = stream.read(MAX_INVITATION_BYTES)
    except OSError as error:
        remedy = "a site that has joined starts without it"
        raise SettingsError(f"the invitation {file} cannot be read: {error.strerror}; {remedy}") from error
    try:
        return parse_invitation(Invitation, content, str(file))
    except ValueError as error:
        raise SettingsError(str(error)) from None


def fingerprint(invitation: Invitation) -> str:
    """Return the digest by which a site recognises an invitation that it has used."""
    return digest_of("invitation", invitation.hub.id, invitation.site, invitation.secret)
