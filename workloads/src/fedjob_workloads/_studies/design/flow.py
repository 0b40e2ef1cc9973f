"""Has moved to `sections.flow`."""

from fedjob_workloads._studies.sections.flow import FlowSection  # noqa: F401
