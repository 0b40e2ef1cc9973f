"""The flow of rows. The analysed rows are always true, so a small loss also hides the stages before it."""

from fedjob_operator._report.document import RowFlow
from fedjob_protocol._schemas.study_result import Flow
from fedjob_workloads._studies.paper.names import Names


def row_flow(flow: Flow, events: int | None, names: Names, least: int) -> RowFlow:
    """Return the flow without its small counts."""

    def shown(count: int) -> int | None:
        return None if 0 < count < least else count

    outside, incomplete = shown(flow.offered - flow.eligible), shown(flow.eligible - flow.analysed)
    gaps = sorted((name for name, rows in flow.missing.items() if rows >= least), key=flow.missing.__getitem__)
    # The rest of the incomplete rows would be those of the hidden variables.
    if shown(flow.eligible - flow.analysed - sum(flow.missing[name] for name in gaps)) is None:
        del gaps[:1]
    titles = {name: names.shown(name) for name in flow.missing}
    if len({*titles.values()}) < len(titles):
        titles = {name: names.variable(name) for name in flow.missing}
    return RowFlow(
        offered=None if outside is None or incomplete is None else flow.offered,
        outside_subset=outside,
        eligible=None if incomplete is None else flow.eligible,
        incomplete=incomplete,
        missing={titles[name]: rows if name in gaps else None for name, rows in flow.missing.items()},
        analysed=flow.analysed,
        events=events,
    )
