"""Collect the figures of a report as SVG files, for its web page and for `fedjob report --figures`."""

import re
from typing import Final

from fedjob_operator._report.document import Report
from fedjob_operator._report.drawing import algorithm_figures, local_baseline_figures
from fedjob_operator._report.workload import author_of

_NOT_XML: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")
"""Characters that a name from a site's file may have, but XML cannot."""


def figures(report: Report) -> dict[str, str]:
    """Return each figure by its name: first those that the job's workload chooses, then those that any job can have."""
    workload = author_of(report)
    drawn = [*workload.figures(report), *local_baseline_figures(report), *algorithm_figures(report)]
    return {name: _NOT_XML.sub("\N{REPLACEMENT CHARACTER}", str(svg)).lstrip() for name, svg in drawn}
