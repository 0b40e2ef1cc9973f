"""The algorithms that a site runs. They are compared by name, before anything is imported."""

from collections.abc import Iterable

from fedjob_client._policy.job_policy import demands_secure_sums
from fedjob_client._policy.policy import PLAIN_UPDATES, SitePolicy, algorithm_name
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._registry.builtin import TRAITS
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._trees.policy import implied_algorithms


def with_algorithms(site: SitePolicy, names: Iterable[str]) -> SitePolicy:
    """Return a policy that also allows the values of ``--algorithm``."""
    try:
        return site.model_copy(update={"algorithms": (*site.algorithms, *map(algorithm_name, names))})
    except ValueError as error:
        raise SettingsError(f"--algorithm: {error}") from None


def check_algorithm(site: SitePolicy, wanted: ClientConfig) -> None:
    """Raise `RefusedError` unless the site runs a job's algorithm. Loading it later verifies the declared traits."""
    name, traits = wanted.site_algorithm.name, wanted.traits
    if name in TRAITS and not traits.has_site_code:
        name = PLAIN_UPDATES
    if name not in (*site.algorithms, *implied_algorithms(site)):
        meaning = ", which stands for all strategies that take plain updates," if name == PLAIN_UPDATES else ""
        hint = "list it in the site's policy" if site.is_complete else "start the client with --algorithm"
        raise RefusedError(f"algorithms: {name!r}{meaning} is not allowed here; {hint}")
    if traits.reads_each_site and secure_aggregation(wanted.privacy):
        raise RefusedError(f"algorithms: {name} reads the answers of single sites, which secure aggregation hides")
    if traits.keeps_memory and demands_secure_sums(site):
        risk = "by resetting that of one site, a server could isolate it in the difference of two sums"
        raise RefusedError(f"require.secureAggregation: {name} keeps memory at each site; {risk}; use another strategy")
