"""The lock of a job: each package that its bundle adds to the image, in pip's format. The job's status keeps it."""

from typing import Final

MAX_LOCK: Final = 100_000
"""Longest lock in characters, which is enough for about 500 packages."""
