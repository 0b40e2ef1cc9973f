"""Turn the objections that a site's rules yield into the client's exceptions."""

from collections.abc import Iterable
from typing import Final

from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._policy.terms import Objection
from fedjob_protocol._registry.workloads import MissingWorkloadError

TABLES: Final = "tables"
"""The workload that reads a site's files, and has the rules on their rows."""


def refuse(objections: Iterable[Objection]) -> None:
    """Raise the first objection, if there is one.

    The server gets the message. So the objection's advice for the site is left out, since it may quote the policy.

    Raises:
        RefusedError: The policy does not allow the job.
        SettingsError: The job's settings are invalid.
    """
    for objection in objections:
        kind = SettingsError if objection.is_invalid else RefusedError
        raise kind(objection.message)


def lacking_tables(rule: str, work: str) -> RefusedError:
    """Return the refusal of some ``work`` by a site that lacks the code of tables, and with it the checks of rows."""
    return RefusedError(f"{rule}: the site cannot {work}, since {MissingWorkloadError(TABLES)}")
