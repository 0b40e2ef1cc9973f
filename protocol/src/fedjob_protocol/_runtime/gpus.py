"""The environment variables that tell a client of its GPUs."""

from typing import Final

GPUS_VARIABLE: Final = "FEDJOB_GPUS"
"""Environment variable with a client's number of GPUs."""
ALL_VISIBLE: Final = "visible"
"""The value of `GPUS_VARIABLE` for a client that owns all the GPUs that it sees."""
SLOT_VARIABLE: Final = "FEDJOB_GPU_SLOT"
"""Users' code takes this number, modulo that of the visible GPUs, for the index of its GPU. So it is always 0."""


def gpus_variable(gpus: int) -> dict[str, str]:
    """Return the environment that tells a client its ``gpus``."""
    return {GPUS_VARIABLE: str(gpus)} if gpus > 1 else {}
