"""From a site's columns to the numbers that a regression is fitted to, by R's rules.

`evaluation` computes the `values` of a formula's variables. The *model frame* has them for the complete rows of the
subset. The *design* lists the columns of the *model matrix*, and `outcome` codes the left side. These modules know
nothing of rounds, and import only the protocol. Start with `model_frame`.
"""
