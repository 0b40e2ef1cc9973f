"""Wait for an analysis of a project, and say for whom. The hub keeps the request, so a lost contact loses nothing."""

import logging
import math
import time
from collections.abc import Callable
from functools import partial
from typing import Final, TypeVar

from fedjob._cluster.client import UNREACHABLE
from fedjob._errors import FedjobError, JobFailedError, WaitTimeoutError
from fedjob._federation.folder import NO_HUB
from fedjob._federation.projects import ProjectAccess
from fedjob_protocol._federation.project_api import RequestState, RequestView

QUIET_SECONDS: Final = 3.0
"""An obstacle is told once it has lasted this long. Every analysis passes a few short ones."""
QUIET_RUNNING_SECONDS: Final = 20.0
POLL_SECONDS: Final = 20.0
"""Below the timeouts of all ways to a hub."""
RETRY_SECONDS: Final = 1.0

_log = logging.getLogger("fedjob")
T = TypeVar("T")


class RequestWaiter:
    """The waiting of one call, for at most ``timeout`` seconds. Methods raise `FedjobError`."""

    def __init__(self, access: ProjectAccess, project: str, timeout: float | None) -> None:
        self._access = access
        self._project = project
        self._deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        self._subject = f"the analysis in {project}"
        self._way_on = "analyses() shows whether the hub has it"
        self._status = ""
        self._tell_at = math.inf

    def retrying(self, call: Callable[[], T]) -> T:
        """Make a call that may be repeated, until the hub answers it."""
        while True:
            try:
                return call()
            except FedjobError as error:
                if error.reason not in (NO_HUB, UNREACHABLE):
                    raise
                cause = error.message
            self._note(f"waits for the hub: {cause}", QUIET_SECONDS)
            time.sleep(RETRY_SECONDS)

    def completed(self, view: RequestView) -> RequestView:
        """Return a request once it has its results; raise `JobFailedError` if it fails."""
        view = self.ended(view)
        if view.failure:
            raise JobFailedError(f"{self._subject} has failed: {view.failure.message}", reason=view.failure.reason)
        return view

    def ended(self, view: RequestView) -> RequestView:
        """Return a request once it has its results or a failure."""
        self._subject = f"analysis {view.number} of {self._project}"
        self._way_on = f"it goes on, so call report({view.number}) later, or cancel({view.number})"
        if view.trial_of:
            self._subject = f"the trial of the list of {self._project}"
            self._way_on = "no analysis was asked for, so repeat the call later"
        has_awaited_person = False
        try:
            while view.state in (RequestState.WAITING, RequestState.RUNNING):
                if view.waits_for:
                    is_news = view.awaits_person and not has_awaited_person  # that can take days, so tell it at once
                    has_awaited_person |= view.awaits_person
                    self._note(f"waits for {'; '.join(view.waits_for)}", 0 if is_news else QUIET_SECONDS)
                else:
                    self._note("is running at all its sites", QUIET_RUNNING_SECONDS)
                view = self.retrying(partial(self._next_view, view))
        except KeyboardInterrupt:
            _log.warning("stopped waiting for %s; %s", self._subject, self._way_on)
            raise
        return view

    def _next_view(self, seen: RequestView) -> RequestView:
        remaining = min(self._deadline, self._tell_at) - time.monotonic()
        return self._access.next_view(self._project, seen, min(max(remaining, 0), POLL_SECONDS))

    def _note(self, status: str, quiet_seconds: float) -> None:
        """Tell a status once, after it has lasted a while; raise `WaitTimeoutError` with it when the time is over."""
        now = time.monotonic()
        if now >= self._deadline:
            raise WaitTimeoutError(f"{self._subject} {status}; {self._way_on}")
        if status != self._status:
            self._status = status
            self._tell_at = now + quiet_seconds
        if now >= self._tell_at:
            self._tell_at = math.inf
            _log.warning("%s %s", self._subject, status)  # Python shows this level without any configuration
