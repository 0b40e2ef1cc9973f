"""The part ``offer``: a site's agent drafts its policy from its files, and checks what it publishes against them."""

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Final

from typing_extensions import override

from fedjob_agent._offer.workload import WorkloadOffer
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_workloads._tables.offering import draft, review
from fedjob_workloads._tables.offering.profiles import FileProfile, read_profiles
from fedjob_workloads._tables.offering.withholding import patient_warnings, publishable_offer

_log = logging.getLogger(__name__)


class TableOffer(WorkloadOffer):
    """Answers from profiles, which a child process makes."""

    draft_policy = staticmethod(draft.draft_policy)
    with_data = staticmethod(draft.with_data)
    check_changes = staticmethod(review.check_changes)

    @override
    def site_offer(self, policy: SitePolicy, state_dir: Path, *, is_sent: bool = True) -> SiteOffer:
        profiles = _counted(policy)
        for name, profile in profiles.items():
            if profile.problem:
                _log.warning("cannot count the rows of %s: %s", name, profile.problem)
            for warning in patient_warnings(policy, name, profile):
                _log.warning("%s: %s", name, warning)
        return publishable_offer(policy, profiles, state_dir, is_sent=is_sent)

    @override
    def consent(self, policy: SitePolicy, state_dir: Path | None, command: Callable[[str], str]) -> list[str]:
        return review.consent_to(policy, read_profiles(policy, policy.data), state_dir, command)


def _counted(policy: SitePolicy) -> dict[str, FileProfile]:
    profiles = read_profiles(policy, policy.data, only_counts=True)
    if len(profiles) > 1 and all(profile.problem for profile in profiles.values()):
        # One file may have crashed the process that read them all, so each gets a process of its own.
        return {name: read_profiles(policy, [name], only_counts=True)[name] for name in profiles}
    return profiles


OFFER: Final = TableOffer()
