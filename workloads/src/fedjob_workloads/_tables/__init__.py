"""Tables: what studies, trees, fine-tuning and all other jobs on a site's files have in common.

The files here are the parts through which the engine calls this code, and `data_set`, the parameters of ``table``. To
follow a file into a job, start with `reading`, then `site`, then `survey`. The folders are:

- Reading: `reading` turns a file into typed columns, and `databases` a query into a file. `csv` is the data set of
  plain numbers, and `media` has those of images and texts.
- In a job: `site` summarises, guards and encodes a site's rows, `survey` pools the summaries, `newton` fits
  regressions, and `paper` adds to the report. `formula` parses R's notation, and `schemas` has shared results.
- A site's rules: `offering` drafts its policy, and `strict` compares a job's rows with those of earlier jobs.
- Projects: `listing` says whether an analysis is approved, `cohort` freezes the rows, `pooled` has the rules that all
  sites apply together, and `project` holds a member to them.
- Commands: `drafting` writes a manifest for `cli` and `api`, `catalogue` compares one with the sites' offers, and
  `checks` looks at files without a job.

A *grid* is a file's raw cells, a *place* is a column's position, and a *gap* is a missing value. A *level* is one value
of a category. A *side* of a split is training, validation or test. *Examples* are often images or texts, as opposed to
a table: ``has_examples`` is true for those.
"""
