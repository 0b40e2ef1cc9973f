"""Name the two arms and the columns of a study with propensity weights, for the topics that report them.

``words`` has the names, ``stored`` the true figures, and ``report`` what readers see. The untreated arm comes first.
"""

from collections.abc import Sequence

from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.propensity import Propensity
from fedjob_workloads._tables.schemas.estimates import Part


def arm_levels(words: Wording, stored: Propensity) -> list[str]:
    """Return the values of the treatment as the files spell them."""
    return [words.names.level(stored.treatment.column, arm.level) for arm in stored.arms]


def arm_titles(words: Wording, stored: Propensity) -> list[str]:
    """Return the arms in words for readers."""
    return [words.names.value(stored.treatment.variable, arm.level) for arm in stored.arms]


def hides_sizes(stored: Propensity, report: Paper) -> bool:
    """Return whether no figure may tell the size of an arm."""
    shown = [report.flow.analysed] if report.flow else []
    if report.baseline:
        shown += [cell.count for cell in report.baseline.rows.groups.values()]
    return None in shown or any(arm.rows < report.min_cell for arm in stored.arms)


def column_title(words: Wording, parts: Sequence[Part], *, has_reference: bool = False) -> str:
    """Return a column of the treatment's model for readers, such as "Stage: late" or "Stage: late vs early"."""
    names = words.names
    titles = []
    for part in parts:
        title = names.title(part.variable)
        codes = names.two_codes(part.column or "")
        if part.basis:
            title += f": function {part.basis}"
        elif part.level is not None:
            compared = part if has_reference else part.model_copy(update={"reference": None})
            title += f": {names.contrast(compared)}"
        elif codes and has_reference:
            title += f": {names.contrast(part)}"
        elif codes == [YES, NO]:
            title += f": {names.level_title(part.variable, YES)}"
        titles.append(title)
    return " \N{MULTIPLICATION SIGN} ".join(titles)
