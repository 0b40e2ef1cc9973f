"""Check that a trainer keeps nothing between rounds if it is ``stateless``, or has no volume for its state.

The hosts of a stateless group train each other's clients, so whatever one step left would be missing in the next. The
client's `StateKeeper` looks for a state after each step, as for any trainer, and then fails instead of storing it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from fedjob_client.errors import StateError, TrainerError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason


class NotKeptError(StateError):
    """A client has state, but its pod has no volume."""

    reason = Reason.STATE_NOT_KEPT


def not_kept(names: Sequence[str] = ()) -> NotKeptError:
    """Return the error for a client whose state, with some attributes, would end with its pod."""
    remedy = "its state directory would end with its pod; set spec.clientState.persistent to true"
    return NotKeptError(
        f"the client keeps {shortened(names, 5) or 'state'}, but {remedy}", f"it has state, but {remedy}"
    )


def not_stateless(finding: str, remedy: str) -> TrainerError:
    """Return the error for a trainer that contradicts the declaration."""
    return TrainerError(f"the group is declared stateless, but its trainer {finding}; {remedy}, or remove `stateless`")


@dataclass(frozen=True, slots=True)
class Stateless:
    """The declaration for one client, whose trainer knows ``folder`` as ``context.state_folder``."""

    folder: Path | None

    def check(self, *, names: Sequence[str], has_drawn: bool) -> None:
        """Raise `TrainerError` if a step has left something behind.

        Args:
            names: The attributes that it has changed, or the keys of the trainer's ``state_dict``.
            has_drawn: True if it has continued a global random generator.
        """
        if names:
            raise not_stateless(f"keeps {shortened(names, 5)}", "use local variables")
        if has_drawn:
            raise not_stateless("continues a global random generator", "seed it with config.seed in each training")
        if self.folder and self.folder.is_dir() and any(self.folder.iterdir()):
            raise not_stateless("keeps files in context.state_folder", "write none")
