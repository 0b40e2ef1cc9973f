"""Follows the rounds of a system in its log."""

import re
from pathlib import Path


class Progress:
    """Counts the marks in a growing file. Several threads may ask."""

    def __init__(self, file: Path, mark: bytes) -> None:
        self._file = file
        self._mark = mark
        self._size_and_count = (0, 0)

    def count(self) -> int:
        """Return the number of marks so far."""
        known_size, count = self._size_and_count
        size = self._file.stat().st_size if self._file.exists() else 0
        if size != known_size:
            count = len(re.findall(self._mark, self._file.read_bytes()))
            self._size_and_count = (size, count)
        return count
