"""The client of a federated job: runs a `fedjob_client.trainer.Trainer`.

In each round it fetches the model, trains on its own data, and uploads the difference. Of our other packages it may
import only the protocol. Start with `trainer`, and then `_tasks`.

Several folders use these terms, besides those in docs/contribute/terms.md. With ``training.vectorize``, a *group* of
clients trains in one computation, and a *lane* is one client's input to it and position in it. A *correction* is an
array that an algorithm such as Scaffold adds to a gradient in every step. A *rank* is one of the processes, one for
each GPU, that train a single client. A *turn* is one call of a client's trainer.

This file must not import NumPy: `fedjob_client._command` first sets the number of threads.
"""
