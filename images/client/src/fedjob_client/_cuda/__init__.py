"""Training of built-in models on a GPU: regressions by Numba kernels, networks by PyTorch.

`choice` decides whether a client uses the GPU. For regressions, `kernels` has the kernels, and `gradient` the data and
the training; `networks` does all of it for networks. Numba's CUDA support and PyTorch are imported only if there is a
GPU.

A *link* names the kind of regression, and its kernel. A *tile* is the examples that one block of threads sums. A
*narrow* kernel serves models with one score and few features, and a *wide* one all others.

Networks use PyTorch because cuDNN is faster than our kernels would be. It takes gigabytes, so only the image
``client-torch`` includes it.

``numba-cuda`` is optional: Numba has a copy of its API, with the simulator for the tests. That copy gets no more fixes,
and the successor ``numba-cuda-mlir`` has no simulator, so the kernels use only what all three share. The variant
``cu12`` runs on older drivers and cards; ``cu13`` fits PyTorch's wheels.

This folder imports the built-in models, whose CPU code is the reference, and `fedjob_client.torch`.
Start with `choice`.
"""
