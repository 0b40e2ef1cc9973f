"""Choose the rows of a table that are held out: at random, by patient, or a share of each user's.

``data.parameters.user`` names a column with the owner of each example, such as its author. The partition ``ByUser``
gives all examples of a user to one client, so each user needs held-out examples for that client to evaluate on. Users
are known only by a hash of their id.
"""

from typing import Final

import numpy as np

from fedjob_client._datasets.offer import Offer
from fedjob_client._datasets.whole_groups import held_out_patients
from fedjob_client.data.dataset import Array, random_generator
from fedjob_client.errors import SettingsError
from fedjob_protocol._numerics.patients import has_repeats

HELD_OUT: Final = 0.2
"""The share of rows that are held out by default, and with the data set ``csv`` always."""
ROWS_SEED: Final = 4180
USERS_SEED: Final = 0x757365


def check_not_member(user: object, offer: Offer | None) -> None:
    """Raise `SettingsError` if ``user`` is set at a real site, where a job could select rows by a withheld column."""
    is_real_site = offer is not None  # an offer has the terms of a site's policy
    if user is not None and is_real_site:
        raise SettingsError("data.parameters.user: is for simulations, not for a site's data; remove it")


def held_out_rows(rows: int, share: float, patients: Array | None, source: str) -> Array:
    """Return for each row of the file ``source`` whether it is held out. The rows of a patient stay together."""
    if patients is not None and has_repeats(patients):
        return held_out_patients(patients, share, source)
    count = int(rows * share + 1e-9)  # 100 * 0.29 is slightly below 29
    is_held_out = np.zeros(rows, dtype=bool)
    is_held_out[random_generator(ROWS_SEED).permutation(rows)[:count]] = True
    return is_held_out


def training_rows(rows: int, patients: Array | None) -> Array:
    """Return the positions of the rows that remain if the default share is held out."""
    return np.flatnonzero(~held_out_rows(rows, HELD_OUT, patients, "data csv"))


def held_out_of_each(users: Array, share: float, units: Array | None = None) -> Array:
    """Return for each example whether it is held out: a share of every user's, with one on each side if it has two.

    Args:
        users: The user of each example.
        share: The share of each user's units to hold out, rounded to whole units.
        units: A hash for each example. Those with equal hashes are a *unit*, which stays on one side, and the lowest
            are held out. By default each example is a unit of its own, in a fixed random order.
    """
    if not share or not len(users):
        return np.zeros(len(users), bool)
    if units is None:
        units = np.empty(len(users), np.uint64)
        units[np.argsort(users, kind="stable")] = random_generator(USERS_SEED).permutation(len(users))
    order = np.lexsort((units, users))  # by user, and within each by unit
    users = users[order]
    units = units[order]
    is_new_user = np.append(True, users[1:] != users[:-1])
    is_new_unit = is_new_user | np.append(True, units[1:] != units[:-1])
    user_number = np.cumsum(is_new_user) - 1
    unit_number = np.cumsum(is_new_unit) - 1
    first_unit_of_user = unit_number[is_new_user]
    rank_within_user = unit_number - first_unit_of_user[user_number]

    units_per_user = np.bincount(user_number[is_new_unit])
    rounded_share = np.floor(units_per_user * share + 0.5)
    held_out_per_user = np.minimum(np.maximum(rounded_share, 1), units_per_user - 1)
    is_held_out = np.empty(len(users), bool)
    is_held_out[order] = rank_within_user < held_out_per_user[user_number]
    return is_held_out
