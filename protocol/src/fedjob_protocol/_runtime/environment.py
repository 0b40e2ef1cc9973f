"""Environment variables that a program's starter sets. This module imports next to nothing."""

from typing import Final

HASH_SEED_VARIABLE: Final = "PYTHONHASHSEED"
FIXED_HASH_SEED: Final = {HASH_SEED_VARIABLE: "0"}
"""The default of all programs. Otherwise a set of strings has another order in each process, and so have the labels
that a trainer numbers with one."""
HUB_KERNELS_VARIABLE: Final = "USE_HUB_KERNELS"
NO_HUB_KERNELS: Final = {HUB_KERNELS_VARIABLE: "NO"}
"""The default of all clients. On a GPU, transformers would download and run code that nobody has approved."""
TEMPORARY_STATE_VARIABLE: Final = "FEDJOB_TEMPORARY_STATE"
"""``1`` if a client's state directory is deleted with its pod."""
NODE_RANK_VARIABLE: Final = "FEDJOB_NODE_RANK"
"""In each pod of a client with several nodes: its number. Node 0 runs the client, and the others only ranks."""
FIRST_NODE_VARIABLE: Final = "FEDJOB_FIRST_NODE"
"""The name or address at which the further nodes reach node 0."""
NODE_KEY_VARIABLE: Final = "FEDJOB_NODE_KEY"
"""A key and its certificate, in PEM. All nodes of a client have the same, and trust no other."""
SCRIPT_VARIABLE: Final = "_FEDJOB_SCRIPT"
"""Tells a training script that a client has started it, and with which settings."""
UNREAD_DRAFT_VARIABLE: Final = "_FEDJOB_UNREAD_DRAFT"
"""Tells the clients of `fedjob.fit` that their manifest was drafted without reading their tables."""
PACKAGES_VARIABLE: Final = "FEDJOB_PACKAGES"
"""Environment variable with the folder of the job's packages."""
