"""The list of algorithms that a site runs: add the client's ``--algorithm`` options to it, and check a job by it.

Algorithms are compared by name, so a site never imports one that it has not listed.
"""

from collections.abc import Iterable

from fedjob_client._policy.policy import SitePolicy, algorithm_name
from fedjob_client._policy.refusal import refuse
from fedjob_client._policy.terms import site_terms
from fedjob_client.errors import SettingsError
from fedjob_protocol._policy.method_rules import algorithm_objections
from fedjob_protocol.config import ClientConfig


def with_algorithms(site: SitePolicy, names: Iterable[str]) -> SitePolicy:
    """Return a policy that also allows the values of ``--algorithm``."""
    try:
        added = [algorithm_name(name) for name in names]
    except ValueError as error:
        raise SettingsError(f"--algorithm: {error}") from None
    return site.model_copy(update={"algorithms": (*site.algorithms, *added)})


def check_algorithm(site: SitePolicy, wanted: ClientConfig) -> None:
    """Raise `RefusedError` unless the site runs a job's algorithm, whatever the rest of the job is."""
    refuse(algorithm_objections(wanted, site_terms(site)))
