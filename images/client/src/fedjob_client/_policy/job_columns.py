"""The columns that a job names, and those that it may use. All are keys; no file is read."""

from collections.abc import Callable, Collection

from fedjob_client._datasets.offer import offer_of
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._policy.offers import OUTCOME
from fedjob_client.errors import RefusedError
from fedjob_protocol.config import ClientConfig, DataConfig
from fedjob_workloads._studies.policy import received_study


def visible_columns(data: DataConfig) -> tuple[str, ...] | None:
    """Return the columns that exist for a permitted job; ``None`` if the policy does not list them."""
    offer = offer_of(data)
    if offer is None or offer.strict is None or offer.strict.offered is None:
        return None
    return tuple(sorted(filter(offer.strict.shows, offer.strict.offered)))


def check_named(wanted: ClientConfig, offered: Collection[str]) -> None:
    """Raise `RefusedError` if a job names a column that the policy does not list, whether or not the file has it."""
    if lacking := sorted(named_columns(wanted).difference(offered)):
        remedy = "correct the name, or ask the site to offer it"
        raise RefusedError(f"offer: {wanted.data.name} has no column {lacking[0]!r}; {remedy}")


def named_columns(config: ClientConfig) -> frozenset[str]:
    """Return the columns that a job needs by name."""
    named = _declared(config) | _listed(config, *OUTCOME, "categorical", "numeric", "reference")
    if study := received_study(config):
        selection = study.selection()
        named |= selection.read | selection.grouping
    return named


def column_filter(config: ClientConfig) -> Callable[[str], bool]:
    """Return a test for whether a job's own settings let it use a column."""
    study, ignored = received_study(config), _listed(config, "ignore")
    only = named_columns(config) if _declared(config) else None
    if study and not study.has_dot:
        only = study.selection().read | study.selection().grouping
    return lambda key: key not in ignored and (only is None or key in only)


def _declared(config: ClientConfig) -> frozenset[str]:
    return frozenset(name_key(column.name) for column in (config.privacy.columns if config.privacy else None) or ())


def _listed(config: ClientConfig, *parameters: str) -> frozenset[str]:
    """Return the names in some parameters of the data. A number may be a position, which only the reader can tell."""
    values = map(config.data.parameters.get, parameters)
    cells = (cell for value in values for cell in (value if isinstance(value, list | dict) else [value]))
    return frozenset(name_key(cell) for cell in cells if isinstance(cell, str))
