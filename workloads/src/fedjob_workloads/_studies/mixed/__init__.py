"""Mixed models: regressions with a *random intercept* for each site, ``(1 | .site)``, as R's lme4 fits them.

The sites' intercepts count as draws from a normal distribution, whose standard *deviation* is estimated. Each site is
one whole group, so the likelihood is still a sum over sites. `linear` has it in closed form, and `logistic` needs
`quadrature`. Start with `model`.
"""
