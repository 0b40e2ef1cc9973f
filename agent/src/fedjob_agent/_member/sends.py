"""Collect the facts that decide what a job gets from a site, for the consent screen, ``check`` and the audit log.

All three pass these facts to `fedjob_protocol._policy.what_leaves`, which has the words. The consent screen has a job
as it was *announced*, with the site's name for a data set. The others have it as *permitted*, with that set's reader.
"""

from dataclasses import replace

from fedjob_client._differential.evaluation import check_evaluation
from fedjob_client._policy.job_policy import mandate_of, trains_in_pod
from fedjob_client._policy.offers import EXAMPLES, format_for
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.terms import site_consents
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._policy.what_leaves import JobAtSite, has_model
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import ClientConfig


def announced_facts(site: SitePolicy, analysis: JobScope, *, has_pod: bool = False) -> JobAtSite:
    """Return the facts of a federation's job that the policy allows. No file is read."""
    job = analysis.config
    reader = format_for(site, job) if job.data.name in site.data else job.data.name
    return replace(_facts(site, job, reader, evaluates=analysis.evaluates), has_pod=has_pod)


def permitted_facts(site: SitePolicy, job: ClientConfig) -> JobAtSite:
    """Return the facts of a permitted job. Unless an approval settles it, the server may ask for an evaluation."""
    if mandate := mandate_of(site):
        evaluates = mandate.analysis.evaluates
    else:
        evaluates = has_model(job) and evaluation_refusal(job) is None
    return _facts(site, job, job.data.name, evaluates=evaluates)


def evaluation_refusal(job: ClientConfig) -> str | None:
    """Return why the site would refuse to evaluate a permitted job's model, if it would."""
    try:
        check_evaluation(job)
    except RefusedError as error:
        return str(error)
    return None


def _facts(site: SitePolicy, job: ClientConfig, reader: str, *, evaluates: bool) -> JobAtSite:
    return JobAtSite(
        job=job,
        evaluates=evaluates,
        has_table=reader == TABLE,
        has_examples=reader in EXAMPLES and site.statistics is not None,
        sends_statistics=site.statistics is not None,
        consents=site_consents(site),
        min_cell=site.disclosure.min_cell,
        metrics=site.report.metrics,
        sends_error_messages=site.report.errors == "message",
        has_pod=trains_in_pod(site),
    )
