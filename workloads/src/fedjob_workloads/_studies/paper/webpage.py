"""Give a study's report its web page: ``templates/study.html``, which lists the sections, and the values they use.

`fedjob report` renders the page. The table of estimates shows each term's *crude* estimate, from that term alone,
beside the one from the whole formula.
"""

from fedjob_operator._report.templating import templates
from fedjob_operator._report.workload import Page
from fedjob_protocol._schemas.study_result import HypothesisTest
from fedjob_workloads._studies.paper.document import Paper


def study_page(report: Paper) -> Page:
    """Return the template, with the crude estimates by term and the function that formats a test."""
    crude = {coefficient.term: coefficient for coefficient in report.crude or ()}
    return Page(
        templates(__package__).get_template("study.html"),
        {"report": report, "crude": crude, "statistic": _statistic_text},
    )


def _statistic_text(test: HypothesisTest) -> str:
    """Format the statistic of a test with its degrees of freedom, as in "F(2, 197) = 4.31"."""
    symbol = "F" if test.method == "F" else "χ²"
    degrees = [str(count) for count in (test.degrees_of_freedom, test.residual_degrees_of_freedom) if count]
    return f"{symbol}({', '.join(degrees)}) = {test.statistic:.2f}"
