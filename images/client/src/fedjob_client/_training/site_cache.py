"""An algorithm's cache at a client.

An algorithm sees it as ``site.cache``, and keeps there what it can compute again from the rows, such as binned columns.
It is emptied when the *preparation* changes: the rules by which rows become the model's inputs.
"""

from collections.abc import MutableMapping
from typing import Any

from fedjob_protocol._tables.preparation import Preparation


class SiteCache:
    """Belongs to one trainer, which reads its rows once. It is beside the trainer, so it is never stored as state."""

    def __init__(self) -> None:
        self._values: dict[str, Any] = {}
        self._preparation: Preparation | None = None
        self.is_used = False
        """True if a host should keep the trainer: it has answered queries, or an algorithm has looked here."""

    def values(self, preparation: Preparation | None) -> MutableMapping[str, Any]:
        """Return the entries that were made under a preparation."""
        if preparation is not self._preparation and preparation != self._preparation:
            self._values = {}
        self._preparation = preparation
        self.is_used = True
        return self._values
