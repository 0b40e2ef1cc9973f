"""Show a site's owner the site's answer to the survey, for ``fedjob-client check``."""

from collections.abc import Callable, Iterator

from fedjob_protocol._tables.summary import Question, SiteSummary
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.checks.survey_lines import summary_lines
from fedjob_workloads._tables.site.statistics import summarise
from fedjob_workloads._tables.site.trainer import TableTrainer


def survey_lines(
    config: ClientConfig, table: TableTrainer, answer: Callable[[TableTrainer], SiteSummary | None]
) -> Iterator[str]:
    """Yield the site's figures. Without masks or noise, they leave as ``answer`` gives them."""
    if config.privacy is not None:
        use = "not sent" if config.privacy.differential else "sent only as parts of sums"
        yield f"this site's own figures, which are {use}:"
        yield from summary_lines(summarise(table.site, Question(), table.limits))
    elif (summary := answer(table)) is not None:
        yield "sent before round 1:"
        yield from summary_lines(summary)
