"""Try a federation's job on the site's rows before its approval, for ``fedjob-client show`` and ``check``.

Only the site's own people see the result: nothing is sent or stored, so the coordinator learns nothing about the rows
from a job that was never approved.
"""

import os
import re
import threading
from pathlib import Path
from typing import Final

from fedjob_agent._offer.changes import in_policy_terms
from fedjob_agent._policy.manifest import Plan
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._files.folders import has_own_code
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.job_policy import JobPolicy, under_mandate
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import ClientError, explained
from fedjob_client.settings import prepare_environment
from fedjob_protocol._privacy.accountant import MAX_TRAININGS

_FORMAT_NOTE: Final = re.compile(
    r"(?P<note>.*) \((?P<key>data\.parameters\.(?:header|subheader|footer|delimiter|decimal))\)"
)


def policy_to_check(site: SitePolicy, state_dir: Path) -> SitePolicy:
    """Return a federation's policy as it would apply once a job is approved and the keys are confirmed."""
    trust = AgentFolder(state_dir).trust()
    keys = trust.newest  # the federation's current list of public keys
    agreed_to_plain_sums = keys is not None and keys.digest in trust.without_secure_sums
    return JobPolicy.model_construct(**dict(site), waives_secure_sums=agreed_to_plain_sums)


def findings(policy: SitePolicy, mandate: Mandate, state_dir: Path) -> tuple[list[str], str | None]:
    """Return the trial's lines for a job that the policy allows, and the reason if the rows would cause a refusal."""
    analysis = mandate.analysis
    if analysis.code:
        return ["The job was not tried, since that would run its code."], None
    runs_code_here = has_own_code(mandate.config) and mandate.pods is None
    if runs_code_here and threading.current_thread() is not threading.main_thread():
        # The trial's working folder would be that of all threads of the steward's page.
        return ["The job was not tried, since it runs the site's code. `fedjob-client show` tries it."], None
    prepare_environment(os.environ)  # has to come before NumPy is imported
    from fedjob_agent._checks.member import site_values  # noqa: PLC0415 - imports NumPy

    # The plan serves to forecast the privacy budget, whose accountant takes only so many trainings.
    rounds = min(max(analysis.rounds, 1), MAX_TRAININGS)
    plan = Plan(rounds=rounds, training=analysis.training)
    try:
        job_policy = under_mandate(policy, mandate)
        config = permitted(job_policy, mandate.config)  # the job as the site would run it
        lines = site_values(job_policy, config, plan, lambda: state_dir)  # reads the rows
    except ClientError as error:
        lines = [
            f"The site would refuse the job: {explained(error)}",
            "Once the job is approved, the coordinator learns of this refusal.",
        ]
        return lines, explained(error)
    lines = [_with_policy_key(line, analysis.config.data.name) for line in lines]
    return lines or ["The site would accept the job."], None


def _with_policy_key(line: str, data_set: str) -> str:
    """Name the policy's key at the end of a note on the file's format, since a site cannot edit the manifest."""
    found = _FORMAT_NOTE.fullmatch(line)
    if found is None:
        return line
    return in_policy_terms(f"{found['note']}; if that is wrong, set {found['key']} in your policy", data_set)
