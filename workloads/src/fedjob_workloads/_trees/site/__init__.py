"""Boosted trees at a site, outside the queries that grow them: the table, the site's checks, and evaluation.

Trees take *raw* inputs, with missing values and categories as they are. Their label is *open*: it may have classes or
values. This folder may import the client, the tables and `boosting`. Start with `table`.
"""
