"""A site's rules on the secure sums of a federation's job.

A secure sum hides a site's figures in the total of all sites. It can still leak them if the sites differ between two
totals, have different weights, or train differently. A site accepts such a *leak* by listing its name in ``allow``
below ``require.secureAggregation``. Both a site's agent and the coordinator's forecast apply these rules.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._policy.terms import Objection
from fedjob_protocol._privacy.group_training import if_unequal
from fedjob_protocol.aggregator_api import Weighting
from fedjob_protocol.config import ClientConfig

SUM_RULE: Final = "require.secureAggregation"
CHANGING_ROSTER: Final = "ChangingRoster"
UNEQUAL_WEIGHTS: Final = "UnequalWeights"
UNEQUAL_TRAINING: Final = "UnequalTraining"


def state_objections(job: ClientConfig) -> Iterator[Objection]:
    """Refuse secure sums of a job whose sites keep layers or memory from round to round."""
    if job.model.exclude or job.traits.keeps_memory:
        problem = "a server could spoil the layers or the memory that a site's peers keep, and so know their updates"
        yield Objection(f"{SUM_RULE}: {problem}; remove model.exclude, and use a strategy without memory")


def roster_leak(absent: Sequence[str], *, may_skip_sites: bool) -> dict[str, str]:
    """Return ``{name: message}`` for the leak of a job that lacks the ``absent`` sites, or whose rounds may skip some.

    The *roster* is the list of the sites in a sum.
    """
    if absent:
        problem = f"the job leaves out {shortened(absent, 5)}, whose sums a second job with all sites would show"
        return {CHANGING_ROSTER: f"{problem}; let all sites take part"}
    if may_skip_sites:
        problem = "a round may do without some sites, whose sums the difference of two totals would show"
        return {CHANGING_ROSTER: f"{problem}; let every round wait for all sites"}
    return {}


def weight_leak(job: ClientConfig, weighting: Weighting) -> dict[str, str]:
    """Return ``{name: message}`` for the leak of a job that weights the updates of its sites."""
    if weighting is not Weighting.UNIFORM and job.traits.trains:
        return {UNEQUAL_WEIGHTS: "the sites would have different weights; set strategy.weighting: Uniform"}
    return {}


def training_leak(job: ClientConfig) -> dict[str, str]:
    """Return ``{name: message}`` for the leak of a job whose groups have different steps, epochs or batch sizes."""
    if if_unequal(job.group_training or ()):
        problem = "the groups train differently, so two totals could differ only in one site's update"
        return {UNEQUAL_TRAINING: f"{problem}; give all groups the same training"}
    return {}


def leak_objections(leaks: Mapping[str, str], allowed: Collection[str] | None) -> Iterator[Objection]:
    """Refuse the leaks that a site does not allow. Pass ``None`` for a site that demands no secure sums."""
    if allowed is None:
        return
    for name, problem in leaks.items():
        if name not in allowed:
            yield Objection(f"{SUM_RULE}: {problem}, or add `allow: [{name}]` to this rule at all sites")
