"""The client of a federated job: runs a `fedjob_client.trainer.Trainer`.

Must not import NumPy: `fedjob_client._command` first sets the number of threads.
"""

from fedjob_protocol._compat import old_names

old_names.install(__name__)
