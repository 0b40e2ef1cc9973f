"""Choose which replayed training steps are checked against a real step of the user's PyTorch trainer.

``training.vectorize`` records a step as a program, and replays it for other batches and clients. Checking every replay
would be slower than the ordinary loop. So these are checked: the first uses of each program, one batch of each new
client and round, and a small random share of the rest.
"""

import random
from collections import Counter
from typing import Final

FIRST_USES: Final = 8
"""The first so many uses of a program are all checked, also with slightly perturbed weights."""
SHARE: Final = 1 / 64
"""The chance that any other step is checked. A fixed interval could hit the same batch in each round."""


class Sampling:
    """Chooses the steps of one process and class of trainer. A check can refuse a training, but never changes it."""

    def __init__(self) -> None:
        self._random = random.Random(0)  # noqa: S311 - no secret
        self._uses = Counter[bytes]()
        self._clients: set[int] = set()
        self._round: int | None = None
        self._countdown = 0
        """Batches up to the one that was chosen for the current training."""

    def begin_training(self, client: int, round_number: int, batches: int) -> None:
        """Choose one of the next ``batches`` if the client or the round is new."""
        is_new = client not in self._clients or round_number != self._round
        self._countdown = self._random.randint(1, batches) if is_new else 0
        self._clients.add(client)
        self._round = round_number

    def is_new(self, program: bytes) -> bool:
        """Return whether a program is in its first uses."""
        return self._uses[program] <= FIRST_USES

    def takes(self, program: bytes) -> bool:
        """Count a batch, and return whether to compare it."""
        self._uses[program] += 1
        self._countdown -= 1
        is_chosen_batch = self._countdown == 0
        return is_chosen_batch or self.is_new(program) or self._random.random() < SHARE

    def forget_programs(self) -> None:
        """Treat all programs as new."""
        self._uses.clear()
