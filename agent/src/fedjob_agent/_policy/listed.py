"""Hold analyses to the list in a site's policy. Outside a federation, only that list can approve one."""

from contextlib import suppress
from typing import Final

from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.analyses import analysis_in, covers, entry_to_paste, is_analysis
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.workload import Sample
from fedjob_protocol.config import ClientConfig

TRUST_WARNING: Final = (
    "Your policy has trustResearchers: true, so analyses that nobody here has seen run at once. "
    "By combining their results, researchers can read the values of single patients."
)


def listed_in_policy(policy: SitePolicy, job: ClientConfig | JobScope) -> str | None:
    """Return the name of the policy's entry that covers a job."""
    only_data = next(iter(policy.data)) if len(policy.data) == 1 else None
    with suppress(ValueError):  # settings that cannot be read match nothing
        asked = analysis_in(job)
        for entry in policy.analyses:
            if covers(entry.analysis(only_data), asked, Sample()):
                return entry.name
    return None


def check_listed(policy: SitePolicy, job: ClientConfig) -> None:
    """Refuse a permitted job outside a federation if it is an analysis that the site's steward has not approved."""
    if not is_analysis(job) or policy.trust_researchers or listed_in_policy(policy, job):
        return
    entry = entry_to_paste(job.job_name, analysis_in(job))
    problem = "exact sums leave only for an analysis that the site's policy lists"
    raise RefusedError(f"analyses: {problem}; to approve this one, add this entry to analyses there: {entry}")
