"""An algorithm's cache at a client.

An algorithm sees it as ``site.cache``, and keeps there what it can compute again from the rows, such as binned columns.
It is emptied when the preparation changes.
"""

from collections.abc import MutableMapping
from typing import Any

from fedjob_protocol._tables.preparation import Preparation


class SiteCache:
    """The cache for one trainer's rows. It is no attribute of the trainer, so it is never stored with its state."""

    def __init__(self) -> None:
        self._values: dict[str, Any] = {}
        self._preparation: Preparation | None = None
        self.is_used = False
        """True after a query or any access. A process with many clients then keeps this trainer loaded."""

    def values(self, preparation: Preparation | None) -> MutableMapping[str, Any]:
        """Return the entries that were made under a preparation."""
        is_unchanged = preparation is self._preparation or preparation == self._preparation  # identity is faster
        if not is_unchanged:
            self._values = {}
        self._preparation = preparation
        self.is_used = True
        return self._values
