"""Keep a list of objects up to date with a watch, for programs without an event loop."""

import json
import logging
from contextlib import suppress
from http import HTTPStatus
from threading import Event, Thread
from typing import Any, Final

from kubernetes.watch.watch import iter_resp_lines
from urllib3 import BaseHTTPResponse

from fedjob_protocol._kubernetes.client import BlockingClient
from fedjob_protocol._kubernetes.errors import ApiError, LoginError
from fedjob_protocol._kubernetes.retries import CONNECT_SECONDS, TRY_SECONDS

WATCH_SECONDS: Final = 60
"""The time after which the server ends a watch. It bounds how long a dead connection goes unnoticed."""

_log = logging.getLogger(__name__)


class Mirror:
    """The objects of a list, which a thread follows until its watch ends. The owner then lists them again.

    The library's own ``Watch`` needs the generated classes.
    """

    def __init__(self, listed: dict[str, Any]) -> None:
        self._objects = {item["metadata"]["name"]: item for item in listed.get("items") or ()}
        self._version = listed.get("metadata", {}).get("resourceVersion", "")
        self._response: BaseHTTPResponse | None = None
        self.is_current = False
        self.is_forbidden = False
        """True if the account lacks the verb ``watch``."""

    @property
    def objects(self) -> list[dict[str, Any]]:
        """The objects as they were last reported."""
        return list(self._objects.values())

    def follow(self, client: BlockingClient, url: str, changed: Event) -> None:
        """Begin to watch the ``url`` of the list, which has a query, and set ``changed`` after each change."""
        self.is_current = True
        watched = f"{url}&watch=true&timeoutSeconds={WATCH_SECONDS}&resourceVersion={self._version}"
        Thread(target=self._watch, args=(client, watched, changed), name="watch", daemon=True).start()

    def close(self) -> None:
        """End the watch."""
        self.is_current = False
        if self._response is not None:
            with suppress(OSError, RuntimeError, ValueError):  # it has ended already
                self._response.shutdown()

    def _watch(self, client: BlockingClient, url: str, changed: Event) -> None:
        try:
            with client.stream(
                "GET", url, None, {}, connect=CONNECT_SECONDS, read=WATCH_SECONDS + TRY_SECONDS
            ) as answer:
                self._response = answer
                self.is_forbidden = answer.status == HTTPStatus.FORBIDDEN
                if answer.status == HTTPStatus.OK and self.is_current:  # it may have been closed during the request
                    self._apply_events(answer, changed)
        except (ApiError, LoginError, ValueError) as error:  # the next list reports what is wrong
            _log.debug("the watch of %s has ended: %s", url, error)
        finally:
            self.is_current = False

    def _apply_events(self, answer: BaseHTTPResponse, changed: Event) -> None:
        for event in map(json.loads, iter_resp_lines(answer)):
            if event.get("type") not in {"ADDED", "MODIFIED", "DELETED"}:  # ERROR: the version has expired
                return
            name = event["object"]["metadata"]["name"]
            objects = self._objects | {name: event["object"]}  # a copy, since another thread reads them
            if event["type"] == "DELETED":
                del objects[name]
            self._objects = objects
            changed.set()
