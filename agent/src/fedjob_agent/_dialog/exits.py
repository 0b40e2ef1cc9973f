"""End a site's command with one line for an expected error, and with the exit code that a supervisor needs."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from fedjob_client.errors import ClientError
from fedjob_protocol._runtime.process import log_to_stderr
from fedjob_protocol._runtime.system import escape_unencodable_output
from fedjob_protocol.wire import printable

EXIT_DISMISSED: Final = 4
"""Exit code of an agent that a supervisor should not start again."""


class DismissedError(ClientError):
    """The site has left or was removed, or another agent has taken over. Starting again does not help."""


@contextmanager
def reporting(log_level: str | None = None) -> Iterator[None]:
    """Run the work of a command. Without a level, the log shows only the messages of warnings and errors."""
    if log_level:
        log_to_stderr(log_level)
    escape_unencodable_output()
    try:
        yield
    except (ClientError, OSError) as error:
        line = f"fedjob-client: {printable(str(error))}"
        if isinstance(error, DismissedError):
            sys.stderr.write(f"{line}\n")
            sys.exit(EXIT_DISMISSED)
        sys.exit(line)
