"""The environment of the processes that run a user's script.

Experiment trackers and crash reports upload a process's environment, so the job's tokens and keys must not be in it.
"""

import socket
from collections.abc import Mapping
from typing import Final

from fedjob_client._datasets.published import MIRROR_VARIABLE
from fedjob_client.settings import THREAD_VARIABLES
from fedjob_protocol._runtime.environment import FIXED_HASH_SEED, HASH_SEED_VARIABLE
from fedjob_protocol._runtime.gpus import GPUS_VARIABLE, SLOT_VARIABLE
from fedjob_protocol._user_code.packages.activation import package_variables

LOOPBACK: Final = "127.0.0.1"
CLIENT_PREFIX: Final = "FEDJOB_CLIENT_"
PASSED_ON: Final = (CLIENT_PREFIX, "FEDJOB_LOG_", GPUS_VARIABLE, SLOT_VARIABLE, MIRROR_VARIABLE)
"""The beginnings of those of fedjob's variables that a script gets. A new secret is thus left out by default."""


def script_variables(inherited: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of a script, from those of the program that starts it."""
    environment = dict.fromkeys(THREAD_VARIABLES, "1")
    environment["CUBLAS_WORKSPACE_CONFIG"] = ":4096:8"  # makes cuBLAS deterministic, if it is set before its first use
    for name, value in inherited.items():
        if name.startswith(PASSED_ON) or not name.startswith("FEDJOB_"):
            environment[name] = value
    if not environment.get(HASH_SEED_VARIABLE):
        environment |= FIXED_HASH_SEED
    return environment | package_variables(inherited)


def loopback_variables() -> dict[str, str]:
    """Return the environment variables that keep gloo and NCCL on the loopback interface."""
    interface = "lo0" if any(name == "lo0" for _, name in socket.if_nameindex()) else "lo"
    return {
        "GLOO_SOCKET_IFNAME": interface,
        "NCCL_SOCKET_IFNAME": f"={interface}",
        "NCCL_NET": "Socket",
        "NCCL_RAS_ENABLE": "0",
    }
