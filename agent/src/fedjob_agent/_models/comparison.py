"""Find a site's comparison of a job's model with the one that it has trained alone, for ``fedjob-client compare``.

Under secure aggregation, the comparison stays in the site's state folder instead of going into the job's report.
The functions raise `ClientError`.
"""

from fedjob_agent._approval.comparison import kept_comparison
from fedjob_agent._approval.records import JobStore
from fedjob_agent._dialog.comparison import Comparison
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._baseline.kept import find
from fedjob_client.errors import SettingsError


def comparison_of(folder: AgentFolder, job: str) -> Comparison:
    """Return the comparison of the job with a name, or with an id that begins so; in a federation or not."""
    is_in_federation = folder.enrolment_file.exists()
    if not is_in_federation:
        stored_rounds = find(folder.state_dir, job)
        return Comparison.of(stored_rounds.read())
    record = JobStore(folder).find(job)
    if comparison := kept_comparison(folder, record):
        return comparison
    needs = "a job with training.localBaseline and secure aggregation leaves one after its first evaluation"
    raise SettingsError(
        f"this site has no comparison of job {record.notice.name}; {needs}, and otherwise it is in the report"
    )
