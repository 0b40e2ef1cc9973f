"""Find the site's agent. This is the only way from the training client into `fedjob_agent`."""

from importlib.util import find_spec
from typing import Final

AGENT_COMMANDS: Final = "fedjob_agent._commands.program:main"
"""The command line of ``fedjob-client`` at a site."""
NO_AGENT: Final = "the site's agent is not installed; for this command, reinstall fedjob-client or fedjob"
"""The agent has no distribution of its own: both of these contain it."""


def has_agent() -> bool:
    """Return whether this installation has the agent, without importing it."""
    return find_spec("fedjob_agent") is not None
