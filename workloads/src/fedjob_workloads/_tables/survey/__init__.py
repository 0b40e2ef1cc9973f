"""Pool the sites' summaries of their tables, and find the sites that differ.

The survey's result is the preparation, and *findings*: errors, warnings and notes. In a *plain* survey the operator
sees each summary (`mismatches`). In a masked one it sees only their sum (`totals`), and sites compare themselves with
that (`flags`). Both apply the same `rules`, and word their `warnings` alike.

A *part* is one site's summary of one column, and a *flag* is the name of a finding about it, such as ``sparse``. The
*design* holds the settings that all sites share. The *blank* is the summary without figures that they share. Sites
*are apart* if they have files of their own, and not parts of one partition.

This folder does no I/O. It imports no NumPy, and only `member_advice` imports a program. Start with `pooling`.
"""
