"""Notifications reach a real mail server and a webhook on loopback."""

import email
import email.policy
import logging
import ssl

import pytest
from aiosmtpd.controller import Controller

from fedjob_agent._page.notifications import notify_once, send_test
from fedjob_client.errors import SettingsError
from tests.support.certificates import make_certificate
from tests.support.tcp_ports import free_port
from tests.unit.agent.projects.site import a_project

pytestmark = pytest.mark.filterwarnings("ignore:'imghdr' is deprecated")  # Apprise imports it


class Mailbox(list):
    async def handle_RCPT(self, _server, _session, envelope, address, _options):  # noqa: N802 - the library's name
        if not address.endswith("@north.invalid"):
            return "554 5.7.1 Relay access denied for sesame"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server, _session, envelope):  # noqa: N802 - the library's name
        self.append(email.message_from_bytes(envelope.content, policy=email.policy.default))
        return "250 OK"


@pytest.fixture
def mails():
    box = Mailbox()
    server = Controller(box, hostname="127.0.0.1", port=free_port(), server_hostname="localhost")
    box.url = f"mailto://127.0.0.1:{server.port}?smtp=127.0.0.1&from=fedjob@north.invalid&to=steward@north.invalid"
    server.start()
    yield box
    server.stop()


def write_recipients(site, *lines):
    (site.path / "notify.txt").write_text("\n".join(lines))


@pytest.mark.costly
def test_each_recipient_hears_once_of_each_decision_although_another_fails(site, mails, other):
    write_recipients(site, f"json://{other.address}", "# mail", mails.url, mails.url)
    assert not notify_once(site.folder)
    site.propose()
    other.status = 500
    with pytest.raises(SettingsError, match="line 1: the message was not delivered: the service answers HTTP 500"):
        notify_once(site.folder)
    other.status = 200
    assert notify_once(site.folder)
    assert not notify_once(site.folder)
    assert (len(mails), len(other.requests)) == (1, 2)
    assert "heart-risk is proposed for ada, ben" in other.requests[1]

    site.accept()
    site.ask()
    assert not notify_once(site.folder)
    site.ask(exception="the three women over 90")
    assert notify_once(site.folder)
    for text in (other.requests[2], mails[1].get_body(["plain"]).get_content()):
        assert "ada asks for an exception" in text
        assert "women" not in text
        assert "~" not in text


@pytest.mark.costly
@pytest.mark.parametrize("option", ["", "&format=html", "&format=text"])
def test_a_purpose_stays_text_in_a_mail_and_reaches_no_chat(site, mails, other, option):
    write_recipients(site, mails.url + option, f"json://{other.address}")
    site.propose(a_project(purpose="<img src=x> <!channel>\nBcc: eve@other.invalid"))
    notify_once(site.folder)
    (mail,) = mails
    html = mail.get_body(["html"])
    assert "<img src=x>" in mail.get_body(["plain"]).get_content()
    assert html is None or "<img" not in html.get_content()
    assert mail["Bcc"] is None
    assert "channel" not in other.requests[0]


@pytest.mark.parametrize("line", ["sesame", "unknown://me:sesame@{}", "json://me:sesame@{}/sesame"])
def test_a_wrong_recipient_is_named_without_its_password(site, other, caplog, capfd, line):
    caplog.set_level(logging.INFO)
    other.status = 401
    write_recipients(site, "", line.format(other.address))
    with pytest.raises(SettingsError, match=r"notify\.txt, line 2") as caught:
        send_test(site.folder)
    assert "sesame" not in str(caught.value) + caplog.text + capfd.readouterr().err


def test_a_refusal_has_the_servers_codes_but_not_its_text(site, mails):
    closed = f"mailto://127.0.0.1:{free_port()}?smtp=127.0.0.1&from=a@north.invalid&to=b@north.invalid"
    write_recipients(site, mails.url.replace("steward@north", "steward@south"), closed)
    with pytest.raises(SettingsError, match=r"recipient \(SMTP 554 5\.7\.1\).*line 2: .* refused") as caught:
        send_test(site.folder)
    assert "sesame" not in str(caught.value)


def test_no_password_goes_to_a_server_with_an_untrusted_certificate(site, tmp_path):
    logins = []
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(make_certificate(tmp_path))
    settings = {"tls_context": context, "authenticator": lambda *login: logins.append(login)}
    server = Controller(Mailbox(), hostname="127.0.0.1", port=free_port(), server_hostname="localhost", **settings)
    addresses = "smtp=127.0.0.1&from=a@north.invalid&to=b@north.invalid"
    write_recipients(site, f"mailtos://me:sesame@127.0.0.1:{server.port}?{addresses}")
    server.start()
    try:
        with pytest.raises(SettingsError, match=r"certificate is not trusted \(self.signed certificate"):
            send_test(site.folder)
    finally:
        server.stop()
    assert not logins
