"""`script.federate`: the training loops of transformers, TRL and Lightning, divided into the rounds of a job.

The library's loop starts once and never ends. Before each of its epochs, a callback checks whether the round is
complete, and if so waits in `script.rounds` for the next one. It may import the rest of `fedjob_client.script`.

Start with `federate.py`, then `pacer.py`, which is the same for all libraries.
"""
