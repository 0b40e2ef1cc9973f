"""Look up built-in algorithms, models, data sets and workloads by name, without importing them.

Start with `workloads`, the only way from a program to a workload; `agent` is that from the client to a site's agent.
`builtin` is the table, which ``make generate`` writes. This folder needs no NumPy, and may import `algorithms` and the
folders below it.
"""
