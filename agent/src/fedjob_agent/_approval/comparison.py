"""Find how a stored job's model compares with the one that the site has trained alone.

Under secure aggregation, that comparison stays in the site's state folder. ``fedjob-client jobs`` and ``show`` print
its summary, and ``compare`` the whole.
"""

from fedjob_agent._approval.records import JobRecord, JobStore
from fedjob_agent._dialog.comparison import Comparison
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._baseline.kept import latest_of


def kept_comparison(folder: AgentFolder, record: JobRecord) -> Comparison | None:
    """Return the comparison of a job, if the site has kept one."""
    analysis = JobStore(folder).current_analysis(record.notice)  # the job's settings, as the hub has sent them
    claims_files_of_another_job = bool(record.clash)
    if claims_files_of_another_job or analysis is None or not analysis.config.keeps_comparison:
        return None
    # A job that continues an earlier one has that job's id in its configuration, and not the id in the notice.
    rounds = latest_of(folder.state_dir, analysis.config.job_uid)
    return Comparison.of(rounds.read()) if rounds else None
