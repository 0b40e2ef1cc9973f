"""Read new rows as a site reads its table, and predict for them with a study's report.

A site calls this within its own process. The command line does not import the client, so it starts `program`.
Start with `reading`.
"""
