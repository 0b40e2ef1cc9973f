"""Run a Flower app: its `ClientApp` trains and evaluates, its `ServerApp` creates the initial model.

``fedjob run DIR`` and ``fedjob init --flower DIR`` run ``python -m fedjob_client.flower`` in DIR. It reads strategy,
initial model, rounds and settings from the `ServerApp` without training, for a manifest with ``trainer:
fedjob_client.flower:App``. In its ``model.parameters``, ``serverapp`` and ``clientapp`` are the apps as in
``pyproject.toml``, ``config`` is ``context.run_config``, ``evaluate`` the config record of evaluations, and ``order``
the position of each of the app's arrays among their sorted names. ``training.parameters`` is the config record of
trainings; ``changes`` has the settings that change in later rounds.

Flower (flwr 1.22 or later) is installed with the app. Float16 arrays are sent as float32, integers as float64, so that
their mean is exact. ``context.state`` lasts as long as the client's process.
"""

from fedjob_client.flower.client_app import App

__all__ = ["App"]
