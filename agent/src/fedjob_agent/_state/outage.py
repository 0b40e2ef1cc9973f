"""The agent's note that it cannot reach the hub, for the site's commands and its page."""

from contextlib import suppress
from typing import Final

from pydantic import AwareDatetime

from fedjob_agent._state.folder import AgentFolder, read_dispensable, write_record
from fedjob_client.errors import SettingsError
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.wire import Answer

_FILE: Final = "outage.json"


class _Outage(Answer):
    since: AwareDatetime


def note_contact(folder: AgentFolder, *, is_lost: bool) -> None:
    """Store the beginning of an outage, or forget it."""
    file = folder.path / _FILE
    with suppress(OSError, SettingsError):  # a full disk must not stop the polls
        if not is_lost:
            file.unlink(missing_ok=True)
        elif not file.exists():
            write_record(file, _Outage(since=utc_now()))


def outage_warning(folder: AgentFolder) -> str | None:
    """Return what a person has to know while the hub is away."""
    if outage := read_dispensable(folder.path / _FILE, _Outage):  # the next contact deletes a damaged file
        return (
            f"Warning: the agent has not reached the hub since {outage.since:%Y-%m-%d %H:%M} UTC. Your decisions "
            "apply here at once, but the hub has not heard of later ones, and its news may be missing."
        )
    return None
