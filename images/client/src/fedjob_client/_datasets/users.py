"""Hold out a share of each user's examples, for simulations with the partition ``ByUser``.

``data.parameters.user`` names a column with the owner of each example, such as its author. All examples of a user go to
one client, so each user needs held-out examples for that client to evaluate on. Users are known only by a hash of their
id.
"""

from typing import Final

import numpy as np

from fedjob_client._datasets.offer import Offer
from fedjob_client.data.dataset import Array, random_generator
from fedjob_client.errors import SettingsError

SPLIT_SEED: Final = 0x757365


def check_not_member(user: object, offer: Offer | None) -> None:
    """Raise `SettingsError` at a site, where the column could be one that is withheld, and would select rows."""
    if user is not None and offer is not None:
        raise SettingsError("data.parameters.user: is for simulations, not for a member's data; remove it")


def held_out_of_each(users: Array, share: float, units: Array | None = None) -> Array:
    """Return for each example whether it is held out: a share of every user's, with one on each side if it has two.

    Args:
        users: The user of each example.
        share: Of each user's units, rounded.
        units: Hashes; equal ones stay together, and the lowest are held out. By default each example is a unit, drawn
            by its position among those of its user.
    """
    if not share or not len(users):
        return np.zeros(len(users), bool)
    if units is None:
        units = np.empty(len(users), np.uint64)
        units[np.argsort(users, kind="stable")] = random_generator(SPLIT_SEED).permutation(len(users))
    order = np.lexsort((units, users))
    users = users[order]
    units = units[order]
    is_new_user = np.append(True, users[1:] != users[:-1])
    is_new_unit = is_new_user | np.append(True, units[1:] != units[:-1])
    user = np.cumsum(is_new_user) - 1
    unit = np.cumsum(is_new_unit) - 1
    sizes = np.bincount(user[is_new_unit])
    held = np.minimum(np.maximum(np.floor(sizes * share + 0.5), 1), sizes - 1)
    is_held_out = np.empty(len(users), bool)
    is_held_out[order] = unit - unit[is_new_user][user] < held[user]
    return is_held_out
