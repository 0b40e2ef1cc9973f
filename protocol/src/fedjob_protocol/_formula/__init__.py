"""R's model formulas, from text to the values of their variables. Nothing here evaluates text as code.

Only `values`, `evaluation` and `splines` import NumPy; the operator uses the others.
"""
