"""Propensity weights, which make the two arms of an observational study comparable.

A row's *propensity* is its probability of being treated, by a logistic model of the `treatment`. The `estimands` turn
it into a weight, which stays at the site and must pass its `limits`. The *estimand* names the patients whom both arms
then represent. Regressions then use the `weights`, and so do the survival `curves`. `balance`, `overlap` and `log_odds`
show how well that has worked.

Start with `weights`.
"""
