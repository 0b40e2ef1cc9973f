"""Fit a regression by Newton's method, from sums over the sites.

A *likelihood* says which sums give the loss and its derivatives at some parameters. An *estimator* is the task that
maximises it over several rounds. A *model* is a kind of regression, which creates an estimator for any columns. `glm`,
`stratified`, `negative_binomial` and `ordinal` are such kinds; ``survival``, ``competing`` and ``mixed`` add others.
Rows can have `weights`, and `links` turns predictors into means. Start with `fit`.
"""
