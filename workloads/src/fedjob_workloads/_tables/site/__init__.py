"""A site's table in a job: how it is read, what may be told about it, and how its rows become examples.

In the survey, each site sends a summary of its columns. The pooled summaries give the preparation: the means, scales
and category levels by which all sites encode their rows alike. A member's *limits* set the fewest patients that a
figure may describe. An *own client* is started by the job's owner, who has its file anyway.

The *outcome* is the label after ``data.parameters.positive`` has turned it into yes or no. A column *leaks* if it gives
the label away.

Start with `trainer`, which implements the client's `SurveyedTrainer` with these steps:

- Reading: `source` opens a `site_table`, with the functions in `opening`.
- The survey: `statistics` and `column_summary`; under ``spec.privacy``, `declared`.
- Refusals: `guard` applies `small_groups` and `strict`.
- Encoding: `preprocessing` for trainers, `rows` for algorithms, and `prediction` for new rows.

To the survey, images and texts are a table that has only a label (`example_table`). So they share its classes, limits,
masks and partitions. A workload adapts all this through `workload`.

This folder may import the client, and the folders that read and judge tables. It sends nothing itself.
"""
