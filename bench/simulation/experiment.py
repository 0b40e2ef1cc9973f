"""The settings and results that both systems share. The environment of pfl-research imports this module too."""

from dataclasses import dataclass
from itertools import pairwise
from typing import Literal


@dataclass(frozen=True, slots=True, kw_only=True)
class Experiment:
    """FedAvg with one epoch of SGD per round, on clients that are sampled without replacement."""

    work: Literal["small", "mcmahan", "logistic"]
    clients: int
    per_round: int
    rounds: int
    batch_size: int = 20
    learning_rate: float = 0.1
    seed: int = 0
    evaluate_every: int | None = None
    """Interval of evaluations in rounds. The last round is always evaluated."""
    images: str | None = None
    """For ``mcmahan``: the folder of the IDX files."""
    partition: str | None = None
    """For ``mcmahan``: ``IID``, or ``Shards`` with two shards per client."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The results of one run."""

    ends: tuple[float, ...]
    """Seconds from the command to the end of each round."""
    seconds: float
    """Seconds from the command to its exit."""
    accuracy: dict[int, float]
    """Test accuracy by round."""
    memory: int = 0
    """Largest sampled sum of the PSS of all processes, in bytes."""
    status: int = 0
    """Largest sampled size of fedjob's status as compact JSON, in bytes."""

    @property
    def gaps(self) -> list[float]:
        """Seconds of each round after the first."""
        return [later - earlier for earlier, later in pairwise(self.ends)]

    @property
    def final_accuracy(self) -> float:
        """Test accuracy after the last round."""
        return self.accuracy[len(self.ends)]
