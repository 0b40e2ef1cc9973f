"""Invitations as mail programs and editors leave them."""

import re

import pytest

from fedjob_agent._joining.invitation import read_invitation
from fedjob_client.errors import SettingsError
from fedjob_protocol._federation.keys import HubIdentity
from fedjob_protocol._federation.site_api import Invitation

KEY = "ed25519:" + "ab" * 32
HUB = HubIdentity(federation="heart", id=KEY, url="https://localhost", key=KEY, authority="BEGIN IT\n" + "A" * 200)
INVITATION = Invitation(hub=HUB, site="north", secret="open-sesame-" * 3, expires_at="2030-01-01T00:00:00Z")
TEXT = INVITATION.model_dump_json(by_alias=True, indent=2)


@pytest.mark.parametrize(
    "content",
    [
        TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
        TEXT.encode("utf-16"),
        TEXT.replace("  ", "\xa0 ").encode(),
        re.sub("(.{72})", "\\1\r\n", TEXT).encode(),
    ],
    ids=["windows", "powershell", "web mail", "wrapped"],
)
def test_mail_does_not_change_an_invitation(tmp_path, content):
    (file := tmp_path / "north.invitation").write_bytes(content)
    assert read_invitation(file) == INVITATION


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "empty"),
        (TEXT[:-9], "not whole JSON"),
        ("[" * 100_000, "not whole JSON"),
        (TEXT.replace("north", "../north"), "site: "),
        (TEXT.replace("open-", "open "), "secret: "),
        (TEXT.replace('"format": 1', '"format": 2'), "upgrade"),
    ],
    ids=["empty", "cut", "deep", "path", "secret", "newer"],
)
def test_a_damaged_invitation_is_refused_without_its_secret(tmp_path, text, reason):
    (file := tmp_path / "north.invitation").write_text(text)
    with pytest.raises(SettingsError) as refusal:
        read_invitation(file)
    assert reason in str(refusal.value).replace(str(file), "")
    assert "sesame" not in str(refusal.value)
