"""Find the columns that a job names, and those that it may use, from its settings alone.

A site compares them with the columns that it offers, shows them on the consent screen, and holds each later task to
them. Columns are given as keys. No file is read.

A job names columns in ``data.parameters``, in ``privacy.columns``, or through its workload, as in a study's formula.
"""

from collections.abc import Callable, Collection

from fedjob_client._datasets.offer import offer_of
from fedjob_client._policy.offers import OUTCOME
from fedjob_client.errors import RefusedError
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.config import ClientConfig, DataConfig


def visible_columns(data: DataConfig) -> tuple[str, ...] | None:
    """Return the columns that exist for a permitted job; ``None`` if the policy does not list them."""
    offer = offer_of(data)
    if offer is None or offer.offered is None:
        return None
    return tuple(sorted(key for key in offer.offered if offer.shows(key)))


def check_named(wanted: ClientConfig, offered: Collection[str]) -> None:
    """Raise `RefusedError` if a job names a column that the policy does not list, whether or not the file has it."""
    if lacking := sorted(named_columns(wanted).difference(offered)):
        remedy = "correct the name, or ask the site to offer it"
        raise RefusedError(f"offer: {wanted.data.name} has no column {lacking[0]!r}; {remedy}")


def named_columns(config: ClientConfig) -> frozenset[str]:
    """Return the columns that a job needs by name."""
    named = _privacy_columns(config) | _in_parameters(config, *OUTCOME, "categorical", "numeric", "reference")
    if of_workload := policy_of(config).column_use(config):
        named |= of_workload.keys
    return named


def names_outcome(config: ClientConfig) -> bool:
    """Return whether a job gives its outcome by name, and not by its position in the file."""
    workload_selects_columns = policy_of(config).column_use(config) is not None
    if workload_selects_columns:
        return True
    parameters = config.data.parameters
    outcome = parameters.get("label", parameters.get("event"))
    return isinstance(outcome, str)


def column_filter(config: ClientConfig) -> Callable[[str], bool]:
    """Return a test for whether a job's own settings let it use a column."""
    ignored = _in_parameters(config, "ignore")
    only = fixed_columns(config)
    return lambda key: key not in ignored and (only is None or key in only)


def fixed_columns(config: ClientConfig) -> frozenset[str] | None:
    """Return the only columns that a job uses; ``None`` if it takes whatever a site offers."""
    of_workload = policy_of(config).column_use(config)
    if of_workload is not None and not of_workload.takes_all:
        return of_workload.keys
    if _privacy_columns(config):
        return named_columns(config)
    return None


def _privacy_columns(config: ClientConfig) -> frozenset[str]:
    """Return the columns in the job's ``privacy.columns``."""
    if config.privacy is None:
        return frozenset()
    return frozenset(name_key(column.name) for column in config.privacy.columns or ())


def _in_parameters(config: ClientConfig, *parameters: str) -> frozenset[str]:
    """Return the names in some parameters of the data. A number may be a position, which only the reader can tell."""
    names: list[object] = []
    for parameter in parameters:
        value = config.data.parameters.get(parameter)
        names += value if isinstance(value, list | dict) else [value]
    return frozenset(name_key(name) for name in names if isinstance(name, str))
