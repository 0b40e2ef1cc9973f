"""The client of a federated job: runs a `fedjob_client.trainer.Trainer`.

In each round it fetches the model, trains on its own data, and uploads the difference. Of our other packages it may
import only the protocol. Start with `trainer`, and then `_tasks`.

This file must not import NumPy: `fedjob_client._command` first sets the number of threads.
"""

from fedjob_protocol._compat import old_names

old_names.install(__name__)
