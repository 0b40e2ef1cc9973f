"""Warn a site's people where a policy weakens a project's protection, or a project escapes their policy.

The warnings go to the agent's log and to the project's screen. They stop nothing, and no row is read.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_agent._policy.listed import TRUST_WARNING
from fedjob_agent._projects.records import ProjectRecord
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._federation.projects import Project

_WITHOUT_EVALUATION: Final = "studies"
"""The workload that takes all rows of a cohort. The others hold out the policy's share of them."""


def allows_overlap(policy: SitePolicy, name: str) -> bool:
    """Return whether a policy lets other jobs share a project's patients and columns."""
    return policy.statistics is not None and name in policy.statistics.allow_overlap_with


def ignores_held_out(policy: SitePolicy, project: Project) -> bool:
    """Return whether a project's analyses would use rows that the policy's ``heldOut`` keeps from other jobs."""
    entry = policy.data.get(project.data)
    settings = (entry.model_extra or {}) if entry else {}
    return bool(settings.get("heldOut")) and _WITHOUT_EVALUATION in project.workloads


def other_sites_with_overlap(record: ProjectRecord, site: str) -> list[str]:
    """Return the other sites that have allowed other jobs on a project's patients, as far as the hub has said so."""
    return [name for name in record.notice.overlap_allowed_by if name != site]


def project_warnings(record: ProjectRecord, policy: SitePolicy, site: str) -> Iterator[str]:
    """Yield whole sentences."""
    if policy.trust_researchers and not record.ending:
        yield TRUST_WARNING
    if allows_overlap(policy, record.name):
        yield (
            "Your policy names this project in statistics.allowOverlapWith, so other jobs may use its patients and "
            "columns. Comparing their results with the project's can show single patients, also of the other sites. "
            "Their stewards are told. Remove the name unless all have agreed."
        )
    if others := other_sites_with_overlap(record, site):
        yield (
            f"Other jobs on this project's patients were allowed by {', '.join(others)} (statistics.allowOverlapWith). "
            "Comparing their results with the project's can show single patients, also yours. "
            "If you have not agreed, ask the steward there, or withdraw your approval."
        )
    if record.approved and not record.ending and ignores_held_out(policy, record.approved):
        yield (
            "Your policy has heldOut, but this project's copy of the rows includes the held-out ones, and its studies "
            "use them. To stop that, withdraw your approval. To accept it, remove heldOut from the policy."
        )
