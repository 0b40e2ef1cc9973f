"""The built-in models, in NumPy with explicit gradients, so that a client needs no deep-learning library.

A model is stateless: it maps parameters and a batch to a gradient, a loss or predictions. Each registers its name for
``model.name`` with ``@built_in``, and `fedjob_client.builtin` trains it. A *family* is a regression that also gives
second derivatives, for Newton's method.

This folder imports the trainer interface and the data sets, and Numba only for large problems. Start with `model`.
"""
