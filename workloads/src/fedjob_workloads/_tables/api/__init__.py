"""The Python API for tables: the arguments of `Job.from_tables` and its like, data frames, and `fedjob.fit`.

This folder imports `drafting`, and the command line's `fedjob._api`. Start with `arguments`.
"""
