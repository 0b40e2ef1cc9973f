"""Import all that `reader` imports on its first use. A local run does that once, before it forks its clients."""

from numpy import ma  # numpy.median imports it

from fedjob_workloads._tables.reading import columns, formats, identifying, offered, recoding, roles, user_ids

__all__ = ["columns", "formats", "identifying", "ma", "offered", "recoding", "roles", "user_ids"]
