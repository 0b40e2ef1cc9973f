"""Run a Flower app. Flower is installed with the app.

``fedjob run DIR`` starts `_server_app`, in which the `ServerApp` runs from start to end. Each start of a strategy is a
`_stage`, and one job. Its messages reach the clients as `_files`; the job aggregates and commits the updates.

``fedjob init --flower DIR`` starts ``python -m fedjob_client.flower``, which writes a `_manifest`. Its clients build
the messages themselves: ``training.parameters`` is the config record of trainings.

Both have ``trainer: fedjob_client.flower:App``, with these ``model.parameters``:

- ``serverapp``, ``clientapp``: the apps, as in ``pyproject.toml``; ``config``: ``context.run_config``.
- ``order``: the position of each of the app's arrays among their sorted names.
- ``weightKey``: the metric that weights an update; ``unweighted``: none does.
- In a manifest, ``evaluate``: the config record of evaluations; ``changes``, ``evaluateChanges``: the settings that
  change in later rounds; ``records``: the names of the array record and the config record.
- With a running `ServerApp`, ``stage``: its number, from 1; ``nodes``: the size of the grid; ``readsUpdates``: the
  strategy gets the arrays of each reply.

For maintainers: `_strategies` maps the app's strategy to one of ours, or refuses it, and `_client_app` is the trainer.
*Legacy* means Flower's older API, with ``server_fn`` and ``NumPyClient``. A *stage* is one start of a strategy. Its
*journal* keeps the finished rounds, which a resumed app *replays*. The *grid* is the object through which an app sends
messages to its clients, the *nodes*. A *layout* is the names, types and shapes of some arrays. A *rehearsal* runs the
app's strategy on synthetic replies, in a throwaway process. This folder imports Flower and the trainer interface, and
knows nothing of tasks. Start with `_takeover`.
"""

from fedjob_client.flower._client_app import App

__all__ = ["App"]
