"""Has moved to `rounds.task`."""

from fedjob_workloads._studies.rounds.task import within  # noqa: F401
