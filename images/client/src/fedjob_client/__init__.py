"""The client of a federated job: runs a `fedjob_client.trainer.Trainer`.

Must not import NumPy: `fedjob_client.command` first sets the number of threads.
"""

from fedjob_protocol import old_names

old_names.install()
