"""Check an entry of a project's ``analyses``. The hub does so at the proposal, and each site before its approval."""

from collections.abc import Iterator

from fedjob_protocol._federation.analyses import Analysis, ListedAnalysis
from fedjob_protocol._federation.projects import Proposal
from fedjob_protocol._federation.requested_analysis import MAX_ROUNDS, TABLE_CHOICES
from fedjob_protocol._registry.workloads import workloads_of
from fedjob_protocol._tables.keys import name_key


def entry_problems(entry: ListedAnalysis, project: Proposal) -> Iterator[str]:
    """Yield why no job of the project could run an entry."""
    try:
        analysis = project.analysis_of(entry)
    except ValueError as error:
        yield str(error)
        return
    if analysis.data != project.data:
        yield f"the project has only the data {project.data}; remove data"
    workloads = workloads_of(None, analysis.algorithm)
    if not analysis.is_built_in:
        yield f"a project cannot run the algorithm {analysis.algorithm}; remove the entry, and run it as a single job"
    elif not workloads:
        yield f"the model {analysis.model} cannot predict a label in a project; write a formula, or use trees"
    elif workloads[0] not in project.workloads:
        yield f"it needs the workload {workloads[0]}; add that to workloads"
    elif not analysis.study and "label" not in analysis.table:
        yield "it has no label; name the column to predict"
    for name in sorted(analysis.table.keys() - set(TABLE_CHOICES)):
        yield f"{name} cannot be set in a project, whose sites have read their tables; remove it"
    for key in sorted(_columns(analysis).difference(map(name_key, project.columns))):
        yield f"{key!r} is not among the columns; correct the name, or add it there"
    if (analysis.rounds or 0) > MAX_ROUNDS:
        yield f"rounds is above {MAX_ROUNDS}; lower it"


def _columns(analysis: Analysis) -> set[str]:
    table = analysis.table
    names = [*table.get("ignore", ()), *table.get("categorical", ()), *table.get("numeric", ())]
    names += [*table.get("reference", ()), *([table["label"]] if "label" in table else [])]
    return {*map(name_key, names), *(analysis.study.columns() if analysis.study else ())}
