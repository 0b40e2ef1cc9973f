"""Give a study's report its web page: ``templates/study.html``, which lists the sections, and the values they use.

`fedjob report` renders the page. The table of estimates shows each term's crude estimate beside the adjusted one.
"""

from collections.abc import Mapping

from fedjob_operator._report.templating import templates
from fedjob_operator._report.workload import Page
from fedjob_workloads._studies.paper.by_time import statistic_text
from fedjob_workloads._studies.paper.chapters import chapters
from fedjob_workloads._studies.paper.document import Paper


def study_page(report: Paper) -> Page:
    """Return the template, with the further models of a plan and the functions that it calls."""
    values = {
        "report": report,
        "chapters": list(chapters(report)),
        "without_prefix": _without_prefix,
        "statistic": statistic_text,
    }
    return Page(templates(__package__).get_template("study.html"), values)


def _without_prefix(figures: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Return the figures of one further model, by their names in its own report."""
    return {name.removeprefix(prefix): svg for name, svg in figures.items() if name.startswith(prefix)}
