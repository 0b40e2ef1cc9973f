"""One reader for tables as people save them: CSV, workbooks, parquet, and the files of SPSS, Stata and SAS.

`formats` turns a file into a grid. `margins` drops rows of units and totals, `recoding` applies the site's rules, and
`columns` gives each column a *kind*, such as number, category or date. The result is a `Table`. `roles` finds the
patient's column; `identifying`, `personal` and `offered` protect a site's patients. `frozen` stores such a table as the
cohort of a project.

A column's *facts* are its metadata, such as its unit and value labels. Its *codes* number its distinct values from 0,
with -1 for a missing one: ``a, b, a, NA`` has the codes ``0, 1, 0, -1``. *Levels* are the keys of a category. A column
is *released* if the site's own policy declares it to be an ordinary one, whatever it looks like. Each guess adds a
*note*, which names the parameter that overrides it.

pyarrow starts a thread when it is imported, so the modules that use it are imported only after a fork.
Start with `reader`.
"""
