"""A client as a statistic sees it.

The runner passes an `AnsweringSite` to each statistic. Its methods are the statistic's only way to the client's data,
and each keeps the site's limits.
"""

import logging
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from fedjob_client._baseline.comparison import with_baseline
from fedjob_client._differential.evaluation import check_evaluation
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._tasks.evaluations import evaluation_of
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.surveyed import SurveyedTrainer
from fedjob_client.errors import ColumnError, RefusedError
from fedjob_protocol._messages.client_api import EvaluationView
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._statistics.interface import Inquiry, Screener, Statistic
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.summary import Question, SiteSummary
from fedjob_protocol.wire import Answer, Message

NO_TABLE: Final = "its data set is not table, unlike that of the others; a site names it in its policy"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class AnsweringSite:
    """Implements `fedjob_protocol._statistics.interface.StatisticSite`."""

    job: Loaded
    policy: SitePolicy
    task: StepTask
    model: LoadedModel | None
    recorder: MetricsRecorder

    @property
    def has_noise(self) -> bool:
        """True if the job has differential privacy."""
        privacy = self.job.config.privacy
        return privacy is not None and privacy.differential is not None

    @property
    def clearance(self) -> Clearance | None:
        """The terms on which the sites of a project have accepted the job."""
        table = self.job.table
        return table.clearance if table else None

    @property
    def screener(self) -> Screener:
        """The site's part in the screening of a project's analysis."""
        if self.job.screener is None:
            raise RefusedError("project: this client has no approved project with secure aggregation for the job")
        return self.job.screener

    def contribution(self, statistic: Statistic[Any, Any], state: Inquiry[Any, Any]) -> Mapping[str, Any]:
        """Return the site's answer, or raise `DisclosureError`. That to a workload's statistic passes its gate."""
        statistic.check_disclosure(state, self)
        is_of_workload = statistic.purpose in policy_of(self.job.config).statistics
        with self._table().answering(statistic.purpose.value) if is_of_workload else nullcontext():
            return statistic.contribute(state, self)

    def summary(self, question: Question) -> SiteSummary:
        """Summarise the table."""
        return self._with_provenance(self._table().summary(question))

    def summary_sums(self) -> tuple[SiteSummary, Mapping[str, int]]:
        """Return the summary for a secure sum: the manifest's columns without figures, and the figures by name."""
        blank, sums = self._table().figures()
        return self._with_provenance(blank), sums

    def blinded_columns(self) -> frozenset[str]:
        """Return the keys of the columns whose totals may be those of too few sites."""
        return self._table().blinded_columns()

    def describe(self, question: Message) -> Answer:
        """Answer a workload's own question about the table."""
        return self._table().describe(question)

    def tell_owner(self, title: str, warnings: Sequence[str]) -> None:
        """Log the result of a check."""
        # Only a member logs this as a warning. `fedjob run` shows its clients' warnings to the coordinator, who must
        # not learn which site a finding concerns.
        level = logging.WARNING if warnings and self.job.context.is_member else logging.INFO
        for line in warnings or ["nothing stands out here"]:
            _log.log(level, "%s, at %s: %s", title, self.job.config.name, line)

    def check_metrics(self) -> None:
        """Raise `RefusedError` if metrics would reveal what the job's noise hides."""
        check_evaluation(self.job.config)

    def evaluate(self) -> EvaluationView:
        """Evaluate the step's model."""
        view = self._evaluation()
        self.recorder.evaluations.labels(outcome=view.state.value).inc()
        self.recorder.evaluation_seconds.observe(view.seconds or 0.0)
        return view

    def _evaluation(self) -> EvaluationView:
        assert self.model is not None
        return evaluate_for(self.job, self.policy, self.task, self.model)

    def _with_provenance(self, summary: SiteSummary) -> SiteSummary:
        """Add the fingerprints of the client's data and code."""
        return summary.model_copy(update={"provenance": self.job.provenance.told})

    def _table(self) -> SurveyedTrainer:
        table = self.job.table
        if table is None:
            raise ColumnError(NO_TABLE)
        return table


def evaluate_for(job: Loaded, site: SitePolicy, task: StepTask, model: LoadedModel) -> EvaluationView:
    """Run a job's own code for an evaluation."""
    if mark := task.states.get(job.config.index):
        job.keeper.check(mark)
    job.take_initial(model.initial)
    evaluation = partial(evaluation_of, job, site=site, model=model, task=task)
    compares_with_local_model = job.config.baseline and task.round > 0
    return with_baseline(job, site, model, task, evaluation) if compares_with_local_model else evaluation()
