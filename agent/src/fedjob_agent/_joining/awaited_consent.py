"""Consent to a ``join`` that has no terminal, as in a pod: it waits, and a person agrees with another command.

The waiting ``join`` stores its terms in the site's folder. ``fedjob-client consent`` shows them, and stores a copy as
the answer. So an answer counts only for the terms that the person has read. The chart's values can answer too, with the
digest of the offer. With ``decisions.join``, a new site goes on without an answer, and its agent withholds the offer.
"""

import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, TypeAlias

from fedjob_agent._dialog.person import user_name
from fedjob_agent._dialog.terminal import require_consent, say
from fedjob_agent._hub.status_log import StatusLog
from fedjob_agent._offer.workload import consent_lines
from fedjob_agent._running.refresh import NO_REFRESH, REFRESH_SECONDS, Refresh
from fedjob_agent._running.status_maps import STATUS_MAP, StatusMaps
from fedjob_agent._running.status_texts import offer_texts
from fedjob_agent._state.declared import read_decisions
from fedjob_agent._state.folder import AgentFolder, read_record, write_record
from fedjob_client.errors import SettingsError
from fedjob_protocol.wire import Answer

POLL_SECONDS: Final = 0.2
JOIN_SECONDS: Final = 120.0
"""Longest time that ``consent`` waits for the end of the ``join``."""


class Terms(Answer):
    """The terms to which a site consents."""

    lines: tuple[str, ...]
    question: str
    public_lines: tuple[str, ...] = ()
    """Those that tell no more of the site's files than the offer does."""
    digest: str = ""
    """The digest of the offer."""
    can_wait: bool = False
    """True if nothing is lost when the site goes on, and consents later."""


Ask: TypeAlias = Callable[[Terms], bool]
"""Gets consent to terms that were printed, or raises `SettingsError`. Returns false if no person has given it."""


def _terms_file(folder: AgentFolder) -> Path:
    """Return the file that exists from a question to the end of its ``join``. The site's chart looks for it."""
    return folder.path / "terms.json"


def _answer_file(folder: AgentFolder) -> Path:
    return folder.path / "consent.json"


@contextmanager
def awaiting_consent(folder: AgentFolder) -> Iterator[Ask]:
    """Provide a way to ask that waits for `give_consent`."""

    def ask(terms: Terms) -> bool:
        write_record(_terms_file(folder), terms)
        say(f"The site waits for your consent. To give it, run `{folder.command('consent')}`.")
        maps = StatusMaps.of(os.environ)
        refresh = Refresh.of(os.environ)
        log = StatusLog()
        show_at = 0.0
        while read_record(_answer_file(folder), Terms) != terms:
            wanted = read_decisions(os.environ)
            if wanted.offer == terms.digest or (wanted.join and terms.can_wait):
                return False
            if maps and refresh and time.monotonic() >= show_at:
                show_at = time.monotonic() + REFRESH_SECONDS
                texts = offer_texts([*terms.public_lines], terms.digest, is_consented=False, wanted=wanted)
                with log.attempt("cannot write the site's status, retrying"):
                    maps.write(STATUS_MAP, {"site": ["The agent starts once the site has consented."], **texts})
                with log.attempt(NO_REFRESH):
                    refresh.look()
            time.sleep(POLL_SECONDS)
        _answer_file(folder).unlink()
        return True

    # The first process of a container would otherwise ignore the signal.
    usual_handler = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        yield ask
    finally:
        signal.signal(signal.SIGTERM, usual_handler)
        _terms_file(folder).unlink(missing_ok=True)


def give_consent(folder: AgentFolder, *, is_given: bool) -> None:
    """Show the terms of a waiting ``join``, ask, and wait until it has joined; raise `SettingsError`."""
    terms = read_record(_terms_file(folder), Terms)
    if terms is None and folder.enrolment_file.exists() and folder.enrolment().needs_declared_consent:
        _consent_after_joining(folder, is_given=is_given)
        return
    if terms is None:
        raise SettingsError(f"nothing waits for consent in {folder.state_dir}; see the agent's log")
    say(*terms.lines)
    require_consent(terms.question, "--yes", is_given=is_given)
    write_record(_answer_file(folder), terms)
    deadline = time.monotonic() + JOIN_SECONDS
    while read_record(_terms_file(folder), Terms) == terms and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
    is_unfinished = any(file.exists() for file in (_terms_file(folder), _answer_file(folder), folder.joining_file))
    if is_unfinished or not folder.enrolment_file.exists():
        _answer_file(folder).unlink(missing_ok=True)
        raise SettingsError("the site has not joined; see the agent's log")
    say(f"{folder.site} is a site of the federation {folder.hub.federation}.")


def _consent_after_joining(folder: AgentFolder, *, is_given: bool) -> None:
    """Put a person's consent in the place of the values'."""
    say(*consent_lines(folder.policy(), folder.state_dir))
    require_consent("Offer this?", "--yes", is_given=is_given)
    folder.audit("federation", told={"event": "consent"}, analysis={"user": user_name()})
    folder.amend(needs_declared_consent=False)
    say(f"{folder.site} offers this to the federation {folder.hub.federation}. decisions.offer no longer applies.")
