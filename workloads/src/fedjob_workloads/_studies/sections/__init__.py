"""The sections of a study: the flow of rows, Table 1, the regression, survival, and the comparison of the sites.

A *section* chooses the *tasks* that it needs, each a computation from the sites' sums. When they have ended, it turns
them into its part of the results, with warnings and notes. The mathematics is in ``regression``, ``survival``,
``mixed`` and ``table_one``, which this folder imports beside ``rounds``, ``design`` and ``consent``.
Start with `order`.
"""
