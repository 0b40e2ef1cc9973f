"""Turn the stored result of a study into the tables, figures and sentences of a paper.

The `StudyResult` has true counts. Those above 0 and below ``min_count`` are *small*, and are hidden here, together with
every figure from which a reader could work one out. A term consists of *parts*, each a variable with perhaps a level:
one for a main effect, several for an interaction.

`by_arm`, `by_site`, `flow`, `curves` and `estimates` build the content; `names`, `wording`, `caveats`, `methods` and
`recoding` give the words; `printing`, `figures` and `spreadsheet` format it. `assembly` builds the
report of one model, and `plan` joins several, with `differences`, `overview`, `plan_methods` and `chapters`. To show a
new method's results, add one file to `topics`, as `topic` explains.

The folder may import the tables, the operator's `_report`, and the mathematics of studies. Start with `assembly`.
"""
