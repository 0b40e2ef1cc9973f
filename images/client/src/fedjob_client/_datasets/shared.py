"""A cache, so that the many simulated clients of one process read and divide their data set only once.

Such a process creates a new trainer for each call of a client. It keeps one `SharedData` for all of them, with the
`Results` of the few data sets that were used last.
"""

from collections.abc import Callable, Hashable
from typing import Any, Final, TypeVar, cast

from fedjob_protocol.config import DataConfig

Value = TypeVar("Value")

MAX_DATA_SETS: Final = 4
"""Data sets that are kept. A trainer may name other files for each client."""


class Results:
    """Results of computations over one data set, by name."""

    def __init__(self) -> None:
        self._values: dict[Hashable, Any] = {}

    def once(self, name: Hashable, compute: Callable[[], Value]) -> Value:
        """Return a result, and compute it at its first use. The caller must not change it."""
        if name not in self._values:
            self._values[name] = compute()
        return cast("Value", self._values[name])


class SharedData:
    """Cache of whole data sets and their partitions."""

    def __init__(self) -> None:
        self._data_sets: dict[Hashable, Results] = {}
        self.checks = Results()
        """Results that depend on the process and the job only, such as the choice of a device."""

    def of(self, config: DataConfig) -> Results:
        """Return the results for a data set, which are the same for all parts of its partition."""
        partition_without_index = {**vars(config.partition), "index": None} if config.partition else None
        key = repr({**vars(config), "partition": partition_without_index})
        results = self._data_sets.pop(key, Results())
        self._data_sets[key] = results  # the one that was used last is at the end
        if len(self._data_sets) > MAX_DATA_SETS:
            least_recent = next(iter(self._data_sets))
            del self._data_sets[least_recent]
        return results
