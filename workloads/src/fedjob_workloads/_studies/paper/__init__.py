"""Turn the stored result of a study into the tables, figures and sentences of a paper.

The `StudyResult` has true counts. Those above 0 and below ``min_count`` are *small*, and are hidden here, together with
every figure from which a reader could work one out. An *arm* is a group of rows with one value of the column ``by``.

`by_arm`, `by_site`, `flow`, `curves` and `estimates` build the content; `names`, `wording`, `caveats`, `methods` and
`recoding` give the words; `webpage`, `figures` and `spreadsheet` format it. To show a new result, build it in
`assembly`, as a field of a subclass of `Report`, and add it to ``templates/study.html`` and `spreadsheet`.

The folder may import the protocol, the operator's `_report`, and the mathematics of studies. Start with `assembly`.
"""
