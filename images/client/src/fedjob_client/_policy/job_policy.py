"""A site's policy as it applies to one job of its federation."""

from typing import Any

from fedjob_client._policy.columns import narrowed
from fedjob_client._policy.job_code import outline
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import Required, SiteFile, SitePolicy
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.catalogue import ApprovalMode


class JobPolicy(SiteFile):
    """A policy whose approval and keys are taken care of. No file can have these fields."""

    mandate: Mandate | None = None
    """``None`` in a check, which sends nothing."""
    waives_secure_sums: bool = False


def mandate_of(site: SitePolicy) -> Mandate | None:
    """Return the mandate of a member that an agent has started."""
    return site.mandate if isinstance(site, JobPolicy) else None


def need_of_agent(site: SitePolicy) -> str | None:
    """Return why a policy accepts no job without an agent, if so."""
    if isinstance(site, JobPolicy):
        return None
    if site.require.federation_rule:
        return "require.secureAggregation: it names a federation; start the site with fedjob-client join"
    if site.approval is ApprovalMode.ASK:
        return "approval: a person can approve jobs only in a federation; start the site with fedjob-client join"
    return None


def demands_secure_sums(site: SitePolicy) -> bool:
    """Return whether a policy refuses plain jobs."""
    is_waived = isinstance(site, JobPolicy) and site.waives_secure_sums
    return bool(site.require.secure_aggregation or (site.require.federation_rule and not is_waived))


def under_mandate(site: SitePolicy, mandate: Mandate) -> JobPolicy:
    """Give a policy the keys, code and columns of a job; raise `RefusedError` if it does not allow them."""
    site = narrowed(site, mandate.config.data.name, mandate.columns)
    fields = dict(site) | _with_code(site, mandate) | {"require": _with_keys(site.require, mandate)}
    has_demand = site.require.secure_aggregation or site.require.federation_rule
    if site.statistics and site.statistics.allow_site_estimates is None and not has_demand:
        # The default follows from the site's demand, and not from the keys of one job.
        fields["statistics"] = site.statistics.model_copy(update={"allow_site_estimates": True})
    return JobPolicy.model_construct(**fields, mandate=mandate, waives_secure_sums=mandate.waives_secure_sums)


def check_takes_code(site: SitePolicy) -> None:
    """Raise `RefusedError` unless jobs may bring code."""
    if site.code != "Ask":
        remedy = "use a built-in model, or ask the site to write `code: Ask` in its policy"
        raise RefusedError(f"code: the job brings code, which the site does not accept; {remedy}")


def _with_keys(required: Required, mandate: Mandate) -> Required:
    if required.secure_aggregation or (rule := mandate.rule) is None:
        return required
    if required.federation_rule:  # the policy may have changed since the mandate was written
        rule = rule.model_copy(update={"allow": required.federation_rule.allow})
    return required.model_copy(update={"secure_aggregation": rule})


def _with_code(site: SitePolicy, mandate: Mandate) -> dict[str, Any]:
    if (digest := mandate.analysis.code) is None:
        return {}
    check_takes_code(site)
    config = mandate.config
    code = outline(mandate.folder, digest, config)
    code.check()
    return {
        "trainers": (*site.trainers, *filter(code.has, [config.trainer])),
        "algorithms": (*site.algorithms, *filter(code.has, [config.site_algorithm.name])),
    }
