"""Pool the sites' summaries of their tables, and find the sites that differ.

The *survey* is the exchange before round 1 in which each site sends such a summary. Its result is the *preparation*,
the encoding of rows that all sites share, and *findings*: errors, warnings and notes. In a *plain* survey the operator
sees each summary (`mismatches`). In a *masked* one it sees only their sum (`totals`), and sites compare themselves with
that (`flags`). Both apply the same `rules`, and word their `warnings` alike.

This folder does no I/O. It may import `_tables`, the traits of models and the strategies. Start with `pooling`.
"""
