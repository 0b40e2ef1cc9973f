"""Start a site's agent with its machine, for ``fedjob-client service``.

Start with `systemd`, which writes the unit for Linux. On Windows, a task from `windows` starts the `supervisor`. Both
take the terminal's settings from `variables`. This folder imports nothing else of `_federation`.
"""

from typing import Final

EXIT_DISMISSED: Final = 4
"""Exit code of an agent that a supervisor should not start again."""
