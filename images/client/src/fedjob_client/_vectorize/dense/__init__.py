"""Vectorized training of the built-in dense models: regressions and perceptrons.

Arrays here are *stacked*: they have an axis with one entry for each client. `stacked_batches` lays the clients' batches
side by side, and `stacked_descent` takes the steps. This folder imports the built-in models and NumPy, but no GPU
library. Start with `stacked_batches`.
"""
