"""The job that all systems run."""

from dataclasses import astuple, dataclass
from typing import Final

COLUMNS: Final = 400


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """The size of a job."""

    tensors: int
    rows: int
    """Rows of each tensor."""
    dtype: str
    rounds: int
    clients: int

    @property
    def parameters(self) -> int:
        """The number of values in the model."""
        return self.tensors * self.rows * COLUMNS

    def arguments(self) -> list[str]:
        """Return the workload as a program's arguments."""
        return [str(value) for value in astuple(self)]

    @classmethod
    def parse(cls, arguments: list[str]) -> "Workload":
        """Return the workload in a program's arguments."""
        tensors, rows, dtype, rounds, clients = arguments
        return cls(tensors=int(tensors), rows=int(rows), dtype=dtype, rounds=int(rounds), clients=int(clients))
