"""The options that ``fedjob try`` passes to the client program.

A *trial* trains one client once, without a job, to find mistakes in the user's trainer early. That client knows only
its own configuration, so these messages tell it what the rest of the job would demand. A *leak* is state that passes
from one client of a host to the next, for example through a global variable.
"""

from typing import Final

from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig
from fedjob_protocol.wire import Message

IDLE_REMEDY: Final = (
    "let its loop run in every round, with an optimizer that has the shared parameters; if it has converged, report "
    "its loss"
)
LOST_ENTRY: Final = (
    "rounding to multiples of 2^-30 loses the change of an entry of the model, which the client's log names; store it "
    "in a smaller unit, or as its logarithm"
)
UNCHANGED_REMEDY: Final = (
    "let the loop change the very model that script.rounds got, with an optimizer that has its parameters and a "
    "learning rate above 0; to evaluate a given model without training, set spec.model.initFrom"
)


class LeakCheck(Message):
    """A test for leaks: two neighbouring clients train in both orders, and their updates must not change."""

    host: ClientConfig
    """The configuration of a host with both clients."""
    trainings: tuple[TrainingConfig, TrainingConfig]
    """The training settings of each of the two clients."""
    libraries: tuple[str, ...] = ()
    """The large libraries, such as PyTorch, to import before the trainings start."""
    packing: str | None = None
    """Why the clients would share a process, which makes a leak an error; ``None`` if they would not."""


class TrialOptions(Message):
    """The checks of a trial."""

    clients_evaluate: bool = False
    """True if the job evaluates at the clients, so that each needs held-out examples."""
    evaluates: bool = True
    """True if the job calls the trainer's ``evaluate`` anywhere."""
    evaluator_has_data: bool = False
    """True if the job's evaluator reads other data than the client."""
    evaluator: ClientConfig | None = None
    """The configuration of the evaluator, which is tried if the client has no held-out examples."""
    preparation: Preparation | None = None
    """The coding of columns and classes for all sites, or ``None`` to derive one from this client's data."""
    must_train: bool = False
    """True if the job fails unless a script changes the model."""
    last_round: int | None = None
    """The round that a script's schedule has to reach."""
    whole_training: TrainingConfig | None = None
    """The settings of the job's rounds, which the trial shortens."""
    neighbour: ClientConfig | None = None
    """Another client with the same script, which is tried if the script may compute a buffer from its data."""
    leaks: LeakCheck | None = None
    """The test for leaks, or ``None`` to skip it."""
    host: ClientConfig | None = None
    """The configuration of a host for trying vectorized training, or ``None`` if the clients cannot train together.

    It includes the training settings, and has as many clients as a host of the job trains in one round.
    """
