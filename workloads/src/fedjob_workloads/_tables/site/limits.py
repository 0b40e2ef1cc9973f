"""Refuse a job whose answers would show single rows of a table.

`TableGuard` calls these functions when a site joins and when a model arrives. They gather the algorithm's own
objections and the columns with a small group into one refusal.
"""

import logging
from collections.abc import Collection, Iterable, Sequence
from typing import Final, TypeAlias

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import small_groups_rule
from fedjob_client.data.dataset import Array
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms import Algorithm, DisclosureError, State
from fedjob_workloads._tables.reading.singling_out import singles_out
from fedjob_workloads._tables.site.rows import JoiningSite, PreparedRows

REMEDY: Final = "use fewer columns, or state the exception in the site's policy"

EncodedColumn: TypeAlias = tuple[str, Array, Array | None]
"""The key (normalised name) of a column, its values as a model sees them, and the patient of each value."""

_log = logging.getLogger(__name__)


def check_parameters(algorithm: str, parameters: int) -> None:
    """Raise `SettingsError` if a regression is too large for any site."""
    if parameters > MAX_PARAMETERS:
        excess = f"the columns give {parameters} parameters, more than {MAX_PARAMETERS}"
        raise SettingsError(f"strategy {algorithm}: {excess}; list some in data.parameters.ignore, or use FedAvg")


def objections(algorithm: Algorithm, rows: PreparedRows, preparation: Preparation, limits: Disclosure) -> list[str]:
    """Return the algorithm's reason, if it has one, to refuse its first step."""
    site = JoiningSite(table=rows, min_cell=limits.smallest_group, max_parameter_ratio=limits.max_parameter_ratio)
    try:
        algorithm.check_disclosure(State(preparation=preparation), site)
    except DisclosureError as error:
        return [str(error)]
    except Exception:  # noqa: BLE001 - the check may need a model or all sites' levels; each round repeats it
        _log.debug("cannot check the algorithm's disclosure before round 1", exc_info=True)
    return []


def check_limits(
    broken_rules: Sequence[str],
    columns: Iterable[EncodedColumn],
    limits: Disclosure,
    small_keys: Collection[str],
    unit: str,
) -> None:
    """Raise `RefusedError` with every rule that is broken, so that one change of the policy is enough.

    Args:
        broken_rules: The `objections` of the algorithm.
        columns: The inputs and the outcome, which are searched for small groups.
        limits: The site's limits.
        small_keys: Keys of further columns that are known to have small groups.
        unit: The word for what the limits count: rows or patients.
    """
    refused_keys = set(small_keys)
    if not limits.allow_small_groups:
        for key, values, patients in columns:
            if singles_out(values, limits.min_cell, patients):
                refused_keys.add(key)
    reasons = list(broken_rules)
    if refused_keys:
        # The remedy is stated once, at the end.
        reasons = [reason.removesuffix(f"; {REMEDY}") for reason in reasons]
        reasons.append(small_groups_rule(refused_keys, limits.min_cell, unit))
        reasons.append(REMEDY)
    if reasons:
        raise RefusedError("; ".join(reasons))
