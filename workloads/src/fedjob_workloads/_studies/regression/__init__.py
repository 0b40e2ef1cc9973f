"""Fit a regression by Newton's method, from sums over the sites.

A *likelihood* says which sums give the loss and its derivatives at some parameters. An *estimator* is the task that
maximises it over several rounds. A *model* is a kind of regression, which creates an estimator for any columns. `glm`
and `ordinal` are two kinds; the folders ``survival`` and ``mixed`` add others. These modules import the protocol,
``rounds`` and ``design``. Rows can have `weights`. Start with `fit`.
"""
