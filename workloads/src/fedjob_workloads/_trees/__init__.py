"""Boosted trees from exact sums. Importing `parameters` needs no NumPy."""
