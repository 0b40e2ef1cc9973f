"""Vectorized training of the built-in dense models on a GPU.

Both variants subclass the CPU's `StackedDescent`, which trains one copy of a model for each client: regressions use a
Numba kernel, perceptrons use PyTorch. This folder imports `_vectorize.dense` and `_cuda`, and each GPU library only
when a model needs it. Start with `groups`.
"""
