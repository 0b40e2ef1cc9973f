"""Has moved to `rounds.plan`."""

from fedjob_workloads._studies.rounds.plan import CENSUS, Plan  # noqa: F401
