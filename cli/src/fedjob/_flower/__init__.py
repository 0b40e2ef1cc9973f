"""Run the `ServerApp` of a Flower app beside the engine.

The app has a process of its own (`fedjob_client.flower._server_app`). It sends requests, and waits for each answer:

- ``project``: the app's name and spec. The answer has the folder, the seeds and the number of clients.
- ``initial``: the server's metrics of the initial model.
- ``stage``: a strategy starts, with the spec of its job. Until ``finish``, `director` answers:

  - ``initialize``, once a client has created the initial model;
  - ``train`` and ``evaluate`` with a round and its clients, once they are done, with their errors;
  - ``report`` with the metrics of a round, at once.

- ``end`` or ``error``: the app has returned, or not.

A *stage* is the job for one start of a strategy. Start with `app`. This folder imports `fedjob._engine` and what that
imports, but never Flower itself.
"""
