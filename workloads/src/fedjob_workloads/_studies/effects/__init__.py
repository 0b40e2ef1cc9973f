"""Turn the coefficients of a fitted model into effects that readers understand.

Start with `means`, which predicts all rows under each arm of a treatment. `risks` does that over time for a Cox model.
Both get the arms from `treatment`, and their errors from `contrasts`. `interaction` tests whether subgroups differ.
`own_intercept` serves ``strata(.site)``. `spline_curves` and `covariance` need no sums beyond those of the fit.
"""
