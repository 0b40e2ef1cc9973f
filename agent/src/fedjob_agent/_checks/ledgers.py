"""Create and describe the ledgers of a site's data sets, for `fedjob-client ledger`.

A ledger lets the site hold all jobs on one data set to one budget. Its *order* is the Rényi order at which the steps
are added up.
"""

from collections.abc import Iterator
from pathlib import Path

from fedjob_client._differential.budget import best_order, job_epsilon, site_epsilon
from fedjob_client._differential.ledger import data_ledger
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import SettingsError


def created(site: SitePolicy, name: str, state: Path, order: int | None) -> str:
    """Create an empty ledger, and say so.

    Raises:
        ClientError: The policy has no usable budget for the data set, or its ledger exists or cannot be written.
    """
    rule = site.require.record_privacy.get(name)
    if rule is None:
        known = ", ".join(site.require.record_privacy) or "none"
        raise SettingsError(f"require.recordPrivacy has no {name!r} (it has: {known}); add it to the policy of --site")
    best = best_order(rule.epsilon, rule.delta)
    if best is None:
        raise SettingsError(f"require.recordPrivacy.{name}: epsilon {rule.epsilon:g} allows no training; raise it")
    ledger = data_ledger(state, name)
    if not ledger.create(order or best):
        raise SettingsError(f"{ledger.file} exists and stays as it is; see `fedjob-client ledger show`")
    return f"created {ledger.file}: epsilon {rule.epsilon:g} at delta {rule.delta:g}, order {order or best}"


def shown(site: SitePolicy, state: Path) -> Iterator[str]:
    """Yield the spending of each data set with a budget.

    Raises:
        ClientError: There is none, or its ledger cannot be used.
    """
    if not site.require.record_privacy:
        raise SettingsError("the policy has no require.recordPrivacy; name the site's policy with --site")
    for name, rule in site.require.record_privacy.items():
        ledger = data_ledger(state, name)
        with ledger.locked():
            spent = site_epsilon(ledger, rule.delta)
        yield f"{name}: epsilon {spent:.4g} of {rule.epsilon:g} at delta {rule.delta:g}, order {ledger.heading.order}"
        yield f"  file: {ledger.file}"
        for job, steps in ledger.by_job.items():
            yield f"  job {job}: {steps.total()} steps, alone epsilon {job_epsilon(steps, rule.delta):.4g}"
