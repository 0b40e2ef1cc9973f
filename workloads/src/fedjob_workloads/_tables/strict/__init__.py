"""The rules of a site's policy that need the site's rows.

They answer two attacks by a server that chooses its jobs:

- *Differencing*: two jobs sum over nearly the same rows, and their difference is one patient. `site.used_rows` lists a
  job's sets of rows, `whole_file` and `row_sets` recognise these in later exports, and `history` stores them.
  `shared_patients` keeps other jobs away from the patients of a project. `one_site` judges combinations of studies
  with the tests of `pooled`, where sites do not count together, and `studies` is its ledger.
- *Isolation*: a weighted sum of columns is zero in all but a few rows. `examples` refuses it.

A row is recognised by its *token*, a hash of some of its columns under the site's secret key. Start with
`site.site_rules`, which applies all this to a job, and `history`.
"""
