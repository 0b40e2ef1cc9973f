"""Has moved to `rounds.census`."""

from fedjob_workloads._studies.rounds.census import Census  # noqa: F401
