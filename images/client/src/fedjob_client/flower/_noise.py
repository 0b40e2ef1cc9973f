"""Keep the noise of Flower's mods for differential privacy secret: the server knows the job's seed.

Flower draws that noise from NumPy's global generator, which a client seeds for reproducible trainings. The server could
then compute the noise, and subtract it. So before an app is loaded, Flower's function is replaced by one that is seeded
by the operating system.
"""

import sys
from functools import cache

import numpy as np
from flwr.clientapp.mod import localdp_mod

from fedjob_client.randomness import mark_private
from fedjob_client.trainer import Array


@cache
def protect_noise() -> None:
    """Replace the function that both kinds of `LocalDpMod` draw their noise with."""
    defining_module = sys.modules[localdp_mod.add_gaussian_noise_inplace.__module__]
    for module in (defining_module, localdp_mod):  # the second has imported it by name
        vars(module)["add_gaussian_noise_inplace"] = _add_noise


def _add_noise(input_arrays: list[Array], std_dev: float) -> None:
    mark_private("LocalDpMod")  # from here on, this process seeds no training from the job's seed
    generator = np.random.default_rng()
    for array in input_arrays:
        array[...] += generator.normal(0, std_dev, array.shape).astype(array.dtype)
