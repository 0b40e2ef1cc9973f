"""Federate a training script as it is. A manifest names it as ``trainer: train.py``.

Replace the loop over the epochs, and report the size of the data::

    from fedjob_client import script

    data = load(script.context().index)
    for epoch in script.rounds(model, keep=[optimizer, schedule], alone=10):
        ...
        epoch.report(num_examples=len(data), metrics={"loss": loss})

With a ``Trainer`` of transformers, TRL or Lightning, call `federate` before the training instead.
The script still runs alone under ``python``. `docs/training/scripts.md` is the guide.

For maintainers: this folder runs in the script's process, and `fedjob_client._scripts` in the client's. `_program`
starts the script, and `_session` answers the client from within the loop. It may import `_lifecycle` and the layers
below it, but importing the package itself has to stay cheap. Start with `_rounds`.
"""

from fedjob_client.script._context import ScriptContext, context
from fedjob_client.script._frameworks.federate import federate
from fedjob_client.script._round import Round
from fedjob_client.script._rounds import rounds

__all__ = ["Round", "ScriptContext", "context", "federate", "rounds"]
