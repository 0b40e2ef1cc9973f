"""The training of each group of clients, as all parties of a secure sum sign it.

Parties sign their tasks' settings, so that a server cannot tell them different things. If groups train differently,
their tasks differ. Each party then gets the values of all groups, checks its task against them, and signs those.
"""

from typing import Annotated, Protocol, Self

from pydantic import Field

from fedjob_protocol.wire import ClientIndex, Message, Whole, is_absent


class _Settings(Protocol):
    @property
    def local_steps(self) -> int | None: ...
    @property
    def epochs(self) -> int: ...
    @property
    def batch_size(self) -> int: ...


def amount_of(settings: _Settings) -> tuple[int | None, int, int]:
    """Return the values in which groups may differ: steps, epochs and batch size."""
    return settings.local_steps, settings.epochs, settings.batch_size


def amount_text(settings: _Settings) -> str:
    """Return a phrase such as "40 steps in batches of 32"."""
    count = settings.local_steps or settings.epochs
    unit = "step" if settings.local_steps else "epoch"
    return f"{count} {unit}{'' if count == 1 else 's'} in batches of {settings.batch_size}"


class GroupAmount(Message):
    """The amount of training of one group's clients in a round."""

    first: ClientIndex
    """Index of the group's first client."""
    count: Annotated[int, Whole(1, 1_000_000)]
    """Number of the group's indices."""
    local_steps: Annotated[int, Whole(1, 1_000_000)] | None = Field(default=None, exclude_if=is_absent)
    epochs: Annotated[int, Whole(1, 1_000_000)]
    batch_size: Annotated[int, Whole(1, 10_000_000)]

    @classmethod
    def of(cls, settings: _Settings, *, first: int, count: int) -> Self:
        """Return the amount of a group that trains with these settings."""
        local_steps, epochs, batch_size = amount_of(settings)
        return cls(first=first, count=count, local_steps=local_steps, epochs=epochs, batch_size=batch_size)

    @property
    def clients(self) -> range:
        """The indices of the group's clients."""
        return range(self.first, self.first + self.count)


def if_unequal(amounts: tuple[GroupAmount, ...]) -> tuple[GroupAmount, ...] | None:
    """Return the amounts of all groups; ``None`` if they are the same, so that each task tells them already."""
    return amounts if len(set(map(amount_of, amounts))) > 1 else None
