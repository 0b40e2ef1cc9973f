"""Newton's method for regressions. `steps` has the one loop that all fits share, those of studies too.

`strategy` is the strategy Newton, which fits a table's label. This folder does no I/O, and imports no program.
"""
