"""The section of a consent screen that sets the conditions of past and new analyses side by side.

It reads the site's rows, and so imports NumPy. Nothing is sent or stored.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from fedjob_agent._approval.listed import stored_analysis
from fedjob_agent._approval.records import JobStore
from fedjob_agent._dialog.screen import Section, literal
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.cohort_state import read_state
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import ClientError, RefusedError
from fedjob_protocol._federation.analyses import is_analysis
from fedjob_protocol._federation.projects import Project
from fedjob_workloads._tables.cohort.orders import source_of
from fedjob_workloads._tables.cohort.source import SourceTable
from fedjob_workloads._tables.formula.tree import column
from fedjob_workloads._tables.reading.frozen import load_cohort
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.site.workload import NamedAnalysis, parts_with_formulas

_TITLE: Final = "The conditions of all analyses, side by side"
_MEANING: Final = (
    "The results of two analyses can be subtracted, which shows the patients between their limits.",
    "The other sites may have further patients there, or none. These counts do not leave your site.",
)


def conditions(
    folder: AgentFolder, policy: SitePolicy, data: str, project: Project | None, approved: Project | None
) -> list[Section]:
    """Compare the analyses that a project or else the policy lists, and the jobs that have run or wait."""
    store = JobStore(folder)
    problems = []

    def read(keys: frozenset[str]) -> Table | None:
        try:
            return _table(store, policy, data, project, keys)
        except ClientError as error:
            problems.append(f"Your patients cannot be counted: {error}")
            return None

    named = [*_listed(policy, data, project, approved), *_jobs(store, data, project.name if project else None)]
    sample = [f"!is.na({column(name).text})" for name in project.complete] if project else []
    sample += [project.subset] if project and project.subset else []
    min_cell = policy.disclosure.min_cell
    lines = [line for part in parts_with_formulas() for line in part.side_by_side(named, read, sample, min_cell)]
    return [Section(_TITLE, [*lines, *(problems or _MEANING)], needs_attention=True, is_verbatim=True)] if lines else []


def _listed(
    policy: SitePolicy, data: str, project: Project | None, approved: Project | None
) -> Iterator[NamedAnalysis]:
    if project is None:
        analyses = ((entry.name, entry.analysis(data)) for entry in policy.analyses)
        yield from (NamedAnalysis(literal(name), each, is_new=False) for name, each in analyses if each.data == data)
        return
    for entry in project.analyses:
        with suppress(ValueError):  # the project cannot be approved then
            is_new = approved is None or entry not in approved.analyses
            yield NamedAnalysis(literal(entry.name), project.analysis_of(entry), is_new)


def _jobs(store: JobStore, data: str, project: str | None) -> Iterator[NamedAnalysis]:
    """Yield the analyses that wait, and all that may have sent sums, even if their approval was withdrawn."""
    records, _ = store.all()
    for record in reversed(records):
        notice = record.notice
        is_waiting = record.is_open and record.rejection is None and record.approval is None
        is_trial = notice.request is not None and notice.request.trial is not None
        if record.project != project or is_trial or not (is_waiting or record.approvals or record.start):
            continue
        for digest in dict.fromkeys([notice.analysis, *record.earlier_runs]):
            with suppress(RefusedError, ValueError):
                job = store.analysis(notice.uid, digest)
                if job and job.config.data.name == data and is_analysis(job.config):
                    is_new = is_waiting and digest == notice.analysis
                    yield NamedAnalysis(literal(notice.name), stored_analysis(job), is_new)


def _table(
    store: JobStore, policy: SitePolicy, data: str, project: Project | None, keys: frozenset[str]
) -> Table | None:
    """Return the project's cohort if it has these columns, or else those of them that the site's table offers."""
    if project:
        folder = store.folder.project_folder(project.name)
        state = read_state(folder)
        if state and keys <= state.definition.columns:
            return load_cohort(folder).table
    source = source_of(policy, data)
    if source is None:
        return None
    table = SourceTable(source)
    return table.table(keys.intersection(table.whole.keys))
