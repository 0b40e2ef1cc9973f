"""The data set ``csv``: a table of numbers that needs no survey.

It shares the formats, the held-out rows and a site's guards with ``table``. Start with `table`.
"""
