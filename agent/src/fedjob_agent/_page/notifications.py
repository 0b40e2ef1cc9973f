"""Tell a site's steward by mail or webhook that a decision waits.

``notify.txt`` in the state directory has one URL of Apprise in each line, a *recipient*. These hold passwords, so they
are not in the policy, and no message quotes them. Each recipient hears once of each decision; only a crash between
sending and storing repeats it. A notification has nothing from the site's data, and not the page's address.
"""

import hashlib
import threading
from collections.abc import Sequence
from typing import Final

from fedjob_agent._approval.review import Review
from fedjob_agent._dialog.screen import literal
from fedjob_agent._hub.status_log import StatusLog
from fedjob_agent._page.delivery_causes import collected_causes
from fedjob_agent._page.waiting import Pending, pending_decisions
from fedjob_agent._policy.data_files import file_version
from fedjob_agent._policy.setting_lines import setting_lines
from fedjob_agent._projects.cohorts import watched_files
from fedjob_agent._state.folder import AgentFolder, read_dispensable, write_record
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol.wire import Answer, printable

RECIPIENTS_FILE: Final = "notify.txt"
SENT_FILE: Final = "notified.json"
WATCH_SECONDS: Final = 2.0
QUIET_SECONDS: Final = 60.0
"""The pause after a notification, so that a hub cannot flood a mailbox."""
LONGEST_PAUSE_SECONDS: Final = 900.0
_FAILURE: Final = "cannot notify the steward, retrying"


class _Sent(Answer):
    """A digest for each recipient and waiting decision that it has heard of."""

    receipts: frozenset[str] = frozenset()


def recipients(folder: AgentFolder) -> dict[int, str]:
    """Return the recipients by their line; raise `SettingsError`."""
    return setting_lines(folder.state_dir / RECIPIENTS_FILE)


def notify_until(folder: AgentFolder, stopping: threading.Event) -> None:
    """Send notifications until told to stop. This blocks on mail servers, so it needs its own thread."""
    status = StatusLog()
    # Each new verdict has a line in the audit log.
    watched = (folder.state_dir / RECIPIENTS_FILE, folder.audit_file, folder.keys_file)
    handled = None
    failures = 0
    while not stopping.wait(WATCH_SECONDS):
        if file_version(folder.state_dir / RECIPIENTS_FILE) is None:
            continue
        versions = [file_version(file) for file in (*watched, *watched_files(folder))]
        if versions == handled:
            continue
        with status.attempt(_FAILURE):
            if notify_once(folder):
                stopping.wait(QUIET_SECONDS)
            handled = versions
        failures = failures + 1 if _FAILURE in status else 0
        if failures:
            stopping.wait(backoff_seconds(failures, QUIET_SECONDS, LONGEST_PAUSE_SECONDS))


def notify_once(folder: AgentFolder) -> bool:
    """Send each recipient its news, and return whether there were any; after trying all, raise `SettingsError`."""
    urls = recipients(folder)
    if not urls:
        return False
    review = Review(folder)
    projects, _ = review.projects()
    jobs, _ = review.jobs()
    pending = pending_decisions(folder, projects, jobs)
    sent = _current_receipts(folder, {_receipt(url, item) for url in urls.values() for item in pending})
    has_sent = False
    problems = []
    for line, url in urls.items():
        news = [item for item in pending if _receipt(url, item) not in sent]
        if not news:
            continue
        folder.check_room()  # without its receipt, it would be sent again and again
        if problem := _deliver(folder, url, "a decision waits for you", _text(news, url)):
            problems.append(f"{RECIPIENTS_FILE}, line {line}: {problem}")
            continue
        has_sent = True
        sent |= {_receipt(url, item) for item in news}
        write_record(folder.path / SENT_FILE, _Sent(receipts=sent))
    if problems:
        raise SettingsError("; ".join(problems))
    return has_sent


def send_test(folder: AgentFolder) -> list[str]:
    """Send each recipient a test; raise `SettingsError` if one fails."""
    urls = recipients(folder)
    if not urls:
        raise SettingsError(f"there is no recipient; write one into {folder.state_dir / RECIPIENTS_FILE}")
    problems = []
    for line, url in urls.items():
        if problem := _deliver(folder, url, "a test", "You get a message like this when a decision waits for you."):
            problems.append(f"{RECIPIENTS_FILE}, line {line}: {problem}")
    if problems:
        raise SettingsError("; ".join(problems))
    return ["The test was sent. Check that it has arrived."]


def _current_receipts(folder: AgentFolder, possible: set[str]) -> frozenset[str]:
    """Return the stored receipts, and drop those of settled decisions: a project may pause a second time."""
    stored = read_dispensable(folder.path / SENT_FILE, _Sent) or _Sent()  # a damaged file costs one repeat
    current = stored.receipts & possible
    if current != stored.receipts:
        write_record(folder.path / SENT_FILE, _Sent(receipts=current))
    return current


def _receipt(url: str, item: Pending) -> str:
    return hashlib.sha256(ascii((url, item.view, item.id, item.version)).encode()).hexdigest()


def _text(news: Sequence[Pending], url: str) -> str:
    is_mail = url.lower().startswith(("mailto://", "mailtos://"))
    lines = []
    for item in news:
        lines.append(f"{item.headline}.")
        if item.purpose and is_mail:  # a chat would interpret its markup
            lines.append(f"Its purpose, in the coordinator's words: {literal(printable(item.purpose))}")
    return "\n".join([*lines, "", "To decide, open your bookmark of the site's page. This message has no link to it."])


def _deliver(folder: AgentFolder, url: str, subject: str, text: str) -> str | None:
    """Send one message; return the problem if that fails."""
    title = f"{folder.site} in the federation {folder.hub.federation}: {subject}"
    with collected_causes() as causes:
        import apprise  # noqa: PLC0415 - slow, and most agents never need it

        sender = apprise.Apprise(asset=apprise.AppriseAsset(app_id="fedjob", app_desc="fedjob", async_mode=False))
        if not sender.add(url):
            return "this is no URL of Apprise; write one such as mailtos://USER:PASSWORD@HOST?to=ADDRESS"
        causes.clear()
        if sender.notify(title=title, body=text, body_format=apprise.NotifyFormat.TEXT):
            return None
    cause = causes[0] if causes else "check the server's name and port, the user and the password"
    return f"the message was not delivered: {cause}"
