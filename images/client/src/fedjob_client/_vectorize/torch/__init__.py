"""Train the clients of a `TorchTrainer` together, for ``training.vectorize``.

A step of the default loop is recorded once as PyTorch's basic operations (`recording`), and replayed without modules or
autograd (`replay`): for one client, or for a fixed number of them at once (`wide`). The user's code runs only in its
own client's turn (`steps`), and a recording serves another client only if all that the code can read is equal there
(`reach`). Some steps (`sampling`) are compared with the trainer's own (`comparison`). `group` has the entry.
"""
