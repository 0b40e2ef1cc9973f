"""The noise of differential privacy for clients.

With the unit ``Client``, each update is clipped and has the weight 1. The aggregator adds integer noise to their sums
before it computes the next model, so that the model hides each client's part.
"""

from typing import Final

from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._privacy.noise import SecretRandom, discrete_gaussian, grid_sensitivity
from fedjob_protocol._privacy.settings import Differential

BLOCK_ELEMENTS: Final = 1 << 16


def add_noise(sums: Sums, settings: Differential, scale_bits: int) -> None:
    """Add the noise that hides one clipped update of weight 1 to a round's sums, in place."""
    # The sums count multiples of 2**-scale_bits. In that unit, this bounds the norm of a clipped and rounded update.
    sensitivity = grid_sensitivity(settings.clip_norm, scale_bits, sums.size)
    sigma = settings.noise_multiplier * sensitivity
    source = SecretRandom()
    for begin in range(0, sums.size, BLOCK_ELEMENTS):
        block = sums[begin : begin + BLOCK_ELEMENTS]
        block += discrete_gaussian(sigma, block.size, source)
