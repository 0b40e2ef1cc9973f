"""The sections of a study: the flow of rows, Table 1, the regression, survival, and the comparison of the sites.

A section chooses the tasks that it needs. When they have ended, it turns them into its part of the results, with
warnings and notes. Settings add further sections: `effects`, `propensity`, `competing`, `periods` and `prediction`. The
mathematics is in the folders that this one imports, most of which have the name of their section. Start with `order`.
"""
