"""Find a site's comparison of a job's model with the one that it has trained alone, for ``fedjob-client compare``.

Under secure aggregation, the comparison stays in the site's state folder instead of going into the job's report.
The functions raise `ClientError`.
"""

from contextlib import suppress

from fedjob_client._baseline.kept import find, latest_of
from fedjob_client._baseline.reading import Comparison
from fedjob_client._federation.approval.records import JobRecord, JobStore
from fedjob_client._federation.folder import AgentFolder
from fedjob_client.errors import RefusedError, SettingsError


def comparison_of(folder: AgentFolder, job: str) -> Comparison:
    """Return the comparison of the job with a name, or with an id that begins so; in a federation or not."""
    if not folder.enrolment_file.exists():
        return Comparison.of(find(folder.state_dir, job).read())
    record = JobStore(folder).find(job)
    if comparison := kept_comparison(folder, record):
        return comparison
    needs = "a job with training.localBaseline and secure aggregation leaves one after its first evaluation"
    raise SettingsError(
        f"this site has no comparison of job {record.notice.name}; {needs}, and otherwise it is in the report"
    )


def kept_comparison(folder: AgentFolder, record: JobRecord) -> Comparison | None:
    """Return the comparison of a federation's job, which may continue a job with another id."""
    analysis = None
    with suppress(RefusedError):  # this version cannot read it, and so has not run it
        analysis = JobStore(folder).analysis(record.notice.uid, record.notice.analysis)
    if record.clash or analysis is None or not analysis.config.keeps_comparison:
        return None
    rounds = latest_of(folder.state_dir, analysis.config.job_uid)
    return Comparison.of(rounds.read()) if rounds else None
