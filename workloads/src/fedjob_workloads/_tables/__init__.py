"""Tables: what studies, trees, fine-tuning and all other jobs on a site's files have in common.

A *grid* is a file's raw cells, a *place* is a column's position, and a *gap* is a missing value. A *side* of a split is
training, validation or test.
"""
