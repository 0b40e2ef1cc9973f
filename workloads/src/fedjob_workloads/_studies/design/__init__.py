"""From a site's columns to the numbers that a regression is fitted to, by R's rules.

`evaluation` computes the `values` of a formula's variables. `model_frame` keeps them for the analysed rows.
`model_matrix` has the design, and `outcome` codes the left side. These modules know nothing of rounds. Start with
`model_frame`.
"""
