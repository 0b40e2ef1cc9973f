"""Create a job on a cluster, for ``fedjob submit`` and `Job.submit`.

A federation's job is first compared with the catalogue. That also decides whether the sites get the user's code. A user
who may not read the catalogue can still submit.
"""

from dataclasses import replace

from fedjob._cluster.client import Cluster
from fedjob._cluster.submission import SubmitOptions, create_job
from fedjob._errors import ClusterError
from fedjob._federation.checks import check_offers
from fedjob._federation.folder import candidates
from fedjob._federation.hub import find_hub
from fedjob._federation.project_offers import offers_for
from fedjob._local.code import Code
from fedjob._manifest.traits import probed
from fedjob._observer import option, warn
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob


def submit_job(cluster: Cluster, job: FederatedJob, code: Code, options: SubmitOptions) -> Document:
    """Create a job with its code, and return it as the API server has stored it."""
    if (name := federation_of(job.spec)) is None:
        return create_job(cluster, job, code, options)
    wants_code = True if options.include else options.code  # None leaves it to the comparison
    try:
        offers = offers_for(job.spec, find_hub(name, cluster))
    except ClusterError as error:
        if error.reason != "Forbidden":
            is_here = any(path.is_dir() for path in candidates(name, code.folder))
            remedy = f"For the federation on this machine, add {option('--federation')} {name}." if is_here else ""
            raise ClusterError(error.message, reason=error.reason, remedy=remedy) from error
        warn(f"warning: only hub and sites check this job, since the catalogue cannot be read: {error.message}")
        sites_get_code = wants_code is not False
    else:
        # The comparison needs the traits that a user's algorithm declares. `create_job` reports a failed import.
        job_with_traits, _ = probed(job, code, code.folder)
        sites_get_code = check_offers(job_with_traits, offers, code, sends_code=wants_code)
    return create_job(cluster, job, replace(code, goes_to_sites=sites_get_code), options)
