"""The arithmetic that must give the same bits in every program, and the file format of tensors.

Sums are *exact*: values are rounded once to integers, so a total depends on neither order nor grouping. Start with
`fixed_point`, which defines that for updates; `accumulator` implements it, and `sums` does the same for statistics.
`tensors` reads and writes models. This folder may import only `training`, `_codes` and `wire`.
"""
