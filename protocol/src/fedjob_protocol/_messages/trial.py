"""What ``fedjob try`` tells the client program about the rest of the job."""

from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig
from fedjob_protocol.wire import Message


class LeakCheck(Message):
    """Two neighbouring clients to train in both orders."""

    host: ClientConfig
    trainings: tuple[TrainingConfig, TrainingConfig]
    libraries: tuple[str, ...] = ()
    """Large libraries to import ahead."""
    packing: str | None = None
    """Why the clients would share a process, which makes a leak an error; ``None`` if they would not."""


class TrialOptions(Message):
    """The checks of a trial."""

    clients_evaluate: bool = False
    """Each client needs held-out examples."""
    evaluates: bool = True
    """The job calls ``evaluate`` at all."""
    evaluator_has_data: bool = False
    """The evaluator reads other data than the client."""
    evaluator: ClientConfig | None = None
    """Evaluates instead of a client that has no held-out examples."""
    leaks: LeakCheck | None = None
    host: ClientConfig | None = None
    """With ``training``, and as many clients as one has in a round, if they could train together."""
