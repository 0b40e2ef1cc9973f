"""Adaptive optimizers on the aggregator: FedAdagrad, FedAdam and FedYogi.

Reddi et al., "Adaptive Federated Optimization", ICLR 2021, Algorithm 2. The mean of the updates, Delta_t, takes the
place of a gradient with the opposite sign, so an optimizer adds it. With v_{-1} = tau^2 and m_{-1} = 0:

    m_t = beta_1 m_{t-1} + (1 - beta_1) Delta_t
    x_{t+1} = x_t + eta m_t / (sqrt(v_t) + tau)

As in the paper, there is no bias correction. The three differ in v_t.

With ``flowerArithmetic``, which matches the library Flower, v_{-1} = 0. FedAdam then multiplies eta in round r (from 1)
by Adam's bias correction, one step ahead: sqrt(1 - beta_2^(r+1)) / (1 - beta_1^(r+1)).

Here x is the model and eta the server's learning rate. At each commit, the aggregator calls `advance` for m and v, and
then `change`, on one flat slice of the model at a time.
"""

from collections.abc import Mapping
from math import sqrt
from typing import Annotated, Final

import numpy as np
from pydantic import Field
from typing_extensions import override

from fedjob_protocol.declaration import Decay, FlowerArithmetic, MeanParameters, ServerLearningRate, built_in
from fedjob_protocol.strategies.strategy import Floats, MeanStrategy
from fedjob_protocol.wire import Number

MEAN: Final = "momentum"
"""Key of the running mean, m_t."""
SQUARES: Final = "squares"
"""Key of the running mean of squares, v_t."""

MeanDecay = Annotated[
    Decay, Field(description="Decay rate of the moving average of the updates (FedAdam, FedYogi, FedAdagrad).")
]


class FedAdagradParameters(MeanParameters):
    """``strategy.parameters`` of FedAdagrad."""

    server_learning_rate: ServerLearningRate = 0.1
    beta1: MeanDecay = 0.0
    tau: Annotated[Number, Field(gt=0, le=1e6)] = 1e-3
    """Added to the square root of v_t, the second moment of the updates, to limit the step size (FedAdam, FedYogi,
    FedAdagrad)."""
    flower_arithmetic: FlowerArithmetic = False


class AdaptiveParameters(FedAdagradParameters):
    """``strategy.parameters`` of FedAdam and FedYogi."""

    server_learning_rate: ServerLearningRate = 0.01
    beta1: MeanDecay = 0.9
    beta2: Decay = 0.99
    """Decay rate of the moving average of the squared updates (FedAdam, FedYogi)."""


@built_in("FedAdagrad", FedAdagradParameters)
class FedAdagrad(FedAdagradParameters, MeanStrategy):
    """Use Adagrad on the aggregator: v_t = v_{t-1} + Delta_t^2. Reddi et al., ICLR 2021, Algorithm 2."""

    @property
    @override
    def initial_state(self) -> Mapping[str, float]:
        return {MEAN: 0.0, SQUARES: 0.0 if self.flower_arithmetic else self.tau**2}

    def next_squares(self, before: Floats, squares: Floats) -> Floats:
        """Return v_t from v_{t-1} and Delta_t^2."""
        return before + squares

    @override
    def advance(self, name: str, before: Floats, mean: Floats) -> Floats:
        if name == MEAN:
            return self.beta1 * before + (1.0 - self.beta1) * mean
        return self.next_squares(before, mean * mean)

    @override
    def change(self, mean: Floats, state: Mapping[str, Floats]) -> Floats:
        return self.server_learning_rate * state[MEAN] / (np.sqrt(state[SQUARES]) + self.tau)


@built_in("FedAdam", AdaptiveParameters)
class FedAdam(AdaptiveParameters, FedAdagrad):
    """Use Adam on the aggregator: v_t = beta_2 v_{t-1} + (1 - beta_2) Delta_t^2. Reddi et al., Algorithm 2."""

    @override
    def next_squares(self, before: Floats, squares: Floats) -> Floats:
        return self.beta2 * before + (1.0 - self.beta2) * squares

    @override
    def round_factor(self, round_number: int) -> float:
        if not self.flower_arithmetic:
            return 1.0
        step = round_number + 1
        return sqrt(1.0 - self.beta2**step) / (1.0 - self.beta1**step)


@built_in("FedYogi", AdaptiveParameters)
class FedYogi(AdaptiveParameters, FedAdagrad):
    """Use Yogi on the aggregator: v_t = v_{t-1} - (1 - beta_2) Delta_t^2 sign(v_{t-1} - Delta_t^2)."""

    @override
    def next_squares(self, before: Floats, squares: Floats) -> Floats:
        return before - (1.0 - self.beta2) * squares * np.sign(before - squares)
