"""Log states and lasting problems once, although a site's agent meets them in each pass of its loop.

Each line belongs to a *topic*, a text that the caller chooses. It is logged only if it differs from that topic's last.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from fedjob_agent._dialog.exits import DismissedError
from fedjob_client.errors import ClientError
from fedjob_protocol._kubernetes.errors import ApiError
from fedjob_protocol.wire import printable

MAX_TOPICS: Final = 1000

_log = logging.getLogger("fedjob_client.agent")


class StatusLog:
    """The last line on each topic."""

    def __init__(self) -> None:
        self._lines: dict[str, str] = {}

    def __contains__(self, topic: str) -> bool:
        return topic in self._lines

    def tell(self, topic: str, line: str, level: int = logging.INFO, *, with_traceback: bool = False) -> None:
        """Log a line unless it is the last one on its topic."""
        last_line = self._lines.pop(topic, None)  # inserting it again keeps the topics in the order of their last use
        if line != last_line:
            _log.log(level, "%s", printable(line), exc_info=with_traceback)
        self._lines[topic] = line
        if len(self._lines) > MAX_TOPICS:
            oldest_topic = next(iter(self._lines))
            del self._lines[oldest_topic]

    @contextmanager
    def attempt(self, topic: str) -> Iterator[None]:
        """Log an error of the block in place of raising it. The topic is in this log while the block fails."""
        try:
            yield
        except DismissedError:  # the site has left the federation, or another agent has taken over: this one must end
            raise
        except Exception as error:  # noqa: BLE001 - nothing that a hub sends may end the agent and its other jobs
            is_expected = isinstance(error, ClientError | ApiError | OSError)
            self.tell(topic, f"{topic}: {error}", logging.WARNING, with_traceback=not is_expected)
        else:
            self._lines.pop(topic, None)
