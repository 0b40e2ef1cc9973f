"""Hold a trainer to its group's declaration that it keeps nothing between rounds.

The hosts of such a group train each other's clients, so whatever one step left would be missing in the next. The
client's `StateKeeper` looks for a state after each step, as for any trainer, and then fails instead of storing it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from fedjob_client.errors import TrainerError
from fedjob_protocol._codes.errors import shortened


def not_stateless(finding: str, remedy: str) -> TrainerError:
    """Return the error for a trainer that contradicts the declaration."""
    return TrainerError(f"the group is declared stateless, but its trainer {finding}; {remedy}, or remove `stateless`")


@dataclass(frozen=True, slots=True)
class Stateless:
    """The declaration for one client, whose trainer knows ``folder`` as ``context.state_folder``."""

    folder: Path | None

    def check(self, *, names: Sequence[str], problem: str | None, has_drawn: bool) -> None:
        """Raise `TrainerError` if a step has left something behind.

        Args:
            names: The attributes that it has changed, or the keys of the trainer's ``state_dict``.
            problem: Why the attributes cannot be compared or stored.
            has_drawn: True if it has continued a global random generator.
        """
        if problem:
            raise not_stateless(f"may keep something: {problem}", "inherit from Stateful with an empty state_dict")
        if names:
            raise not_stateless(f"keeps {shortened(names, 5)}", "use local variables")
        if has_drawn:
            raise not_stateless("continues a global random generator", "seed it with config.seed in each training")
        if self.folder and self.folder.is_dir() and any(self.folder.iterdir()):
            raise not_stateless("keeps files in context.state_folder", "write none")
