"""Log states and lasting problems once, although the agent meets them again and again."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from fedjob_client._federation.link import DismissedError
from fedjob_client.errors import ClientError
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
        if self._lines.pop(topic, None) != line:
            _log.log(level, "%s", printable(line), exc_info=with_traceback)
        self._lines[topic] = line
        if len(self._lines) > MAX_TOPICS:
            del self._lines[next(iter(self._lines))]

    @contextmanager
    def attempt(self, topic: str) -> Iterator[None]:
        """Log an error of the block in place of raising it. The topic is in this log while the block fails."""
        try:
            yield
        except DismissedError:
            raise
        except Exception as error:  # noqa: BLE001 - nothing that a hub sends may end the agent and its other jobs
            is_expected = isinstance(error, ClientError | OSError)
            self.tell(topic, f"{topic}: {error}", logging.WARNING, with_traceback=not is_expected)
        else:
            self._lines.pop(topic, None)
