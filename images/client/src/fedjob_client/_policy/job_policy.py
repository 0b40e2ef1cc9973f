"""Narrow a site's policy to one job of its federation.

`under_mandate` gives the policy of the job's member: only the approved columns, the other sites' public keys that it
has confirmed for secure aggregation, and the trainer and algorithm in the approved code or image. A policy that relies
on an agent accepts no job without one.
"""

from fedjob_client._policy.columns import narrowed
from fedjob_client._policy.job_code import outline
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import Required, SiteFile, SitePolicy
from fedjob_client._policy.refusal import refuse
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.catalogue import ApprovalMode
from fedjob_protocol._policy.method_rules import code_objections
from fedjob_protocol._policy.script_commands import trainer_entry
from fedjob_protocol._registry.builtin import TRAITS
from fedjob_protocol.config import ClientConfig


class JobPolicy(SiteFile):
    """A policy for which an agent has settled approval and keys. No file can have these fields."""

    mandate: Mandate | None = None
    """``None`` in a check, which sends nothing."""
    waives_secure_sums: bool = False
    """True if the site has agreed to jobs without secure aggregation, since its federation has only two sites."""
    trains_in_pod: bool = False


def mandate_of(site: SitePolicy) -> Mandate | None:
    """Return the mandate of a member that an agent has started."""
    return site.mandate if isinstance(site, JobPolicy) else None


def trains_in_pod(site: SitePolicy) -> bool:
    """Return whether a policy's job trains in a pod of its own. The libraries and GPUs here then say nothing."""
    return isinstance(site, JobPolicy) and site.trains_in_pod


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
    """Return whether a policy refuses jobs without secure aggregation."""
    if site.require.secure_aggregation is not None:
        return True
    is_waived = isinstance(site, JobPolicy) and site.waives_secure_sums
    return site.require.federation_rule is not None and not is_waived


def under_mandate(site: SitePolicy, mandate: Mandate) -> JobPolicy:
    """Give a policy the keys, code and columns of a job; raise `RefusedError` if it does not allow them."""
    site = narrowed(site, mandate.config.data.name, mandate.columns)
    if mandate.analysis.image:
        site = with_image(site, mandate.config)
    site = _with_code(site, mandate)
    fields = dict(site) | {"trains_in_pod": mandate.pods is not None}
    fields["require"] = _with_keys(site.require, mandate)
    if site.statistics and site.statistics.allow_site_estimates is None and not site.require.has_secure_rule:
        # By default, a site's own estimates may leave unless it demands secure aggregation. The keys that were just
        # added look like such a demand, so the default is fixed here, from the original policy.
        fields["statistics"] = site.statistics.model_copy(update={"allow_site_estimates": True})
    return JobPolicy.model_construct(**fields, mandate=mandate, waives_secure_sums=mandate.waives_secure_sums)


def check_takes_code(site: SitePolicy) -> None:
    """Raise `RefusedError` unless jobs may bring code."""
    refuse(code_objections(accepts_code=site.code == "Ask"))


def with_image(site: SitePolicy, config: ClientConfig) -> SitePolicy:
    """Allow a job the trainer and algorithm that its own image may contain; raise `RefusedError` if it takes no code.

    A list could not restrain an image, which decides all that runs in its pod. Built-in names stay bound to the list.
    """
    if site.code != "Ask":
        remedy = "remove image from the group, or ask the site to write `code: Ask` in its policy"
        raise RefusedError(f"image: an image is code, which the site does not accept; {remedy}")
    return _allowing(site, config, trainer=True, algorithm=config.site_algorithm.name not in TRAITS)


def _allowing(site: SitePolicy, config: ClientConfig, *, trainer: bool, algorithm: bool) -> SitePolicy:
    """Return a policy that also lists a job's trainer, its algorithm, or both."""
    entry = trainer_entry(config)
    trainers = (*site.trainers, entry) if entry and trainer else site.trainers
    algorithms = (*site.algorithms, config.site_algorithm.name) if algorithm else site.algorithms
    return site.model_copy(update={"trainers": trainers, "algorithms": algorithms})


def _with_keys(required: Required, mandate: Mandate) -> Required:
    """Add the confirmed keys of a job to the demands, unless the policy lists parties itself."""
    rule = mandate.rule
    if mandate.project and rule:  # the site has approved exactly the project's sites
        return required.model_copy(update={"secure_aggregation": rule})
    if required.secure_aggregation or rule is None:
        return required
    if required.federation_rule:  # the policy may have changed since the mandate was written
        rule = rule.model_copy(update={"allow": required.federation_rule.allow})
    return required.model_copy(update={"secure_aggregation": rule})


def _with_code(site: SitePolicy, mandate: Mandate) -> SitePolicy:
    """Allow a job the trainer and algorithm that come from its approved code."""
    if (digest := mandate.analysis.code) is None:
        return site
    check_takes_code(site)
    config = mandate.config
    code = outline(mandate.folder, digest, config)
    if mandate.pods is None:  # otherwise the libraries of the pod's image count, and the pod checks them
        code.check()
    return _allowing(site, config, trainer=code.has(config.trainer), algorithm=code.has(config.site_algorithm.name))
