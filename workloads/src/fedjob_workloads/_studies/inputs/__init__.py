"""Compare between sites what a study reads beyond the surveyed columns: its subset, dates and computed terms.

Each of these is an *input*. After the survey, a site describes its inputs in an *outline*: rounded quartiles, short
hashes of common values, and flags for placeholders. A *flag* also marks a way in which a site differs from the others,
and a *finding* is the warning that follows from it. A *coding*, such as (1, 2), is the first and last code of a column.

Start with `statistics`, the two exchanges. `totals` adds outlines up, `flags` compares them, and `findings` words the
result. `outcomes` is a further exchange, about missing outcomes, with its rules in `outcome_rules`. The operator runs
this code too, so it may import only pure modules.
"""
