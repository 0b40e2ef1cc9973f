"""Extract a site's terms from its policy, for the rules in `fedjob_protocol._policy`.

The coordinator builds the same structure from what the sites have published, to foresee their refusals. That is why
those rules do not take the policy itself.
"""

from fedjob_client._policy.job_policy import demands_secure_sums
from fedjob_client._policy.offers import data_terms
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._policy.terms import Consents, SiteTerms, TrainingLimits


def site_terms(site: SitePolicy) -> SiteTerms:
    """Return the terms of a policy. No file is read."""
    return SiteTerms(
        has_policy_file=site.is_complete,
        trainers=site.trainers,
        algorithms=site.algorithms,
        bases={base.stated: base.folder for base in site.bases},
        data={name: data_terms(site, name) for name in site.data},
        record_privacy=frozenset(site.require.record_privacy),
        demands_secure_sums=demands_secure_sums(site),
        consents=None if site.statistics is None else site_consents(site),
        training=training_limits(site),
        limits=site.limits.model_dump(by_alias=True, exclude_none=True),
    )


def training_limits(site: SitePolicy) -> TrainingLimits:
    """Return a policy's limits on the length of a round's training."""
    return TrainingLimits(
        epochs=site.limits.epochs_per_round,
        steps=site.limits.steps_per_round,
        reports_baseline=site.report.local_baseline,
    )


def site_consents(site: SitePolicy) -> Consents:
    """Return the fields ``statistics.allow…`` of a policy, with their defaults."""
    statistics = site.disclosure
    return Consents(
        small_groups=statistics.allow_small_groups,
        event_times=statistics.allow_event_times,
        site_estimates=allows_site_estimates(site),
        quantiles=statistics.allow_quantiles,
    )


def allows_site_estimates(site: SitePolicy) -> bool:
    """Return whether an estimate from this site's rows alone may leave it.

    By default it may, unless the site demands secure aggregation.
    """
    if site.statistics is None:
        return False
    if site.statistics.allow_site_estimates is not None:
        return site.statistics.allow_site_estimates
    return not site.require.has_secure_rule
