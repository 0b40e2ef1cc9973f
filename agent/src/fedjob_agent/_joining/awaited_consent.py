"""Consent to a ``join`` that has no terminal, as in a pod: it waits, and a person agrees with another command.

The waiting ``join`` stores its terms in the site's folder. ``fedjob-client consent`` shows them, and stores a copy as
the answer. So an answer counts only for the terms that the person has read.
"""

import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, TypeAlias

from fedjob_agent._dialog.terminal import require_consent, say
from fedjob_agent._state.folder import AgentFolder, read_record, write_record
from fedjob_client.errors import SettingsError
from fedjob_protocol.wire import Answer

POLL_SECONDS: Final = 0.2
JOIN_SECONDS: Final = 120.0
"""Longest time that ``consent`` waits for the end of the ``join``."""

Ask: TypeAlias = Callable[[Sequence[str], str], None]
"""Gets consent to some terms that were printed, given them and a question; raises `SettingsError` without it."""


class _Terms(Answer):
    lines: tuple[str, ...]
    question: str


def _terms_file(folder: AgentFolder) -> Path:
    """Return the file that exists from a question to the end of its ``join``. The site's chart looks for it."""
    return folder.path / "terms.json"


def _answer_file(folder: AgentFolder) -> Path:
    return folder.path / "consent.json"


@contextmanager
def awaiting_consent(folder: AgentFolder) -> Iterator[Ask]:
    """Provide a way to ask that waits for `give_consent`."""

    def ask(lines: Sequence[str], question: str) -> None:
        terms = _Terms(lines=tuple(lines), question=question)
        write_record(_terms_file(folder), terms)
        say(f"The site waits for your consent. To give it, run `{folder.command('consent')}`.")
        while read_record(_answer_file(folder), _Terms) != terms:
            time.sleep(POLL_SECONDS)
        _answer_file(folder).unlink()

    # The first process of a container would otherwise ignore the signal.
    usual_handler = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        yield ask
    finally:
        signal.signal(signal.SIGTERM, usual_handler)
        _terms_file(folder).unlink(missing_ok=True)


def give_consent(folder: AgentFolder, *, is_given: bool) -> None:
    """Show the terms of a waiting ``join``, ask, and wait until it has joined; raise `SettingsError`."""
    terms = read_record(_terms_file(folder), _Terms)
    if terms is None:
        raise SettingsError(f"nothing waits for consent in {folder.state_dir}; see the agent's log")
    say(*terms.lines)
    require_consent(terms.question, "--yes", is_given=is_given)
    write_record(_answer_file(folder), terms)
    deadline = time.monotonic() + JOIN_SECONDS
    while read_record(_terms_file(folder), _Terms) == terms and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
    is_unfinished = any(file.exists() for file in (_terms_file(folder), _answer_file(folder), folder.joining_file))
    if is_unfinished or not folder.enrolment_file.exists():
        _answer_file(folder).unlink(missing_ok=True)
        raise SettingsError("the site has not joined; see the agent's log")
    say(f"{folder.site} is a site of the federation {folder.hub.federation}.")
