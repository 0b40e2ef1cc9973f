"""The total step size of SGD, for algorithms that correct or count its steps.

Scaffold and FedNova divide an update by the distance that a constant gradient of 1 would have moved a parameter. Two
steps at the learning rate 0.1 give 0.2; with momentum 0.9, they give 0.1 + 0.19.
"""

from dataclasses import dataclass

from fedjob_client.errors import TrainerError


@dataclass(slots=True)
class StepSize:
    """Follows a parameter whose gradient is always 1. In FedNova's paper, its distance is the rate times ‖a‖₁."""

    distance: float = 0.0
    velocity: float | None = None
    """The momentum buffer; ``None`` before the first step with momentum."""

    def step(self, rate: float, momentum: float, dampening: float = 0.0, *, nesterov: bool = False) -> None:
        """Take a step by the rule of ``torch.optim.SGD``, which the built-in optimizer shares."""
        if not momentum:
            self.distance += rate
            return
        if self.velocity is None:
            self.velocity = 1.0
        else:
            self.velocity = momentum * self.velocity + 1 - dampening
        direction = 1 + momentum * self.velocity if nesterov else self.velocity
        self.distance += rate * direction


def needs_sgd(problem: str, remedy: str) -> TrainerError:
    """Return the error for a training whose steps cannot be corrected and counted."""
    return TrainerError(f"the strategy relies on the steps of SGD, but {problem}; {remedy}, or choose another strategy")
